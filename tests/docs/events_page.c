/* Prints docs/reference/events.md from the catalogue of events and conditions (make docs). */
#include <stdio.h>

#include "common/status/catalogue.h"

static const char intro[] =
	"# Conditions and events\n"
	"\n"
	"A *condition* is something that is wrong or awaited, and has a time at which it began. "
	"An\n"
	"*event* is something that happened. [Finding the cause of an incident](diagnose.md) shows "
	"the commands that\n"
	"report them. The names are stable, so scripts and alerts should match names, not "
	"messages.\n"
	"The log has them as `condition=NAME` and `event=NAME`. The [findings of "
	"doctor](#findings-of-doctor)\n"
	"have the same levels: `info`, `warning` and `critical`.\n"
	"\n"
	"A condition is reported at once, or after the time in the column *after*. Words in\n"
	"capitals stand for [fields](#fields). NAME is the member that reports the entry, and "
	"SCOPE\n"
	"its cluster.\n"
	"\n"
	"`make docs` generates this page from `common/status`.\n";

static void print_cell(const char *template)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	entry_render_template(template, &text);
	printf(" %s |", buf_str(&text));
}

static void print_entry(enum entry_id id, const char *meaning)
{
	const struct entry *e = entry_of(id);
	printf("| `%s` | %s |", e->name, entry_level_word(e->level));
	if (e->is_condition && e->delay_s > 0)
		printf(" %d s |", e->delay_s);
	else if (e->is_condition)
		printf("  |");
	if (meaning != NULL)
		printf(" REASON: %s |", meaning);
	else
		print_cell(e->message);
	print_cell(e->hint);
	printf("\n");
}

/* These entries have a rule's or a server's sentence as their message. */
static const char *const meanings[ENTRY_COUNT] = {
	[CONDITION_WAL_REMOVED] = "neither the upstream nor the archive has the next WAL segment",
	[CONDITION_DATA_DAMAGED] = "the replica's data directory is damaged",
	[CONDITION_START_FAILS] = "PostgreSQL does not start, with its error",
	[CONDITION_RESTORE_COMMAND_HANGS] = "restore_command has not returned for one ttl",
	[CONDITION_REPLICATION_LOGIN_FAILS] =
		"the upstream refuses the replication login, or would at the next connection",
	[CONDITION_REPLICATION_HBA_MISSING] =
		"the upstream's pg_hba.conf does not admit the replica",
	[CONDITION_WAL_SENDERS_EXHAUSTED] = "the upstream has no free WAL sender",
	[CONDITION_CONNECTIONS_EXHAUSTED] = "PostgreSQL has no free connection for the agent",
	[CONDITION_AGENT_LOGIN_FAILS] = "PostgreSQL refuses the agent's login",
	[CONDITION_POSTGRES_NOT_RESPONDING] = "PostgreSQL runs, and the agent's query fails",
	[CONDITION_RULE_WAITS] = "what an HA rule waits for",
	[CONDITION_WAL_VOLUME_LOW] = "the volume of pg_wal is nearly full",
	[EVENT_LOG_WARNING_LINE] = "any other warning or error that the worker logged",
};

static void print_conditions(void)
{
	printf("\n# Conditions\n");
#define HEADING(text)                                                                              \
	printf("\n## %s\n\n| name | level | after | message | what to do |\n"                      \
	       "| --- | --- | --- | --- | --- |\n",                                                \
		text);
#define CONDITION(id, ...) print_entry(CONDITION_##id, meanings[CONDITION_##id]);
#include "common/status/conditions.def"
#undef HEADING
}

static void print_check(enum entry_id id)
{
	const struct entry *e = entry_of(id);
	const struct entry_check *check = entry_check_of(id);
	printf("| `%s`", e->name);
	if (check->alias != NULL)
		printf(" (alias `%s`)", check->alias);
	printf(" | %s%s | %s | %s |\n", entry_level_word(e->level),
		(e->flags & DOCTOR_WARNS) != 0 ? "; for `doctor`, warning" : "", check->when,
		check->fix);
}

static void print_checks(void)
{
	printf("\n# Findings of doctor\n\n"
	       "`pgregentctl doctor` reports the conditions that hold, and makes the checks below. "
	       "A\n"
	       "check that has the name of a condition looks for the same fault, also before it "
	       "does\n"
	       "harm, and whatever `ignore_conditions` says. An alias works wherever a name is "
	       "taken.\n"
	       "`doctor` also prints why each finding matters.\n");
#define HEADING(text)                                                                              \
	printf("\n## %s\n\n| name | level | reported when | what to do |\n"                        \
	       "| --- | --- | --- | --- |\n",                                                      \
		text);
#define FINDING(id, ...)  print_check(FINDING_##id);
#define CHECK_OF(id, ...) print_check(CONDITION_##id);
#include "common/status/checks.def"
#undef HEADING
}

static void print_events(void)
{
	printf("\n# Events\n");
#define HEADING(text)                                                                              \
	printf("\n## %s\n\n| name | level | message | what to do |\n| --- | --- | --- | --- |\n",  \
		text);
#define EVENT(id, ...) print_entry(EVENT_##id, meanings[EVENT_##id]);
#include "common/status/events.def"
}

int main(void)
{
	fputs(intro, stdout);
	print_conditions();
	print_checks();
	print_events();
	printf("\n# Fields\n\nIn JSON, `fields` has the values that an entry's message and advice "
	       "name.\n\n"
	       "| field | type | meaning |\n| --- | --- | --- |\n");
#define TYPE_TEXT		   "string"
#define TYPE_COUNT		   "integer"
#define TYPE_BYTES		   "bytes"
#define TYPE_DURATION		   "milliseconds"
#define FIELD(name, type, meaning) printf("| `%s` | %s | %s |\n", #name, TYPE_##type, meaning);
#include "common/status/fields.def"
	return 0;
}
