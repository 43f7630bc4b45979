/* reinit --from-remote: writes the order into the dynamic configuration, and waits until the
 * members of a standby cluster have carried it out (worker/ha/replica/rebuild.c). Part of
 * pgregentctl. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/rebuild_order.h"
#include "common/status/status.h"
#include "ctl/access/gather.h"
#include "ctl/access/groups.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/reinit/from_remote.h"
#include "ctl/shared/config_patch.h"
#include "ctl/shared/member_table.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/text.h"

#define POLL_MS	    1000
#define ASK_MS	    15000  /* for a member to reach the remote primary */
#define OBSTACLE_MS 20000  /* a member searches for programs, and asks the remote primary */
#define IDLE_MS	    300000 /* without a base backup or a start on any member */
#define TEXT_BYTES  4096

struct rebuild {
	struct ctl *c;
	struct view v;
	json_t *status; /* the last one that could be read; owned */
	json_t *said;	/* {member: its last decision that was printed}; owned */
};

static const json_t *members_of(const struct rebuild *r)
{
	return json_object_get(r->status, "members");
}

static void read_status(struct rebuild *r)
{
	AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
	json_t *status = gather_try_status(r->c, r->v.scope, &error);
	if (status == NULL && r->status == NULL)
		fail("%s", buf_str(&error));
	if (status != NULL) {
		json_decref(r->status);
		r->status = status;
	}
}

static bool streams(const json_t *member)
{
	return json_is_true(json_path(member, "site_replication.follows"));
}

static const json_t *leader_of(const struct rebuild *r)
{
	return status_member(r->status, json_path_str(r->status, "leader"));
}

/* A member that ignored the order would lead with the old data. */
static void check_members(const struct rebuild *r)
{
	size_t i;
	json_t *m;
	json_array_foreach(members_of(r), i, m)
	{
		if (!json_is_object(json_object_get(m, "site_replication")))
			fail("%s does not respond, or runs Patroni or an earlier release, and nothing was changed. Upgrade or stop its agent.",
				member_str(m, "name"));
	}
}

/* Returns the leader, or without one any member that may lead. Only these ask the remote primary.
 */
static const json_t *find_first(struct rebuild *r)
{
	for (int64_t until_ms = clock_boot_ms() + ASK_MS;; read_status(r)) {
		const json_t *diverged = NULL;
		size_t i;
		json_t *m;
		json_array_foreach(members_of(r), i, m)
		{
			if (!json_is_object(json_path(m, "site_replication.primary")))
				continue;
			if (member_may_lead(m))
				return m;
			/* A diverged member shows the tag nofailover until its data is replaced. */
			if (str_starts(member_str(m, "state"), "diverged") ||
				(diverged == NULL && !streams(m)))
				diverged = m;
		}
		if (diverged != NULL)
			return diverged;
		if (clock_boot_ms() >= until_ms)
			fail("No host of standby_cluster.host (%s) responds as a primary to the rewind user, and nothing was changed.",
				json_path_or_empty(r->v.config, "standby_cluster.host"));
		interrupt_sleep(r->c, POLL_MS);
	}
}

static void add_once(json_t *list, const char *system_id)
{
	for (size_t i = 0; i < json_array_size(list); i++) {
		if (str_eq(json_string_value(json_array_get(list, i)), system_id))
			return;
	}
	if (system_id != NULL && json_array_size(list) < REBUILD_SYSTEMS_MAX)
		json_array_append_new(list, json_string(system_id));
}

/* A member that was down may have the data from before an earlier order, or of that order. */
static json_t *replaced_systems(const struct view *v)
{
	const json_t *earlier = json_path(v->config, "standby_cluster." REBUILD_KEY);
	json_t *list = json_array(), *id;
	size_t i;
	add_once(list, v->system_id);
	add_once(list, json_path_str(earlier, "system_id"));
	json_array_foreach(json_object_get(earlier, "replaces"), i, id)
	{
		add_once(list, json_string_value(id));
	}
	return list;
}

static void send_order(struct rebuild *r, const json_t *first)
{
	const json_t *primary = json_path(first, "site_replication.primary");
	const char *system_id = json_path_or_empty(primary, "system_id"), *name;
	json_t *majors = json_pack("{s:O}", system_id, json_object_get(primary, "major")), *value;
	struct answer ans;
	json_object_foreach(json_object_get(r->v.config, MAJOR_VERSIONS_KEY), name, value)
	{
		if (!str_eq(name, system_id) && !str_eq(name, r->v.system_id))
			json_object_set_new(majors, name, json_null());
	}
	json_auto_t *body =
		json_pack("{s:{s:{s:s,s:O,s:O,s:s,s:o}},s:o}", "standby_cluster", REBUILD_KEY,
			"system_id", system_id, "timeline", json_object_get(primary, "timeline"),
			"lsn", json_object_get(primary, "lsn"), "first", member_str(first, "name"),
			"replaces", replaced_systems(&r->v), MAJOR_VERSIONS_KEY, majors);
	json_object_set_new(json_path(body, "standby_cluster." REBUILD_KEY), "at",
		json_integer(clock_wall_us() / 1000000));
	config_patch(r->c, &r->v, body, &ans);
	if (ans.status != 200)
		fail("Could not write the order: PATCH /config returned status %ld: %s", ans.status,
			ans.body);
	answer_done(&ans);
}

static void confirm(struct rebuild *r, const struct args *a, const json_t *first)
{
	AUTO(buf) why = BUF_INIT(TEXT_BYTES);
	const char *cause = json_path_str(first, "site_replication.data_replaced");
	members_print(&r->v, TABLE_PRETTY, false, false);
	buf_add_shown(&why, cause != NULL ? cause : "");
	if (cause != NULL)
		printf("The data of the remote primary was replaced: %s.\n", buf_str(&why));
	printf("Every member of %s DELETES ITS DATA, with all commits that the remote primary lacks, and gets a copy of that server (PostgreSQL %lld).\n%s goes first. "
	       "The others keep their data until it leads again. A node that is down follows when it returns.\n",
		r->v.scope, (long long)json_path_int(first, "site_replication.primary.major"),
		member_str(first, "name"));
	if (!args_has(a, "force") &&
		!prompt_confirm("Are you sure you want to reinitialize all members?"))
		fail("Aborted reinitialize");
}

/* ---- the outcome ---- */

static void print_changes(struct rebuild *r)
{
	size_t i;
	json_t *m;
	json_array_foreach(members_of(r), i, m)
	{
		AUTO(buf) line = BUF_INIT(TEXT_BYTES);
		json_t *state = json_object_get(m, "state");
		if (json_equal(json_object_get(r->said, member_str(m, "name")), state))
			continue;
		json_object_set(r->said, member_str(m, "name"), state);
		buf_add_shown(&line, member_str(m, "name"));
		buf_adds(&line, ": ");
		buf_add_shown(&line, member_str(m, "state"));
		printf("  %s\n", buf_str(&line));
	}
	(void)fflush(stdout);
}

static _Noreturn void give_up(const struct rebuild *r, const json_t *member, const char *why)
{
	AUTO(buf) text = BUF_INIT(TEXT_BYTES);
	buf_add_shown(&text, why);
	fail("%s is not reinitialized: %s\nThe members go on when the cause is removed. To take the order back: %s edit-config %s -s standby_cluster." REBUILD_KEY
	     "=null",
		member_str(member, "name"), buf_str(&text), r->c->prog, r->v.scope);
}

static bool is_done(const json_t *member)
{
	return json_is_true(json_path(member, "site_replication.rebuilt")) &&
	       (streams(member) || json_truthy(json_path(member, "tags.nostream")));
}

/* A base backup takes as long as it takes. Only the time without one is limited. */
static void await_members(struct rebuild *r)
{
	int64_t worked_ms = clock_boot_ms(), unhindered_ms = worked_ms;
	for (;; interrupt_sleep(r->c, POLL_MS)) {
		const json_t *open = NULL, *hindered = NULL;
		int64_t now_ms = clock_boot_ms();
		size_t i;
		json_t *m;
		read_status(r);
		print_changes(r);
		json_array_foreach(members_of(r), i, m)
		{
			const char *state = member_str(m, "state");
			open = open == NULL && !is_done(m) ? m : open;
			hindered = json_path_str(m, "site_replication.rebuild_obstacle") ? m
											 : hindered;
			if (str_eq(state, "creating replica") || str_eq(state, "starting"))
				worked_ms = now_ms;
		}
		if (open == NULL && streams(leader_of(r)))
			return;
		unhindered_ms = hindered == NULL ? now_ms : unhindered_ms;
		if (now_ms - unhindered_ms > OBSTACLE_MS)
			give_up(r, hindered,
				json_path_str(hindered, "site_replication.rebuild_obstacle"));
		if (now_ms - worked_ms > IDLE_MS)
			give_up(r, open != NULL ? open : json_array_get(members_of(r), 0),
				open != NULL ? member_str(open, "decision") : "there is no leader");
	}
}

/* After an interruption, the command only waits again. */
static bool is_under_way(const struct rebuild *r)
{
	const char *first = json_path_str(r->v.config, "standby_cluster." REBUILD_KEY ".first");
	return first != NULL && (streams(leader_of(r)) ||
					str_eq(member_str(status_member(r->status, first), "state"),
						"creating replica"));
}

static void read_and_check(struct rebuild *r, const struct args *a)
{
	source_read(r->c, source_scope_of(r->c, a), &r->v);
	groups_refuse(&r->v, "reinit --from-remote");
	if (json_path_text(r->v.config, "standby_cluster.host") == NULL)
		fail("%s is not a standby cluster with standby_cluster.host, and nothing was changed. Run this command at the standby site.",
			r->v.scope);
	operations_ask(&r->v, CMD_REBUILD, NULL);
	read_status(r);
	check_members(r);
}

void reinit_from_remote(struct ctl *c, const struct args *a)
{
	struct rebuild r = { .c = c, .said = json_object() };
	if (a->word_count > 1 || args_has(a, "from-leader"))
		fail_usage(
			"--from-remote reinitializes all members: give neither member names nor --from-leader.");
	read_and_check(&r, a);
	if (streams(leader_of(&r)) && !is_under_way(&r))
		fail("The standby leader streams from the remote primary, and nothing was changed. To reinitialize a replica, name it and leave out --from-remote.");
	if (!is_under_way(&r)) {
		confirm(&r, a, find_first(&r));
		/* The prompt may have been open for long. */
		source_done(&r.v);
		read_and_check(&r, a);
		send_order(&r, find_first(&r));
	}
	await_members(&r);
	printf("Success: every member of %s follows the remote primary\n", r.v.scope);
	json_decref(r.status);
	json_decref(r.said);
	source_done(&r.v);
}
