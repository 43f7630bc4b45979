/* See leader.h. Part of pgregentctl. */
#include "ctl/commands/pg_upgrade/leader.h"

#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/watch.h"

#define REQUEST_MS  25000
#define PATIENCE_MS 60000
#define POLL_S	    0.5
#define ERROR_BYTES 600

/* NULL unless the status is 200. */
static json_t *ask(struct ctl *c, const json_t *member, const char *action, long *out_status)
{
	struct answer a;
	json_auto_t *body = json_pack("{s:s}", "action", action);
	rest_call(c, member, "POST", "/pgregent/pg-upgrade", body, REQUEST_MS, &a);
	json_t *doc = answer_json_ok(&a);
	*out_status = a.status;
	answer_done(&a);
	return doc;
}

static bool commits(struct ctl *c, const json_t *member, char cause[static ERROR_BYTES])
{
	long status;
	json_auto_t *doc = ask(c, member, "commit", &status);
	/* An earlier release does not have that action. */
	if (status == 400) {
		struct answer a;
		rest_call(c, member, "GET", "/primary", NULL, REQUEST_MS, &a);
		answer_done(&a);
		return a.status == 200;
	}
	if (json_path_text(doc, "error") != NULL)
		snprintf(cause, ERROR_BYTES, "%s: %s", member_str(member, "name"),
			json_path_text(doc, "error"));
	return doc != NULL && json_path_text(doc, "error") == NULL;
}

/* All members are asked, because the leader may have changed since the upgrade. */
void pg_upgrade_need_commit(struct ctl *c, const struct view *v, int major)
{
	char cause[ERROR_BYTES] = "no member runs as its primary";
	int64_t at_us = clock_monotonic_us(), end_ms = clock_boot_ms() + PATIENCE_MS;
	json_t *member;
	size_t index;
	for (; clock_boot_ms() < end_ms; watch_sleep(POLL_S, &at_us)) {
		json_array_foreach(json_object_get(v->doc, "members"), index, member)
		{
			if (commits(c, member, cause))
				return;
		}
	}
	fail("The data was upgraded, but PostgreSQL %d ACCEPTS NO COMMITS: %s. `%s why` shows the cause, and `%s pg-upgrade` the state of the upgrade",
		major, cause, c->prog, c->prog);
}

void pg_upgrade_warn_of_backup(struct ctl *c, const json_t *leader, int major)
{
	long status;
	json_auto_t *doc = ask(c, leader, "show", &status);
	if (json_is_true(json_object_get(doc, "lacks_backup")))
		printf("Warning: THERE IS NO BACKUP OF POSTGRESQL %d YET, so nothing that was committed since the upgrade can be restored. "
		       "Run `%s backup now` first.\n",
			major, c->prog);
}
