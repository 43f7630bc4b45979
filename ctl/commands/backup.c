/* backup now, list, verify, new-repository and set-aside. A member does the work, so the command
 * may be interrupted. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/catalogue.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/backup.h"
#include "ctl/shared/bar.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/table.h"
#include "ctl/terminal/text.h"

#define ROUTE	   "/pgregent/backup"
#define REQUEST_MS 40000
#define SILENCE_MS 60000
#define NOTICE_MS  15000 /* a list reads WAL for up to 10 s */

static json_t *request(struct ctl *c, const json_t *member, json_t *body, int64_t wait_ms)
{
	AUTO(buf) why = BUF_INIT(ENTRY_TEXT_BYTES);
	json_t *doc = backup_post(c, member, ROUTE, body, wait_ms, &why);
	json_decref(body);
	if (doc == NULL)
		fail("%s: %s", member_str(member, "name"), buf_str(&why));
	return doc;
}

/* The result of the run, a new reference. The member bounds it by backup.timeout. */
static json_t *wait_for(struct ctl *c, const json_t *member, const char *action, int64_t id)
{
	AUTO(buf) why = BUF_INIT(ENTRY_TEXT_BYTES);
	json_auto_t *body = json_pack("{s:s}", "action", "show");
	const char *name = member_str(member, "name");
	int64_t began_ms = clock_boot_ms(), heard_ms = began_ms;
	(void)fflush(stdout);
	bar_watch(c, member);
	for (;; interrupt_sleep(c, backup_poll_pause_ms(began_ms))) {
		json_auto_t *doc = backup_post(c, member, ROUTE, body, BACKUP_SHOW_MS, &why);
		const json_t *run = json_object_get(doc, action);
		json_t *result = json_object_get(run, "result");
		bool silent = doc == NULL && clock_boot_ms() - heard_ms >= SILENCE_MS;
		/* A new worker takes the job over under a later id. */
		bool forgotten = doc != NULL && json_path_int(run, "id") < id;
		if (silent || forgotten || json_is_object(result))
			bar_end();
		if (silent)
			fail("%s does not respond: %s", name, buf_str(&why));
		if (doc == NULL)
			continue;
		heard_ms = clock_boot_ms();
		if (forgotten)
			fail("The agent of %s was restarted: `%s events` shows the result, if any",
				name, c->prog);
		if (json_path_text(result, "error") != NULL)
			fail("%s: %s", name, json_path_text(result, "error"));
		if (json_is_object(result))
			return json_incref(result);
	}
}

static void now(struct ctl *c, const json_t *leader, const char *type)
{
	json_auto_t *run = request(
		c, leader, json_pack("{s:s,s:s*}", "action", "now", "type", type), REQUEST_MS);
	/* That backup lacks what was written since its start, and may be of another type. */
	if (json_is_true(json_object_get(run, "earlier"))) {
		printf("Waiting for the backup that is already running on %s.\n",
			member_str(leader, "name"));
		json_decref(wait_for(c, leader, "now", json_path_int(run, "id")));
		json_decref(run);
		run = request(c, leader, json_pack("{s:s,s:s*}", "action", "now", "type", type),
			REQUEST_MS);
	}
	printf("Backing up on %s. It goes on if you interrupt this command.\n",
		member_str(leader, "name"));
	json_auto_t *result = wait_for(c, leader, "now", json_path_int(run, "id"));
	const json_t *b = json_object_get(result, "backup");
	if (json_object_get(b, "bytes") == NULL) {
		printf("Backup %s is complete.\n", member_str(b, "label"));
		return;
	}
	printf("Backup %s (%s) is complete: %s of data, %s added to the repository.\n",
		member_str(b, "label"), member_str(b, "type"),
		backup_bytes(json_path_int(b, "bytes")).s,
		backup_bytes(json_path_int(b, "stored_bytes")).s);
	if (json_path_str(result, "damaged_files") != NULL)
		printf("WARNING: the backup is damaged, because the primary has pages with a wrong checksum in %s. See `%s why`.\n",
			json_path_str(result, "damaged_files"), c->prog);
	if (json_path_str(result, "not_expired") != NULL)
		printf("WARNING: no backup has expired: %s.\n",
			json_path_str(result, "not_expired"));
}

static void verify(struct ctl *c, const json_t *member)
{
	json_auto_t *run = request(c, member, json_pack("{s:s}", "action", "verify"), REQUEST_MS);
	printf("Restoring the newest backup into a scratch directory on %s.\n",
		member_str(member, "name"));
	json_auto_t *result = wait_for(c, member, "verify", json_path_int(run, "id"));
	printf("Backup %s is good:\n  its files match their checksums\n  WAL was replayed up to "
	       "segment %s\n  PostgreSQL started, and the schema of each database was read\n  %s\n",
		member_str(result, "backup"), member_str(result, "segment"),
		json_is_true(json_object_get(result, "checksums"))
			? "all pages match their checksums"
			: "pages were not checked, because data checksums are off");
}

static void new_repository(struct ctl *c, const json_t *leader, bool force)
{
	json_auto_t *found = request(
		c, leader, json_pack("{s:s,s:b}", "action", "new-repository", "check", true), 0);
	if (json_path_text(found, "lost") != NULL)
		printf("On %s, %s.\n", member_str(leader, "name"), member_str(found, "lost"));
	printf("If the repository is only unmounted or has moved, correct that instead. A new one cannot restore any time before its first backup.\n");
	if (!force &&
		!prompt_confirm("Give up the lost backups, and begin a new repository there?"))
		fail("Aborted: the repository was not replaced");
	json_auto_t *made = request(c, leader, json_pack("{s:s}", "action", "new-repository"), 0);
	if (json_path_text(made, "remains") != NULL)
		printf("What was left of the old repository is now in %s. Remove it when you no longer need it.\n",
			member_str(made, "remains"));
	printf("The cluster now archives to %s.\n", member_str(found, "place"));
	now(c, leader, "full");
}

static void set_aside(struct ctl *c, const json_t *leader, bool force)
{
	json_auto_t *found =
		request(c, leader, json_pack("{s:s,s:b}", "action", "set-aside", "check", true), 0);
	json_t *files = json_object_get(found, "files"), *file;
	size_t i;
	if (json_array_size(files) == 0) {
		printf("Found no foreign WAL in the archive: nothing was moved.\n");
		return;
	}
	printf("These files in the repository are not part of this cluster's history, or are dated in the future:\n");
	json_array_foreach(files, i, file)
	{
		printf("  %s\n", json_string_value(file));
	}
	if (json_path_text(found, "moved_to") == NULL)
		fail("The agent can move files only in a directory, and on S3 with an access key. "
		     "Move these out of the repository with the tools of that storage, and run `%s backup now --type full`",
			c->prog);
	if (json_path_int(found, "foreign_timeline") != 0)
		printf("Afterwards no restore can reach the commits of timeline %d.\n",
			(int)json_path_int(found, "foreign_timeline"));
	if (!force && !prompt_confirm("Move them aside, and take a full backup?"))
		fail("Aborted: nothing was moved");
	json_auto_t *moved = request(c, leader, json_pack("{s:s}", "action", "set-aside"), 0);
	printf("Moved them to %s.\n", member_str(moved, "moved_to"));
	now(c, leader, "full");
}

static void print_foreign(const struct ctl *c, const json_t *doc)
{
	if (json_path_int(doc, "foreign_timeline") != 0)
		printf("Not shown: timeline %lld, which is not part of this cluster's history. See `%s why`.\n",
			(long long)json_path_int(doc, "foreign_timeline"), c->prog);
	if (json_path_str(doc, "false_segment") != NULL)
		printf("The archive has a false WAL segment, %s, and no recovery gets past it: run `%s backup set-aside`.\n",
			json_path_str(doc, "false_segment"), c->prog);
}

static void print_unsound(const json_t *doc)
{
	json_t *unreadable = json_object_get(doc, "unreadable_segments"), *b;
	size_t i;
	json_array_foreach(json_object_get(doc, "backups"), i, b)
	{
		if (json_is_true(json_object_get(b, "incomplete")))
			printf("Backup %s cannot be restored: its files, or those of a backup that it is based on, are missing or truncated.\n",
				member_str(b, "label"));
	}
	for (i = 0; i < json_array_size(unreadable); i++)
		printf("The archived WAL segment %s cannot be read, and counts as missing.\n",
			json_string_value(json_array_get(unreadable, i)));
	if (json_path_int(doc, "unread_segments") > 0)
		printf("%lld older WAL segments were checked only by name. Each run of this command reads more of them.\n",
			(long long)json_path_int(doc, "unread_segments"));
}

static void print_backups(const json_t *doc)
{
	static const struct table_column columns[] = { { "Backup", "Backup", false },
		{ "Type", "Type", false }, { "Ended", "Ended", false }, { "TL", "TL", true },
		{ "Data", "Data", true }, { "Stored", "Stored", true } };
	AUTO(buf) out = BUF_INIT(LIMIT_API_ANSWER);
	json_auto_t *rows = json_array();
	json_t *b;
	size_t i;
	json_array_foreach(json_object_get(doc, "backups"), i, b)
	{
		json_array_append_new(rows,
			json_pack("[s,s+,s,I,s,s]", member_str(b, "label"), member_str(b, "type"),
				json_is_true(json_object_get(b, "incomplete")) ? ", incomplete"
				: json_is_true(json_object_get(b, "damaged"))  ? ", damaged"
									       : "",
				backup_time(json_path_int(b, "stop") * 1000000).s,
				(json_int_t)json_path_int(b, "timeline"),
				backup_bytes(json_path_int(b, "bytes")).s,
				backup_bytes(json_path_int(b, "stored_bytes")).s));
	}
	struct table t = { .columns = columns, .column_count = ARRAY_LEN(columns), .rows = rows };
	if (json_array_size(rows) > 0 && table_write(&t, TABLE_PRETTY, &out))
		fputs(buf_str(&out), stdout);
}

/* A member of an earlier release reports nothing. */
static void print_verification(const struct ctl *c, const json_t *record)
{
	if (json_path_int(record, "succeeded_ms") != 0)
		printf("A restore last succeeded at %s (backup %s, verified on %s).\n",
			backup_time(json_path_int(record, "succeeded_ms") / 1000 * 1000000).s,
			member_str(record, "backup"), member_str(record, "member"));
	else if (record != NULL)
		printf("No backup has been verified by a restore yet: run `%s backup verify`.\n",
			c->prog);
	if (json_path_int(record, "failed_ms") != 0)
		printf("The last verification FAILED at %s on %s: see `%s status`.\n",
			backup_time(json_path_int(record, "failed_ms") / 1000 * 1000000).s,
			member_str(record, "failed_on"), c->prog);
}

static void on_slow_list(struct loop *l, void *member)
{
	(void)l;
	fprintf(stderr,
		"Waiting for %s to read the backup repository. If that is on a share, check its mount. Ctrl-C is safe.\n",
		member_str(member, "name"));
}

/* The member limits each run of pgBackRest. A script that reads JSON gets no notice. */
static json_t *request_list(struct ctl *c, const json_t *member, const char *format)
{
	struct loop_timer notice = { 0 };
	if (!str_eq(format, "json"))
		loop_timer_set(&c->loop, &notice, clock_boot_ms() + NOTICE_MS, on_slow_list,
			(void *)member);
	json_t *doc = request(c, member, json_pack("{s:s}", "action", "list"), 0);
	loop_timer_stop(&c->loop, &notice);
	return doc;
}

static void list(struct ctl *c, const json_t *member, const char *format)
{
	json_auto_t *doc = request_list(c, member, format);
	json_t *span, *spans = json_object_get(doc, "recoverable");
	size_t i;
	json_object_del(doc, "outcome");
	json_object_del(doc, "error");
	if (str_eq(format, "json")) {
		text_print_json(doc, false);
		return;
	}
	print_backups(doc);
	if (json_path_int(doc, "older_backups") > 0)
		printf("Not shown: %d older backups.\n", (int)json_path_int(doc, "older_backups"));
	if (json_path_int(doc, "backups_of_other_versions") > 0)
		printf("Not shown: %d backups from before a major upgrade, or of an upgrade that was undone.\n",
			(int)json_path_int(doc, "backups_of_other_versions"));
	if (json_object_get(doc, "last_damaged") != NULL)
		printf("Backup %s has pages with a wrong checksum in %s. A restore prefers an earlier, sound backup.\n",
			member_str(json_object_get(doc, "last_damaged"), "label"),
			member_str(json_object_get(doc, "last_damaged"), "files"));
	bool unbroken = false;
	json_array_foreach(spans, i, span)
	{
		unbroken |= !json_is_true(json_object_get(span, "before_gap"));
		printf("Recoverable from %s to %s (timeline %d%s%s).\n",
			backup_time(json_path_int(span, "from") * 1000000).s,
			backup_time(json_path_int(span, "to") * 1000000).s,
			(int)json_path_int(span, "timeline"),
			json_is_true(json_object_get(span, "replaced")) ? ", replaced by a restore"
									: "",
			json_is_true(json_object_get(span, "damaged")) ? ", from a damaged backup"
								       : "");
	}
	if (json_path_str(doc, "missing") != NULL)
		printf("The archive lacks the WAL segment %s: backups from before it reach only up to it.\n",
			json_path_str(doc, "missing"));
	print_foreign(c, doc);
	print_unsound(doc);
	if (json_is_true(json_object_get(doc, "standby_cluster")))
		printf("This is a standby cluster: it archives no WAL and takes no backups until it is promoted.\n");
	else if (!unbroken)
		printf("Nothing can be recovered up to now: run `%s backup now`.\n", c->prog);
	if (json_array_size(json_object_get(doc, "backups")) > 0)
		print_verification(c, json_object_get(doc, "verification"));
}

/* A verification reads and writes a whole copy, which a replica can afford better. */
static const json_t *choose(const struct view *v, const char *name, bool replica)
{
	const json_t *members = json_object_get(v->doc, "members");
	const json_t *found = member_find(v, name != NULL ? name : v->leader);
	json_t *m;
	size_t i;
	if (name != NULL && found == NULL)
		fail("Cluster %s has no member %s", v->scope, name);
	json_array_foreach(members, i, m)
	{
		if (name == NULL && replica && str_eq(member_str(m, "state"), "streaming"))
			return m;
	}
	if (json_array_size(members) == 0)
		fail("Cluster %s has no members", v->scope);
	return found != NULL ? found : json_array_get(members, 0);
}

void cmd_backup(struct ctl *c, const struct args *a)
{
	static const char *const options[][2] = { { "type", "now" }, { "format", "list" },
		{ "force", "new-repository|set-aside" }, { "member", "list|verify" } };
	const char *action = a->word_count > 0 ? a->words[0] : "";
	static struct view v;
	if (!str_in_list(action, "now|list|verify|new-repository|set-aside", '|'))
		fail_usage(
			"Missing or invalid argument: now, list, verify, new-repository or set-aside is allowed.");
	for (unsigned i = 0; i < ARRAY_LEN(options); i++) {
		if (args_has(a, options[i][0]) && !str_in_list(action, options[i][1], '|'))
			fail_usage("Option '--%s' is not for backup %s.", options[i][0], action);
	}
	source_read(c, source_scope(c, a->word_count > 1 ? a->words[1] : NULL), &v);
	if (str_in_list(action, "now|new-repository|set-aside", '|') &&
		member_find(&v, v.leader) == NULL)
		fail("Cluster %s has no leader", v.scope);
	operations_ask(&v,
		str_eq(action, "now")		   ? CMD_BACKUP
		: str_eq(action, "new-repository") ? CMD_NEW_REPOSITORY
		: str_eq(action, "set-aside")	   ? CMD_SET_ASIDE
		: str_eq(action, "verify")	   ? CMD_VERIFY
						   : CMD_NONE,
		NULL);
	const json_t *member = choose(&v, args_value(a, "member"), str_eq(action, "verify"));
	if (str_eq(action, "now"))
		now(c, member, args_value(a, "type"));
	else if (str_eq(action, "new-repository"))
		new_repository(c, member, args_has(a, "force"));
	else if (str_eq(action, "set-aside"))
		set_aside(c, member, args_has(a, "force"));
	else if (str_eq(action, "list"))
		list(c, member, args_value(a, "format"));
	else
		verify(c, member);
	source_done(&v);
}
