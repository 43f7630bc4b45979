/* list, topology, history, dsn, version, show-config: what only reads. Part of pgregentctl. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/validate/change.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "ctl/ctl.h"
#include "ctl/terminal/text.h"
#include "ctl/access/groups.h"

#define PATRONI_VERSION "4.1.4"
#define VERSION_WAIT_MS 10000

static void list_round(struct ctl *c, const struct args *a, bool tree)
{
	const char *own[] = { json_string_value(json_object_get(c->tree, "scope")) };
	const char *const *names = a->words;
	unsigned count = a->word_count;
	if (count == 0) {
		names = own;
		count = own[0] != NULL || !c->store ? 1 : 0;
	}
	if (count == 0) {
		log_warning("Listing members: No cluster names were provided");
		fail_at_exit(c);
	}
	for (unsigned i = 0; i < count; i++) {
		struct view v;
		groups_read(c, names[i], &v);
		if (tree && args_want_json(a))
			members_print_upstreams(&v);
		else
			members_print(&v, table_format_of(args_value(a, "format")),
				args_has(a, "extended"), tree);
		source_done(&v);
	}
}

static void list(struct ctl *c, const struct args *a, bool tree)
{
	double seconds = watch_interval(a);
	int64_t at_us = clock_monotonic_us();
	for (;;) {
		if (seconds > 0 && isatty(STDOUT_FILENO))
			printf("\033[H\033[2J");
		if (args_has(a, "timestamp")) {
			char stamp[48];
			when_stamp(stamp, sizeof(stamp), 0);
			printf("%s\n", stamp);
		}
		list_round(c, a, tree);
		if (seconds <= 0)
			return;
		if (fflush(stdout) != 0)
			return;
		watch_sleep(seconds, &at_us);
	}
}

void cmd_list(struct ctl *c, const struct args *a)
{
	list(c, a, false);
}

void cmd_topology(struct ctl *c, const struct args *a)
{
	list(c, a, true);
}

/* PostgreSQL writes these words for every promotion, and people mistake them for its cause. Rows
 * that Patroni wrote have nothing after them, and stay as they are. */
static void shorten_reasons(json_t *history)
{
	static const char usual[] = "no recovery target specified; ";
	for (size_t i = 0; i < json_array_size(history); i++) {
		json_t *row = json_array_get(history, i);
		const char *reason = json_string_value(json_array_get(row, 2));
		if (reason != NULL && str_starts(reason, usual))
			(void)json_array_set_new(row, 2, json_string(reason + strlen(usual)));
	}
}

void cmd_history(struct ctl *c, const struct args *a)
{
	static const struct table_column columns[] = { { "TL", "TL", true }, { "LSN", "LSN", true },
		{ "Reason", "Reason", false }, { "Timestamp", "Timestamp", false },
		{ "New Leader", "New Leader", false } };
	struct view v;
	source_read(c, source_scope_of(c, a), &v);
	size_t index;
	json_t *row;
	json_array_foreach(v.history, index, row) while (
		json_is_array(row) &&
		json_array_size(row) <
			ARRAY_LEN(columns)) if (json_array_append_new(row, json_string("")) != 0)
		fail("no memory");
	if (isatty(STDOUT_FILENO) && table_format_of(args_value(a, "format")) == TABLE_PRETTY)
		shorten_reasons(v.history);
	struct table t = {
		.columns = columns, .column_count = ARRAY_LEN(columns), .rows = v.history
	};
	AUTO(buf) out = BUF_INIT(LIMIT_DCS_TREE);
	if (!table_write(&t, table_format_of(args_value(a, "format")), &out))
		fail("The history is too large");
	(void)fputs(buf_str(&out), stdout);
	source_done(&v);
}

void cmd_show_config(struct ctl *c, const struct args *a)
{
	struct view v;
	source_read(c, source_scope_of(c, a), &v);
	AUTO(buf) out = BUF_INIT(LIMIT_DCS_TREE);
	if (v.config_unreadable)
		fail(CHANGE_UNREADABLE, LIMIT_DCS_VALUE);
	if (v.config != NULL) {
		size_t size = change_size(v.config);
		if (size > LIMIT_DYNAMIC)
			(void)fprintf(
				stderr, "Warning: " CHANGE_OVER_LIMIT "\n", size, LIMIT_DYNAMIC);
	}
	if (args_want_json(a)) {
		json_auto_t *none = json_object();
		text_print_json(v.config != NULL ? v.config : none, false);
	} else if (v.config != NULL) {
		if (!yaml_write(v.config, &out))
			fail("The configuration is too large");
		printf("%s\n", buf_str(&out));
	}
	source_done(&v);
}

void cmd_dsn(struct ctl *c, const struct args *a)
{
	const char *role = args_value(a, "role"), *name = args_value(a, "member");
	if (role != NULL && name != NULL)
		fail("--role and --member are mutually exclusive options");
	if (role == NULL)
		role = "leader";
	struct view v;
	groups_read(c, source_scope_of(c, a), &v);
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v.doc, "members"), index, m)
	{
		bool fits = name != NULL ? strcmp(member_str(m, "name"), name) == 0
					 : member_has_role(m, role);
		if (!fits || member_str(m, "host")[0] == '\0')
			continue;
		json_auto_t *doc = json_pack("{s:s,s:s,s:I}", "name", member_str(m, "name"), "host",
			member_str(m, "host"), "port", json_path_int(m, "port"));
		if (args_want_json(a))
			text_print_json(doc, false);
		else
			printf("host=%s port=%lld\n", member_str(m, "host"),
				(long long)json_path_int(m, "port"));
		source_done(&v);
		return;
	}
	fail("Can not find a suitable member");
}

static bool is_named(const struct args *a, const char *name)
{
	for (unsigned i = 1; i < a->word_count; i++)
		if (strcmp(a->words[i], name) == 0)
			return true;
	return a->word_count <= 1;
}

static json_t *postgres_version(json_int_t n)
{
	if (n >= 100000)
		return json_sprintf("%d.%d", (int)(n / 10000), (int)(n % 10000));
	return n > 0 ? json_sprintf(
			       "%d.%d.%d", (int)(n / 10000), (int)(n / 100 % 100), (int)(n % 100))
		     : json_null();
}

static json_t *member_version(struct ctl *c, const json_t *m)
{
	struct answer ans;
	rest_call_url(c, member_str(m, "api_url"), "GET", NULL, VERSION_WAIT_MS, &ans);
	json_auto_t *doc = answer_json(&ans);
	const char *version = json_path_str(doc, "patroni.version");
	json_t *row = json_pack("{s:s,s:s?,s:o}", "name", member_str(m, "name"), "patroni", version,
		"postgresql", postgres_version(json_path_int(doc, "server_version")));
	if (version == NULL) {
		(void)json_object_set_new(row, "error",
			json_string(ans.status == 0 ? ans.body : "the response has no version"));
		fail_at_exit(c);
	}
	answer_done(&ans);
	return row;
}

static void print_member_version(const json_t *row)
{
	const char *postgres = json_path_str(row, "postgresql");
	if (json_path_str(row, "patroni") == NULL)
		printf("%s: failed to get version: %s\n", member_str(row, "name"),
			member_str(row, "error"));
	else
		printf("%s: Patroni %s%s%s\n", member_str(row, "name"), member_str(row, "patroni"),
			postgres != NULL ? " PostgreSQL " : "", postgres != NULL ? postgres : "");
}

void cmd_version(struct ctl *c, const struct args *a)
{
	struct view v = { .doc = NULL };
	size_t index;
	json_t *m;
	bool json = args_want_json(a);
	json_auto_t *doc = json_pack("{s:s,s:s,s:[]}", "pgregent", PGREGENT_VERSION, "patroni",
		PATRONI_VERSION, "members");
	if (!json)
		printf("patronictl version %s\n%s", PATRONI_VERSION, a->word_count > 0 ? "\n" : "");
	if (a->word_count > 0)
		groups_read(c, a->words[0], &v);
	json_array_foreach(json_object_get(v.doc, "members"), index, m)
	{
		if (member_str(m, "api_url")[0] == '\0' || !is_named(a, member_str(m, "name")))
			continue;
		json_t *row = member_version(c, m);
		if (!json)
			print_member_version(row);
		(void)json_array_append_new(json_object_get(doc, "members"), row);
	}
	if (json)
		text_print_json(doc, false);
	source_done(&v);
}
