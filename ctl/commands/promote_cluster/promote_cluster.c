/* demote-cluster, promote-cluster: into a standby cluster and back. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>

#include "common/config/quantity.h"
#include "common/config/load/dynamic.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"
#include "common/model/held_work.h"
#include "common/model/site.h"
#include "ctl/access/document.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/promote_cluster/role_change_loss.h"
#include "ctl/shared/held_work.h"
#include "ctl/shared/member_table.h"
#include "ctl/shared/operations.h"
#include "ctl/shared/other_site.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/watch.h"
#include "ctl/terminal/when.h"

#define PATCH_WAIT_MS	    40000
#define STATUS_WAIT_MS	    5000
#define SUPERSEDED_MS	    10000
#define LEADERLESS_TTLS	    4
#define LOST_SITE_TIMELINES 10

struct role_change {
	struct ctl *c;
	const char *verb, *noun, *past; /* demote, demotion, demoted */
	const char *target;		/* role that the leader's member key says at the end */
	bool demote;
	struct demotion_options options;
	json_t *other_site;	/* its report; owned, and NULL without a second site */
	json_t *members_before; /* owned */
	enum site_verdict verdict;
	struct site_work work;
	int64_t leaderless_ms; /* since when the cluster has no leader; 0 = it has one */
};

/* Role and state as a member publishes them; "" = not known. */
struct standing {
	char role[24], state[48];
};

static void stand(struct ctl *c, const struct view *v, const char *name, struct standing *out)
{
	memset(out, 0, sizeof(*out));
	if (v->c != NULL) {
		const struct member *m = cluster_member_peek(v->c, name);
		if (m == NULL)
			return;
		put_copy(out->role, sizeof(out->role), m->role);
		put_copy(out->state, sizeof(out->state), m->state);
		return;
	}
	/* The local socket has no member keys: the member itself is asked. */
	const json_t *m = member_find(v, name);
	if (m == NULL)
		return;
	struct answer ans;
	rest_call(c, m, "GET", "/patroni", NULL, STATUS_WAIT_MS, &ans);
	json_t *doc = answer_json(&ans);
	const char *role = json_path_str(doc, "role"), *state = json_path_str(doc, "state");
	str_copy_or_empty(out->role, sizeof(out->role), role);
	str_copy_or_empty(out->state, sizeof(out->state), state);
	json_decref(doc);
	answer_done(&ans);
}

static bool role_is(const char *role, const char *wanted)
{
	return strcmp(role, wanted) == 0 ||
	       (strcmp(wanted, "primary") == 0 && strcmp(role, "master") == 0);
}

static const json_t *responsive(struct ctl *c, const struct view *v)
{
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		struct answer ans;
		rest_call(c, m, "GET", "/liveness", NULL, STATUS_WAIT_MS, &ans);
		bool responds = ans.status != 0;
		answer_done(&ans);
		if (responds)
			return m;
	}
	return NULL;
}

/* A lost site that returns promotes a member too. pg_rewind and the WAL archive cannot tell two
 * timelines with the same ID apart, so the next IDs are left to that site. It may also be
 * promoted in this way at the same time, so the site whose name sorts first skips twice as many. */
static int64_t timeline_after_lost_site(const struct view *v, const json_t *other_site)
{
	int64_t highest = json_path_int(other_site, "timeline");
	if (highest < 1 || highest > UINT32_MAX)
		highest = 1;
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		int64_t timeline = json_path_int(m, "timeline");
		highest = timeline > highest && timeline <= UINT32_MAX ? timeline : highest;
	}
	bool sorts_first = strcmp(v->scope, member_str(other_site, "name")) < 0;
	return highest + (sorts_first ? 2 : 1) * LOST_SITE_TIMELINES + 1;
}

static void send_patch(const struct role_change *r, const struct view *v, json_t *standby)
{
	struct answer ans;
	json_t *body = json_pack("{s:O}", "standby_cluster", standby);
	if (r->verdict == SITE_LOST)
		(void)json_object_set_new(body, "minimum_timeline",
			json_integer(timeline_after_lost_site(v, r->other_site)));
	/* After a drill, the hold must not detach the subscriptions at the next exchange. */
	if (r->demote &&
		dynamic_bool(json_object_get(v->config, "postgresql"), HOLD_WORKERS_KEY, false))
		(void)json_object_set_new(body, "postgresql", json_pack("{s:n}", HOLD_WORKERS_KEY));
	if (json_is_integer(json_object_get(r->other_site, "next_promotion")))
		(void)json_object_set(
			body, SITE_PROMOTION_KEY, json_object_get(r->other_site, "next_promotion"));
	const json_t *to = v->leader[0] != '\0' ? member_find(v, v->leader) : responsive(r->c, v);
	if (to == NULL && v->leader[0] == '\0')
		fail("Failed to %s %s cluster: it has no leader, and no member responds", r->verb,
			v->scope);
	if (to == NULL && r->c->store)
		fail("Failed to %s %s cluster: the leader %s has no member key", r->verb, v->scope,
			v->leader);
	/* The agent of this node writes it as well as the leader does, and asks for no login. */
	rest_call(r->c, r->c->store ? to : NULL, "PATCH", "/config", body, PATCH_WAIT_MS, &ans);
	json_decref(body);
	if (ans.status == 0)
		fail("Failed to %s %s cluster: %s", r->verb, v->scope, ans.body);
	if (ans.status != 200)
		fail("Failed to %s %s cluster: /config PATCH status code=%ld, (%s)", r->verb,
			v->scope, ans.status, ans.body);
	answer_done(&ans);
}

/* A member reports the role of a primary as soon as its promotion is requested. Only the end of the
 * recovery gives it another timeline. */
static bool has_new_timeline(const struct role_change *r, const struct view *v)
{
	const json_t *leader = member_find(v, v->leader);
	int64_t before = 0, timeline = json_path_int(leader, "timeline");
	size_t index;
	json_t *m;
	json_array_foreach(r->members_before, index, m)
	{
		if (str_eq(member_str(m, "name"), v->leader))
			before = json_path_int(m, "timeline");
	}
	return timeline != 0 && timeline != before;
}

/* Patroni has no such report. */
static bool is_promoted(const struct role_change *r, const struct view *v)
{
	if (!has_new_timeline(r, v))
		return false;
	json_auto_t *report =
		rest_get_json(r->c, member_find(v, v->leader), "/pgregent/member", STATUS_WAIT_MS);
	const json_t *writes = json_object_get(report, "accepts_writes");
	return writes == NULL || (json_is_true(writes) && json_path_str(report, "lsn") != NULL);
}

/* True: the change has been carried out; else says how far it is. */
static bool progress(const struct role_change *r, const struct view *v, const char *old_leader)
{
	struct standing now, old;
	char stamp[48];
	stand(r->c, v, v->leader, &now);
	stand(r->c, v, old_leader, &old);
	when_stamp(stamp, sizeof(stamp), 0);
	bool led = v->leader[0] != '\0';
	if (led && role_is(now.role, r->target) && strcmp(now.state, "running") == 0 &&
		(r->demote ? old_leader[0] == '\0' || strcmp(old.state, "running") == 0
			   : is_promoted(r, v))) {
		printf("%s cluster is successfully %s\n", stamp, r->past);
		return true;
	}
	printf("%s cluster is unlocked: %s, leader role: %s, leader state: %s", stamp,
		led ? "False" : "True", now.role[0] != '\0' ? now.role : "None",
		now.state[0] != '\0' ? now.state : "None");
	if (r->demote && led && strcmp(v->leader, old_leader) != 0 && old.state[0] != '\0')
		printf(", previous leader state: '%s'", old.state);
	printf("\n");
	(void)fflush(stdout);
	return false;
}

/* The running member with the most WAL; NULL = none. LSNs of different timelines cannot be
 * compared, so the user has to choose between such members. */
static const json_t *most_advanced(const struct ctl *c, const struct view *v)
{
	const json_t *best = NULL;
	uint64_t best_lsn = 0, lsn;
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		const char *state = member_str(m, "state");
		if (member_may_lead(m) && str_eq(state, "starting"))
			return NULL; /* It may have more WAL than the others. */
		if (!member_may_lead(m) || !str_to_lsn(member_str(m, "lsn"), &lsn) ||
			!(str_eq(state, "running") || str_eq(state, "streaming") ||
				str_eq(state, "in archive recovery")))
			continue;
		if (best != NULL &&
			json_path_int(m, "timeline") != json_path_int(best, "timeline")) {
			members_print(v, TABLE_PRETTY, false, false);
			fail("standby_cluster was removed, but the cluster has no leader, and %s "
			     "and %s are on different timelines. Choose the member whose data is "
			     "to be kept: %s failover %s --candidate MEMBER",
				member_str(best, "name"), member_str(m, "name"), c->prog, v->scope);
		}
		if (lsn > best_lsn) {
			best = m;
			best_lsn = lsn;
		}
	}
	return best;
}

static int64_t timing_ms(const struct ctl *c, const struct view *v, const char *key, int default_s)
{
	double seconds = json_number_value(json_object_get(v->config, key));
	return seconds > 0 ? duration_ms_of(seconds) : source_timing_ms(c, key, default_s * 1000LL);
}

/* For how long the cluster has had no leader. Ends the command if that is too long. */
static int64_t leaderless_for_ms(struct role_change *r, const struct view *v)
{
	int64_t now_ms = clock_boot_ms();
	int64_t limit_ms = LEADERLESS_TTLS * timing_ms(r->c, v, "ttl", DEFAULT_TTL_S);
	if (v->leader[0] != '\0' || r->leaderless_ms == 0) {
		r->leaderless_ms = v->leader[0] != '\0' ? 0 : now_ms;
		return 0;
	}
	if (now_ms - r->leaderless_ms > limit_ms) {
		members_print(v, TABLE_PRETTY, false, false);
		fail("standby_cluster was %s, but no member has become the leader within %lld s. "
		     "A member may still %s later. For the cause, run: %s why",
			r->demote ? "set" : "removed", (long long)(limit_ms / 1000),
			r->demote ? "become the standby leader" : "be promoted", r->c->prog);
	}
	return now_ms - r->leaderless_ms;
}

/* The leader race measures the members against /sync, /status and /history, which may describe the
 * data that the cluster had before it became a standby cluster. A manual failover does not. */
static void find_leader(const struct role_change *r, const struct view *v, int64_t leaderless_ms)
{
	/* The members may wait one ttl for the last standby leader (X81). */
	if (document_paused(v->config) ||
		leaderless_ms < timing_ms(r->c, v, "ttl", DEFAULT_TTL_S) +
					timing_ms(r->c, v, "loop_wait", DEFAULT_LOOP_WAIT_S))
		return;
	const json_t *best = most_advanced(r->c, v);
	if (best == NULL)
		return;
	struct answer ans;
	json_t *body = json_pack("{s:s}", "candidate", member_str(best, "name"));
	printf("No member has won the leader race. Failing over to %s, which has the most WAL "
	       "(%s)\n",
		member_str(best, "name"), member_str(best, "lsn"));
	(void)fflush(stdout);
	rest_call(r->c, r->c->store ? best : NULL, "POST", "/failover", body, PATCH_WAIT_MS, &ans);
	if (ans.status != 200)
		printf("The failover is not confirmed: %s\n", ans.body);
	json_decref(body);
	answer_done(&ans);
}

static void read_other_site(struct role_change *r, const struct view *v)
{
	json_decref(r->other_site);
	r->other_site = other_site_report(r->c, v->scope);
}

static void check_other_site(struct role_change *r, const struct view *v)
{
	if (r->demote)
		other_site_check_demotion(r->c, v, r->other_site, r->options);
	else
		r->verdict = other_site_check_promotion(r->c, v, r->other_site);
}

/* A superseded site has no leader, and both commands are its ways out. */
static void refuse_needless(const struct role_change *r, const struct view *v)
{
	struct standing s;
	if (v->leader[0] == '\0' && !other_site_supersedes(r->other_site) &&
		(r->demote || json_object_size(json_object_get(v->config, "standby_cluster")) == 0))
		fail("Cluster has no leader, %s is not possible", r->noun);
	stand(r->c, v, v->leader, &s);
	if (role_is(s.role, r->target))
		fail("Cluster is already in the required state");
}

/* The agents ask the other site before the promotion, and may learn more than this command knew.
 * They need a moment to read the new configuration. */
static void fail_if_superseded(struct role_change *r, const struct view *v, int64_t leaderless_ms)
{
	if (r->other_site == NULL || leaderless_ms < SUPERSEDED_MS)
		return;
	read_other_site(r, v);
	if (other_site_supersedes(r->other_site))
		fail("standby_cluster was removed, but no member is promoted, because the site %s "
		     "was "
		     "promoted too. For the ways out, run: %s status",
			member_str(r->other_site, "name"), r->c->prog);
}

/* The other site may have been lost, or have returned, while the prompt was open. */
static void hold_work(struct role_change *r, const struct view *v)
{
	if (!r->demote && r->verdict != r->work.verdict)
		r->work = held_work_announce(r->c, v, r->verdict);
	if (r->work.any)
		held_work_before_promotion(r->c, v);
}

static void change_role(struct role_change *r, const struct args *a, json_t *standby)
{
	struct view v;
	char old_leader[LIMIT_NAME], question[LIMIT_NAME + 64];
	const char *scope = source_scope_of(r->c, a);
	source_read(r->c, scope, &v);
	read_other_site(r, &v);
	refuse_needless(r, &v);
	/* At a superseded site the leader key may still name a member that has not returned. */
	put_copy(old_leader, sizeof(old_leader),
		other_site_supersedes(r->other_site) ? "" : v.leader);
	operations_ask(&v, r->c->command, NULL);
	printf("Current cluster topology\n");
	members_print(&v, TABLE_PRETTY, false, false);
	check_other_site(r, &v);
	role_change_print_loss(r->c, &v, r->demote, r->verdict == SITE_HANDS_OVER);
	if (!r->demote)
		r->work = held_work_announce(r->c, &v, r->verdict);
	if (!r->demote)
		printf("If no member wins the leader race within ttl, this command fails over to "
		       "the member with the most WAL.\n");
	put_format(question, sizeof(question), "Are you sure you want to %s %s cluster?", r->verb,
		v.scope);
	if (!args_has(a, "force") && !prompt_confirm(question))
		fail("Aborted cluster %s", r->noun);
	/* The prompt may stay open for hours, during which the other site can be promoted. */
	if (!args_has(a, "force")) {
		source_done(&v);
		source_read(r->c, scope, &v);
		read_other_site(r, &v);
		refuse_needless(r, &v);
		check_other_site(r, &v);
	}
	/* After an interrupted run of this command, the leader may have its new timeline already.
	 */
	if (v.leader[0] == '\0' ||
		json_object_size(json_object_get(v.config, "standby_cluster")) > 0)
		r->members_before = json_incref(json_object_get(v.doc, "members"));
	hold_work(r, &v);
	send_patch(r, &v, standby);
	/* A stop or a promotion is awaited without a bound, as in Patroni. */
	int64_t at_us = clock_monotonic_us();
	for (bool done = false; !done;) {
		source_done(&v);
		source_read(r->c, scope, &v);
		done = progress(r, &v, old_leader);
		int64_t leaderless_ms = leaderless_for_ms(r, &v);
		if (!done && !r->demote) {
			fail_if_superseded(r, &v, leaderless_ms);
			find_leader(r, &v, leaderless_ms);
		}
		if (!done)
			watch_sleep(1, &at_us);
	}
	if (r->work.any)
		held_work_after_promotion(r->c, &v, r->work);
	members_print(&v, TABLE_PRETTY, false, false);
	source_done(&v);
	json_decref(r->other_site);
	json_decref(r->members_before);
}

void cmd_demote_cluster(struct ctl *c, const struct args *a)
{
	const char *host = args_value(a, "host"), *port = args_value(a, "port");
	const char *restore = args_value(a, "restore-command");
	const char *slot = args_value(a, "primary-slot-name");
	int64_t n = 0;
	if (port != NULL && (!str_to_i64(port, &n) || n < 0 || n > 65535))
		fail_usage("Invalid value for '--port': '%s' is not a port number.", port);
	bool has_source = host != NULL || port != NULL || restore != NULL;
	json_t *standby = has_source		   ? json_object()
			  : source_is_available(c) ? other_site_section(c, source_scope_of(c, a))
						   : NULL;
	if (standby == NULL)
		fail("At least --host, --port or --restore-command should be specified");
	if (host != NULL)
		(void)json_object_set_new(standby, "host", json_string(host));
	if (port != NULL)
		(void)json_object_set_new(standby, "port", json_integer(n));
	if (slot != NULL)
		(void)json_object_set_new(standby, "primary_slot_name", json_string(slot));
	if (restore != NULL)
		(void)json_object_set_new(standby, "restore_command", json_string(restore));
	change_role(&(struct role_change){ .c = c,
			    .verb = "demote",
			    .noun = "demotion",
			    .past = "demoted",
			    .target = "standby_leader",
			    .demote = true,
			    .options = { .to_other_site = !has_source,
				    .discard_commits = args_has(a, "discard-commits") } },
		a, standby);
	json_decref(standby);
}

void cmd_promote_cluster(struct ctl *c, const struct args *a)
{
	json_t *none = json_null();
	change_role(&(struct role_change){ .c = c,
			    .verb = "promote",
			    .noun = "promotion",
			    .past = "promoted",
			    .target = "primary" },
		a, none);
}
