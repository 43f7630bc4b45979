/* version: the version of this program, and of each member. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>

#include "common/ext/json.h"
#include "ctl/access/groups.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"

#define PATRONI_VERSION "4.1.4"
#define VERSION_WAIT_MS 10000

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
