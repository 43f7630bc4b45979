/* The assessment of a status document: whether the cluster accepts writes, whether it would survive
 * the loss of its leader, and how much it could lose. See status.h. */
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/catalogue.h"
#include "common/status/status.h"
#include "common/status/votes.h"

/* A request for the status renews the checks, unless they are suspended. */
#define CHECK_OUTDATED_MS 120000

#define EMBEDDED_NODES_MIN 3 /* fewer lose their quorum with any one node */

static bool is_true(const json_t *object, const char *path)
{
	return json_is_true(json_path(object, path));
}

static bool is_live(const json_t *member)
{
	return str_eq(json_path_str(member, "source"), "agent");
}

static enum entry_level level_of(const json_t *condition)
{
	return entry_level_of_word(json_path_str(condition, "level"));
}

/* ---- conditions ---- */

/* Every member reports a condition of the whole cluster; the one that saw it first counts. */
static void add_condition(json_t *list, json_t *condition)
{
	bool of_cluster = json_is_null(json_object_get(condition, "member"));
	for (size_t i = 0; of_cluster && i < json_array_size(list); i++) {
		const json_t *other = json_array_get(list, i);
		if (!str_eq(json_path_str(other, "name"), json_path_str(condition, "name")) ||
			!str_eq(json_path_str(other, "fields.slot"),
				json_path_str(condition, "fields.slot")))
			continue;
		if (status_time_us(json_object_get(condition, "since")) <
			status_time_us(json_object_get(other, "since")))
			json_array_set(list, i, condition);
		return;
	}
	json_array_append(list, condition);
}

static json_t *all_conditions(const json_t *members)
{
	json_t *list = json_array();
	for (int level = LEVEL_CRITICAL; level >= LEVEL_INFO; level--) {
		for (size_t i = 0; i < json_array_size(members); i++) {
			const json_t *own =
				json_object_get(json_array_get(members, i), "conditions");
			for (size_t k = 0; k < json_array_size(own); k++) {
				if ((int)level_of(json_array_get(own, k)) == level)
					add_condition(list, json_array_get(own, k));
			}
		}
	}
	return list;
}

static const json_t *condition_with(const json_t *member, unsigned flags, enum entry_id wanted)
{
	const json_t *list = json_object_get(member, "conditions");
	for (size_t i = 0; i < json_array_size(list); i++) {
		enum entry_id id = entry_named(json_path_str(json_array_get(list, i), "name"));
		if (id != ENTRY_NONE && (id == wanted || (entry_of(id)->flags & flags) != 0))
			return json_array_get(list, i);
	}
	return NULL;
}

const json_t *status_start_obstacle(const json_t *member)
{
	return condition_with(member, BLOCKS_START, ENTRY_NONE);
}

/* Why a standby could not serve what the leader serves. Software that the leader lacks too makes a
 * standby no worse than the leader. */
static const json_t *lack_of_standby(const json_t *member, const json_t *leader)
{
	const json_t *failed = condition_with(member, 0, CONDITION_STANDBY_CANNOT_WRITE);
	if (failed == NULL)
		failed = condition_with(member, 0, CONDITION_STANDBY_SESSIONS_FAIL);
	if (failed != NULL)
		return failed;
	const json_t *own = condition_with(member, 0, CONDITION_DATABASE_LACKS_SOFTWARE);
	const json_t *shared = condition_with(leader, 0, CONDITION_DATABASE_LACKS_SOFTWARE);
	return json_equal(json_object_get(own, "message"), json_object_get(shared, "message"))
		       ? NULL
		       : own;
}

/* A member knows better than its key why it is not promoted: there its agent shows several causes
 * as the tag nofailover, and the wait for the last leader not at all. */
static void correct_obstacles(const json_t *members, const json_t *leader)
{
	static const enum entry_id obstacles[] = { CONDITION_CLUSTER_STOPPED,
		CONDITION_MEMBER_STOPPED, CONDITION_DIVERGED, CONDITION_WATCHDOG_UNUSABLE,
		CONDITION_INELIGIBLE_NOFAILOVER, CONDITION_INELIGIBLE_NOT_SYNCHRONOUS,
		CONDITION_INELIGIBLE_LAG, CONDITION_INELIGIBLE_TIMELINE,
		CONDITION_WAITS_FOR_LAST_LEADER, CONDITION_INELIGIBLE, CONDITION_DCS_UNREACHABLE,
		CONDITION_EMBEDDED_ETCD_UNAVAILABLE, CONDITION_MEMBER_UNREACHABLE };
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *m = json_array_get(members, i);
		const json_t *own = NULL;
		for (unsigned k = 0; own == NULL && k < ARRAY_LEN(obstacles); k++)
			own = condition_with(m, 0, obstacles[k]);
		if (own == NULL && json_is_null(json_object_get(m, "failover_obstacle")))
			own = lack_of_standby(m, leader);
		if (own != NULL && m != leader && !is_true(m, "holds_leader_key"))
			json_object_set(m, "failover_obstacle", (json_t *)own);
	}
}

/* ---- the three questions ---- */

/* Takes ok: true, false, or null for not known. */
static json_t *answer(json_t *ok, const struct buf *text)
{
	return json_pack("{s:o,s:s}", "ok", ok, "text", buf_str(text));
}

static void add_name(struct buf *text, const json_t *member)
{
	const char *name = json_path_str(member, "name");
	buf_add_shown(text, name != NULL ? name : "?");
}

/* The last snapshot may be old, so without the DCS only a member's own report makes it leader. */
static void correct_leader(json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *m = json_array_get(members, i);
		bool named = str_eq(json_path_str(m, "name"), json_path_str(status, "leader"));
		if (is_live(m) && is_true(m, "accepts_writes")) {
			json_object_set(status, "leader", json_object_get(m, "name"));
			json_object_set_new(m, "role", json_string("leader"));
		} else if (is_live(m) && named && !is_true(m, "holds_leader_key")) {
			json_object_set_new(status, "leader", json_null());
			json_object_set_new(m, "role", json_string("replica"));
		}
	}
}

/* The read port of a pooler takes no writes anyway. */
static const json_t *limit_of_writes(const json_t *conditions)
{
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *c = json_array_get(conditions, i);
		enum entry_id id = entry_named(json_path_str(c, "name"));
		if (id != ENTRY_NONE && (entry_of(id)->flags & LIMITS_WRITES) != 0 &&
			!str_eq(json_path_str(c, "fields.pool"), "read"))
			return c;
	}
	return NULL;
}

/* Why a member's own report has no recent result of a check, for example because the agent's
 * password is wrong. NULL also for a member that runs no checks. */
static const char *failure_to_check(const json_t *member)
{
	static const char *const checks[] = { "service_checks.session", "service_checks.volumes",
		"service_checks.statistics" };
	for (unsigned i = 0; i < ARRAY_LEN(checks); i++) {
		const json_t *check = json_path(member, checks[i]);
		const char *reason = json_path_str(check, "reason");
		if (str_eq(json_path_str(check, "result"), "unknown"))
			return reason != NULL ? reason : "the first check has not finished";
		if (json_path_int(check, "age_ms") > CHECK_OUTDATED_MS)
			return "the last check is too old";
	}
	return NULL;
}

/* A PgBouncer that has not been started yet has no condition of its own. */
static const json_t *member_with_closed_pooler(const json_t *members)
{
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		if (str_eq(json_path_str(m, "pooler.write.state"), "down"))
			return m;
	}
	return NULL;
}

/* The leader is a running primary, and nothing stops all writes. */
static json_t *assess_primary(const json_t *members, const json_t *leader, const json_t *conditions)
{
	AUTO(buf) text = BUF_INIT(2 * ENTRY_TEXT_BYTES);
	const json_t *limit = limit_of_writes(conditions);
	const char *unchecked = failure_to_check(leader);
	bool commits_wait = json_path_int(leader, "missing_standbys") > 0;
	const json_t *closed = member_with_closed_pooler(members);
	bool unknown = unchecked != NULL || commits_wait || closed != NULL;
	if (limit == NULL)
		limit = condition_with(leader, 0, CONDITION_DATABASE_LACKS_SOFTWARE);
	buf_adds(&text, limit != NULL ? "not for all clients: the primary is "
			: unknown     ? "unknown: the primary is "
				      : "yes, on ");
	add_name(&text, leader);
	if (limit != NULL) {
		buf_adds(&text, "; see the condition ");
		buf_adds(&text, json_path_str(limit, "name"));
	} else if (unchecked != NULL) {
		buf_adds(&text, ", and its agent could not check it: ");
		buf_add_shown(&text, unchecked);
	} else if (commits_wait) {
		buf_adds(&text, ", and commits wait: too few synchronous standbys are streaming");
	} else if (closed != NULL) {
		buf_adds(&text, ", and the pooler's write port is not open on ");
		add_name(&text, closed);
	}
	return answer(limit == NULL && !unknown ? json_true() : json_null(), &text);
}

/* Without the DCS, or if it has lost /config, only the members' conditions tell of the stop. */
static bool is_stopped(const json_t *status, const json_t *leader)
{
	const json_t *members = json_object_get(status, "members");
	for (size_t i = 0; leader == NULL && i < json_array_size(members); i++) {
		if (condition_with(json_array_get(members, i), 0, CONDITION_CLUSTER_STOPPED) !=
			NULL)
			return true;
	}
	return is_true(status, "settings.stopped");
}

static json_t *assess_stopped(const json_t *leader)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	if (!is_true(leader, "accepts_writes")) {
		buf_adds(&text, "no: the cluster was stopped by pgregentctl stop; pgregentctl "
				"start starts it");
		return answer(json_false(), &text);
	}
	buf_adds(&text, "unknown: pgregentctl stop was run for the cluster, but the primary has "
			"not stopped yet: ");
	add_name(&text, leader);
	return answer(json_null(), &text);
}

/* *out_serves: at least some clients can write. */
static json_t *assess_writes(
	const json_t *status, const json_t *leader, const json_t *conditions, bool *out_serves)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const json_t *blocked = condition_with(leader, BLOCKS_WRITES, ENTRY_NONE);
	bool dcs = is_true(status, "dcs.reachable");
	if (is_stopped(status, leader))
		return assess_stopped(leader);
	if (leader == NULL) {
		buf_adds(&text, dcs ? "no: the cluster has no leader"
				    : "no: the DCS does not respond, and no member that was asked "
				      "is a primary");
		return answer(json_false(), &text);
	}
	if (!dcs && !is_live(leader)) {
		buf_adds(&text, "unknown: the DCS does not respond; the last known leader was ");
		add_name(&text, leader);
		return answer(json_null(), &text);
	}
	bool writes = is_true(leader, "accepts_writes") && blocked == NULL;
	if (is_true(status, "settings.standby_cluster") && !writes) {
		buf_adds(&text, "no: this is a standby cluster, led by ");
		add_name(&text, leader);
		return answer(json_false(), &text);
	}
	/* The member key of a host that has lost power says "running" until it expires. */
	if (writes && is_true(leader, "unreachable")) {
		buf_adds(&text, "unknown: the leader does not respond: ");
		add_name(&text, leader);
		return answer(json_null(), &text);
	}
	*out_serves = writes;
	if (writes)
		return assess_primary(json_object_get(status, "members"), leader, conditions);
	const char *why = json_path_str(
		blocked != NULL ? blocked : leader, blocked != NULL ? "message" : "state");
	buf_adds(&text, "no: ");
	add_name(&text, leader);
	buf_adds(&text, blocked != NULL ? ": "
			: str_eq(why, "running")
				? " does not respond as a primary, although its state is "
				: " is not a running primary; its state is ");
	buf_add_shown(&text, why != NULL ? why : "unknown");
	return answer(json_false(), &text);
}

static bool is_synchronous(const json_t *member)
{
	const char *role = json_path_str(member, "role");
	return str_eq(role, "sync_standby") || str_eq(role, "quorum_standby");
}

static bool is_candidate(const json_t *member, const json_t *leader)
{
	return member != leader && json_is_null(json_object_get(member, "failover_obstacle")) &&
	       json_path_int(member, "failover_priority") > 0;
}

/* The leader race is won by the highest LSN, and among equals by the highest priority. */
static bool wins_against(const json_t *a, const json_t *b)
{
	if (json_path_int(a, "lag_bytes") != json_path_int(b, "lag_bytes"))
		return json_path_int(a, "lag_bytes") < json_path_int(b, "lag_bytes");
	return json_path_int(a, "failover_priority") > json_path_int(b, "failover_priority");
}

static const json_t *best_candidate(const json_t *members, const json_t *leader)
{
	const json_t *best = NULL;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		if (is_candidate(m, leader) && (best == NULL || wins_against(m, best)))
			best = m;
	}
	return best;
}

static bool quorum_responds(const json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	int64_t voters = 0;
	if (json_path_int(status, "settings.quorum") == 0 ||
		str_eq(json_path_str(status, "settings.synchronous_mode"), "off"))
		return true;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		voters += is_synchronous(m) && !is_true(m, "unreachable") &&
			  json_is_string(json_object_get(m, "lsn"));
	}
	return voters > json_path_int(status, "settings.quorum");
}

/* NULL: nothing but the candidates decides. */
static const char *cluster_obstacle(const json_t *status, const json_t *leader)
{
	int64_t nodes = json_path_int(status, "dcs.embedded_nodes");
	if (!is_true(status, "dcs.reachable"))
		return "no: a failover needs the DCS";
	if (is_stopped(status, leader))
		return "no: the cluster is stopped";
	if (is_true(status, "settings.pause"))
		return "no: the cluster is in maintenance mode";
	if (leader != NULL && json_array_size(json_object_get(status, "members")) == 1)
		return "no: the cluster has no replica";
	if (leader != NULL && nodes > 0 && nodes < EMBEDDED_NODES_MIN)
		return "no: the embedded etcd has fewer than three nodes, and would lose its "
		       "quorum";
	if (leader != NULL && !votes_outlast_leader(status))
		return "no: a node is down or its agent does not respond, and without that node "
		       "the "
		       "embedded etcd would lose its majority with the leader's node";
	if (!quorum_responds(status))
		return "no: too few quorum standbys run to tell which of them has every commit";
	return NULL;
}

/* Replicas that are equally good race for the leader key, so all of them are named. */
static void add_equals(
	struct buf *text, const json_t *members, const json_t *leader, const json_t *best)
{
	unsigned equals = 0;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		if (m == best || !is_candidate(m, leader) || wins_against(best, m) || ++equals > 2)
			continue;
		buf_adds(text, " or ");
		add_name(text, m);
	}
	if (equals > 2)
		buf_addf(text, " or one of %u more", equals - 2);
}

/* A standby that could not serve still wins the leader race if it has the most WAL. */
static const json_t *unfit_rival(const json_t *members, const json_t *leader)
{
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		if (m != leader && json_path_int(m, "failover_priority") > 0 &&
			json_equal(json_object_get(m, "failover_obstacle"),
				lack_of_standby(m, leader)))
			return m;
	}
	return NULL;
}

static json_t *assess_failover(const json_t *status, const json_t *leader, const json_t *best)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const char *obstacle = cluster_obstacle(status, leader);
	const char *unchecked = leader != NULL ? failure_to_check(best) : NULL;
	const json_t *rival = unfit_rival(json_object_get(status, "members"), leader);
	bool happens = obstacle == NULL && best != NULL;
	bool possible = happens && unchecked == NULL && rival == NULL;
	if (happens && rival != NULL) {
		buf_adds(&text, "unknown: the leader race could be won by ");
		add_name(&text, rival);
		buf_adds(&text, "; see the condition ");
		buf_adds(&text, json_path_str(rival, "failover_obstacle.name"));
	} else if (happens && unchecked != NULL) {
		buf_adds(&text, "unknown: the candidate is ");
		add_name(&text, best);
		buf_adds(&text, ", and its agent could not check it: ");
		buf_add_shown(&text, unchecked);
	} else if (possible) {
		buf_adds(&text, leader != NULL ? "yes, " : "");
		add_name(&text, best);
		add_equals(&text, json_object_get(status, "members"), leader, best);
		buf_adds(&text, leader != NULL ? " would take over" : " looks eligible");
		if (condition_with(best, 0, CONDITION_REPLAY_BLOCKED) != NULL)
			buf_adds(&text, ", after ending the queries that block its replay");
	} else {
		buf_adds(&text, obstacle != NULL ? obstacle : "no: no replica can be promoted");
	}
	json_t *out = answer(happens && !possible ? json_null() : json_boolean(possible), &text);
	json_object_set(out, "candidate", possible ? json_object_get(best, "name") : json_null());
	return out;
}

static json_t *assess_data_loss(const json_t *status, const json_t *leader, const json_t *best)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const json_t *members = json_object_get(status, "members");
	bool synchronous = false;
	for (size_t i = 0; i < json_array_size(members); i++)
		synchronous |= is_synchronous(json_array_get(members, i));
	synchronous &= condition_with(leader, 0, CONDITION_COMMITS_NOT_SYNCHRONOUS) == NULL;
	const json_t *weaker = condition_with(leader, 0, CONDITION_SOME_COMMITS_NOT_SYNCHRONOUS);
	const json_t *unconfirmed = condition_with(leader, 0, CONDITION_WAL_UNCONFIRMED);
	if (best == NULL) {
		buf_adds(&text, "unknown: there is no candidate to compare with");
	} else if (synchronous && (unconfirmed != NULL || weaker != NULL)) {
		buf_adds(&text, unconfirmed != NULL ? "commits whose wait was cancelled: "
						    : "some commits: ");
		buf_adds(&text,
			json_path_str(unconfirmed != NULL ? unconfirmed : weaker, "message"));
		synchronous = false;
	} else if (synchronous) {
		buf_adds(&text, "no acknowledged commit: replication is synchronous");
	} else {
		text_of_bytes(json_path_int(best, "lag_bytes"), &text);
		buf_adds(&text, " of WAL now; replication is asynchronous, so up to ");
		text_of_bytes(json_path_int(status, "settings.maximum_lag_on_failover"), &text);
		buf_adds(&text, " plus the last ");
		text_of_duration(json_path_int(status, "settings.ttl_ms"), &text);
	}
	if (best != NULL && condition_with(leader, 0, CONDITION_UNLOGGED_TABLES) != NULL)
		buf_adds(&text, "; but all rows of unlogged tables");
	return json_pack("{s:o,s:b,s:s}", "bytes",
		best == NULL ? json_null()
			     : json_integer(synchronous ? 0 : json_path_int(best, "lag_bytes")),
		"synchronous", synchronous, "text", buf_str(&text));
}

void status_assess(json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	if (!is_true(status, "dcs.reachable"))
		correct_leader(status);
	const json_t *leader = status_member(status, json_path_str(status, "leader"));
	correct_obstacles(members, leader);
	const json_t *best = best_candidate(members, leader);
	json_t *conditions = all_conditions(members);
	bool serves = false;
	json_t *writes = assess_writes(status, leader, conditions, &serves);
	votes_collect(status, leader);
	json_t *failover = assess_failover(status, leader, best);
	bool in_doubt = serves && !is_true(writes, "ok");
	serves |= leader != NULL && is_true(status, "settings.standby_cluster");
	enum entry_level level = json_array_size(conditions) > 0
					 ? level_of(json_array_get(conditions, 0))
					 : LEVEL_INFO;
	if (!serves)
		level = LEVEL_CRITICAL;
	else if (level == LEVEL_INFO && (in_doubt || !is_true(failover, "ok")))
		level = LEVEL_WARNING;
	json_object_set_new(status, "conditions", conditions);
	json_object_set_new(status, "health",
		json_pack("{s:s,s:o,s:o,s:o}", "level",
			level == LEVEL_INFO ? "ok" : entry_level_word(level), "writes", writes,
			"failover", failover, "data_loss", assess_data_loss(status, leader, best)));
}
