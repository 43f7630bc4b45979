/* Whether the cluster of a status document would survive the loss of its leader, how much it could
 * lose, and how many nodes may be lost. See assessment.h. */
#include "common/status/assessment.h"
#include "common/status/votes.h"

#define EMBEDDED_NODES_MIN 3 /* fewer lose their quorum with any one node */
#define NAMES_SHOWN	   4

/* ---- the candidates ---- */

static bool is_synchronous(const json_t *member)
{
	const char *role = json_path_str(member, "role");
	return str_eq(role, "sync_standby") || str_eq(role, "quorum_standby");
}

static bool is_candidate(const struct assessment *a, const json_t *member)
{
	return member != a->leader && json_is_null(json_object_get(member, "failover_obstacle"));
}

/* An impaired member waits for a sound one that needs none of its WAL (X310). */
static bool yields_to(const json_t *a, const json_t *b)
{
	return assessment_is_impaired(a) && !assessment_is_impaired(b) &&
	       (json_path_int(a, "lag_bytes") >= json_path_int(b, "lag_bytes") ||
		       (is_synchronous(b) && !is_synchronous(a)));
}

/* The leader race is won by the highest LSN, and among equals by the highest priority. */
static bool wins_against(const json_t *a, const json_t *b)
{
	if (yields_to(a, b) || yields_to(b, a))
		return yields_to(b, a);
	if (json_path_int(a, "lag_bytes") != json_path_int(b, "lag_bytes"))
		return json_path_int(a, "lag_bytes") < json_path_int(b, "lag_bytes");
	return json_path_int(a, "failover_priority") > json_path_int(b, "failover_priority");
}

static const json_t *best_candidate(const struct assessment *a)
{
	const json_t *best = NULL;
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		if (is_candidate(a, m) && (best == NULL || wins_against(m, best)))
			best = m;
	}
	return best;
}

/* A standby that could not serve still wins the leader race if it has the most WAL, unless it
 * leaves that to a synchronous one. One that gets no WAL matters only if it has WAL that the leader
 * lacks, or if there is no better one. */
static const json_t *unfit_rival(const struct assessment *a, const json_t *best)
{
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		const json_t *obstacle = json_object_get(m, "failover_obstacle");
		if (best != NULL && condition_has_flag(obstacle, CANNOT_SERVE) &&
			!(yields_to(m, best) && is_synchronous(best) && !is_synchronous(m)))
			return m;
		if (condition_has_flag(obstacle, GETS_NO_WAL) &&
			(best == NULL || json_is_null(json_object_get(m, "lag_bytes"))))
			return m;
	}
	return NULL;
}

/* The other members yield to its LSN, and it may be the only one with a commit (X255). */
static const json_t *written_by_hand(const struct assessment *a)
{
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		if (condition_with(m, 0, CONDITION_WAL_WRITTEN_BY_HAND) != NULL &&
			(a->leader == NULL || is_synchronous(m)))
			return m;
	}
	return NULL;
}

static void add_written_by_hand(const json_t *member, struct buf *text)
{
	buf_adds(text, "unknown: ");
	assessment_add_name(text, member);
	buf_adds(text, " has run outside of recovery; see the condition wal_written_by_hand");
}

/* The first member whose forecast has this value of "ok", and no condition that explains it. */
static const json_t *member_that_forecasts(const struct assessment *a, const json_t *ok)
{
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		const json_t *obstacle = json_object_get(m, "failover_obstacle");
		if (m != a->leader && json_path(m, "forecast.ok") == ok &&
			entry_named(json_path_str(obstacle, "name")) == CONDITION_INELIGIBLE)
			return m;
	}
	return NULL;
}

/* Nobody knows beforehand which standby will have the most WAL. If this one has, nobody leads. */
static const json_t *member_that_holds_back(const struct assessment *a)
{
	for (size_t i = 0; a->leader != NULL && i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		if (m != a->leader && is_true(m, "forecast.holds_back") &&
			!is_true(m, "unreachable"))
			return m;
	}
	return NULL;
}

/* How many of the standbys in /sync respond to us, beyond those that a leader race needs. Negative:
 * too few respond. INT64_MAX: the race needs no votes. A candidate's forecast can only have fewer,
 * unless it is older than the loss of a voter. */
static int64_t spare_voters(const struct assessment *a)
{
	int64_t voters = 0, quorum = json_path_int(a->status, "settings.quorum");
	const char *mode = json_path_str(a->status, "settings.synchronous_mode");
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		voters += is_synchronous(m) && !is_true(m, "unreachable") &&
			  json_is_string(json_object_get(m, "lsn"));
	}
	bool votes =
		quorum > 0 ? !str_eq(mode, "off") : str_eq(mode, "quorum") && a->leader != NULL;
	return votes ? voters - quorum - 1 : INT64_MAX;
}

/* ---- Failover ---- */

/* NULL: nothing but the conditions and the candidates decides. */
static const char *cluster_obstacle(const struct assessment *a)
{
	const json_t *status = a->status, *leader = a->leader;
	int64_t nodes = json_path_int(status, "dcs.embedded_nodes");
	if (!is_true(status, "dcs.reachable"))
		return "no: a failover needs the DCS";
	if (a->stopped)
		return "no: the cluster is stopped";
	if (is_true(status, "settings.pause"))
		return "no: the cluster is in maintenance mode";
	if (condition_with(leader, 0, CONDITION_DCS_REFUSES) != NULL)
		return "no: the DCS refuses requests, and a failover has to write to it";
	if (leader != NULL && json_array_size(a->members) == 1)
		return "no: the cluster has no replica";
	if (leader != NULL && nodes > 0 && nodes < EMBEDDED_NODES_MIN)
		return "no: the embedded etcd has fewer than three nodes, and would lose its quorum";
	if (leader != NULL && !votes_outlast_leader(status))
		return "no: a node is down or its agent does not respond, and without that node the embedded etcd would lose its majority with the leader's node";
	if (spare_voters(a) < 0)
		return "no: too few quorum standbys run to tell which of them has every commit";
	return NULL;
}

static const json_t *barring_condition(const struct assessment *a)
{
	for (size_t i = 0; i < json_array_size(a->conditions); i++) {
		const json_t *c = json_array_get(a->conditions, i);
		if (condition_has_flag(c, BARS_FAILOVER) && condition_has_flag(c, CLUSTER_WIDE))
			return c;
	}
	return condition_with(a->leader, BARS_FAILOVER, ENTRY_NONE);
}

/* Replicas that are equally good race for the leader key, so all of them are named. */
static void add_winners(const struct assessment *a, const json_t *best, struct buf *text)
{
	const json_t *shown[NAMES_SHOWN] = { best };
	unsigned count = 1;
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		if (m == best || !is_candidate(a, m) || wins_against(best, m))
			continue;
		if (count < NAMES_SHOWN)
			shown[count] = m;
		count++;
	}
	unsigned named = count > NAMES_SHOWN ? NAMES_SHOWN - 1 : count;
	for (unsigned i = 0; i < named; i++) {
		buf_adds(text, i == 0 ? "" : i + 1 == count ? " or " : ", ");
		assessment_add_name(text, shown[i]);
	}
	if (count > named)
		buf_addf(text, " or one of %u others", count - named);
}

static json_t *describe_no_candidate(const struct assessment *a, struct buf *text)
{
	const json_t *pending = member_that_forecasts(a, json_null());
	const json_t *refuses = member_that_forecasts(a, json_false());
	if (pending != NULL && barring_condition(a) == NULL) {
		buf_adds(text, "unknown: ");
		assessment_add_name(text, pending);
		buf_adds(text, " has not yet checked whether it could take over");
		return json_null();
	}
	buf_adds(text, "no: no replica can be promoted");
	if (refuses != NULL && a->leader != NULL) {
		buf_adds(text, "; ");
		assessment_add_name(text, refuses);
		buf_adds(text, ": ");
		buf_add_shown(text, json_path_or_empty(refuses, "failover_obstacle.fields.reason"));
	}
	return json_false();
}

/* Returns true, false, or null for not known. */
static json_t *describe_failover(const struct assessment *a, const json_t *best, struct buf *text)
{
	const char *obstacle = cluster_obstacle(a);
	const char *unchecked = a->leader != NULL ? failure_to_check(best) : NULL;
	const json_t *rival = unfit_rival(a, best), *barring = barring_condition(a);
	if (obstacle != NULL) {
		buf_adds(text, obstacle);
		return json_false();
	}
	if (best == NULL && rival == NULL)
		return describe_no_candidate(a, text);
	if (barring != NULL) {
		buf_addf(text, "no: see the condition %s", json_path_or_empty(barring, "name"));
		return json_false();
	}
	if (written_by_hand(a) != NULL) {
		add_written_by_hand(written_by_hand(a), text);
		return json_null();
	}
	if (rival != NULL) {
		buf_adds(text, "unknown: the leader race could be won by ");
		assessment_add_name(text, rival);
		buf_addf(text, "; see the condition %s",
			json_path_or_empty(rival, "failover_obstacle.name"));
		return json_null();
	}
	if (member_that_holds_back(a) != NULL) {
		buf_adds(text, "unknown: the others would yield to ");
		assessment_add_name(text, member_that_holds_back(a));
		buf_adds(text, " if it has more WAL, and it cannot be promoted");
		return json_null();
	}
	if (unchecked != NULL) {
		buf_adds(text, "unknown: the candidate is ");
		assessment_add_name(text, best);
		buf_adds(text, ", and its agent could not check it: ");
		buf_add_shown(text, unchecked);
		return json_null();
	}
	buf_adds(text, a->leader != NULL ? "yes, " : "");
	add_winners(a, best, text);
	buf_adds(text, a->leader != NULL ? " would take over" : " looks eligible");
	if (condition_with(best, 0, CONDITION_REPLAY_BLOCKED) != NULL)
		buf_adds(text, ", after ending the queries that block its replay");
	return json_true();
}

/* ---- what may be lost ---- */

/* The first enabled subscription of the leader whose synchronous_commit is in that list, which may
 * be NULL for any. */
static const json_t *subscription_with(const struct assessment *a, const char *levels)
{
	size_t index;
	const json_t *s;
	json_array_foreach(json_object_get(a->leader, "subscriptions"), index, s)
	{
		if (is_true(s, "enabled") &&
			(levels == NULL || str_in_list(json_path_or_empty(s, "synchronous_commit"),
						   levels, ',')))
			return s;
	}
	return NULL;
}

/* A synchronous standby may confirm WAL that is not on its disk yet. */
static void add_unflushed_commits(const struct assessment *a, struct buf *text)
{
	if (str_eq(json_path_str(a->leader, "synchronous_commit"), "remote_write")) {
		buf_adds(text,
			"; but the last ones if the standby loses power too, because synchronous_commit is remote_write");
		return;
	}
	if (json_is_object(json_object_get(a->leader, "remote_write_for"))) {
		entry_render(
			"; but the last ones{?role} of role {role}{.}{?database} in database {database}{.} if the standby loses power too, because their synchronous_commit is remote_write",
			json_object_get(a->leader, "remote_write_for"), "", "", text);
		return;
	}
	if (subscription_with(a, "remote_write") != NULL) {
		buf_adds(text, "; but the last rows of subscription ");
		buf_add_shown(
			text, json_path_or_empty(subscription_with(a, "remote_write"), "name"));
		buf_adds(text,
			" if the standby loses power too, because its synchronous_commit is remote_write");
		return;
	}
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		const json_t *unsafe = condition_with(m, 0, CONDITION_NOT_CRASH_SAFE);
		if (unsafe != NULL && is_synchronous(m)) {
			buf_addf(text, "; but some if %s loses power too, because its %s is off",
				json_path_str(m, "name"), json_path_str(unsafe, "fields.setting"));
			return;
		}
	}
}

/* The condition may be ignored, and a member key has no list of subscriptions. So either counts. */
static bool add_subscribed_rows(const struct assessment *a, struct buf *text)
{
	const json_t *s = subscription_with(a, "off,local");
	const json_t *fields = json_object_get(
		condition_with(a->leader, 0, CONDITION_SUBSCRIPTION_NOT_SYNCHRONOUS), "fields");
	json_auto_t *own = json_pack("{s:O*,s:O*}", "subscription", json_object_get(s, "name"),
		"database", json_object_get(s, "database"));
	if (s == NULL && fields == NULL)
		return false;
	buf_adds(text, text->len > 0 ? "; also " : "");
	entry_render(
		"rows of subscription {subscription}, for good, until you run ALTER SUBSCRIPTION {subscription|sql} SET (synchronous_commit = on) in database {database|sql}",
		s != NULL ? own : fields, "", "", text);
	return true;
}

static json_t *assess_data_loss(const struct assessment *a, const json_t *best)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const json_t *status = a->status, *members = a->members, *leader = a->leader;
	bool synchronous = false;
	for (size_t i = 0; i < json_array_size(members); i++)
		synchronous |= is_synchronous(json_array_get(members, i));
	synchronous &= condition_with(leader, 0, CONDITION_COMMITS_NOT_SYNCHRONOUS) == NULL;
	const json_t *weaker = condition_with(leader, 0, CONDITION_SOME_COMMITS_NOT_SYNCHRONOUS);
	const json_t *unconfirmed = condition_with(leader, 0, CONDITION_WAL_UNCONFIRMED);
	if (unconfirmed == NULL)
		unconfirmed = condition_with(leader, 0, CONDITION_COMMITS_NOT_PROTECTED);
	if (written_by_hand(a) != NULL) {
		add_written_by_hand(written_by_hand(a), &text);
		synchronous = false;
		best = NULL;
	} else if (best == NULL) {
		buf_adds(&text, "unknown: there is no candidate to compare with");
	} else if (synchronous && (unconfirmed != NULL || weaker != NULL)) {
		buf_adds(&text, unconfirmed != NULL ? "commits whose wait was cancelled: "
						    : "some commits: ");
		buf_adds(&text,
			json_path_str(unconfirmed != NULL ? unconfirmed : weaker, "message"));
		add_subscribed_rows(a, &text);
		synchronous = false;
	} else if (synchronous && add_subscribed_rows(a, &text)) {
		synchronous = false;
	} else if (synchronous) {
		buf_adds(&text, "no acknowledged commit: replication is synchronous");
		add_unflushed_commits(a, &text);
	} else {
		text_of_bytes(json_path_int(best, "lag_bytes"), &text);
		buf_adds(&text, " of WAL now; replication is asynchronous, so up to ");
		text_of_bytes(json_path_int(status, "settings.maximum_lag_on_failover"), &text);
		buf_adds(&text, " plus the last ");
		text_of_duration(json_path_int(status, "settings.ttl_ms"), &text);
		if (subscription_with(a, NULL) != NULL)
			buf_adds(&text, "; a subscription does not get such rows again");
	}
	if (best != NULL && condition_with(leader, 0, CONDITION_UNLOGGED_TABLES) != NULL)
		buf_adds(&text, "; but all rows of unlogged tables");
	return json_pack("{s:o,s:b,s:s}", "bytes",
		best == NULL ? json_null()
			     : json_integer(synchronous ? 0 : json_path_int(best, "lag_bytes")),
		"synchronous", synchronous, "text", buf_str(&text));
}

/* The worst case is the loss of the leader together with the standbys that a failover needs. */
static int64_t margin_of_replication(const struct assessment *a)
{
	int64_t candidates = 0, standbys = 0, spare = spare_voters(a);
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		const json_t *own_spare = json_path(m, "forecast.spare_votes");
		candidates += is_candidate(a, m);
		if (is_candidate(a, m) && json_is_integer(own_spare) &&
			json_integer_value(own_spare) < spare)
			spare = json_integer_value(own_spare);
		standbys += m != a->leader && !is_true(m, "unreachable") &&
			    json_is_string(json_object_get(m, "lsn")) &&
			    !json_truthy(json_path(m, "tags.nosync"));
	}
	int64_t margin = spare < candidates ? spare + 1 : candidates;
	/* In strict mode the new leader needs a standby of its own. */
	if (is_true(a->status, "settings.synchronous_mode_strict") &&
		!str_eq(json_path_str(a->status, "settings.synchronous_mode"), "off") &&
		standbys <= margin)
		return standbys > 0 ? standbys - 1 : 0;
	return margin;
}

static size_t members_on_node_of(const json_t *m)
{
	return 1 + json_array_size(json_path(m, "shares_node_with"));
}

/* A member of the Kubernetes node that has the most of them. */
static const json_t *most_crowded(const struct assessment *a)
{
	const json_t *most = NULL;
	for (size_t i = 0; i < json_array_size(a->members); i++) {
		const json_t *m = json_array_get(a->members, i);
		if (members_on_node_of(m) > members_on_node_of(most))
			most = m;
	}
	return most;
}

static void add_shared_node(const json_t *m, struct buf *text)
{
	const json_t *others = json_path(m, "shares_node_with");
	buf_adds(text, "none: ");
	assessment_add_name(text, m);
	for (size_t i = 0; i < json_array_size(others); i++) {
		const char *name = json_string_value(json_array_get(others, i));
		buf_adds(text, i + 1 < json_array_size(others) ? ", " : " and ");
		buf_add_shown(text, name != NULL ? name : "?");
	}
	buf_adds(text, " are on the same Kubernetes node");
}

/* How many nodes, whichever they are, may be lost at once without a manual failover. */
static json_t *assess_margin(const struct assessment *a, const json_t *failover_ok)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	int64_t of_dcs = votes_margin(a->status), nodes = 0;
	if (json_is_null(failover_ok))
		return json_pack("{s:n,s:s}", "nodes", "text", "unknown, as the failover is");
	if (a->leader != NULL && json_is_true(failover_ok))
		nodes = margin_of_replication(a);
	/* Each node counts as one that takes the most members with it. */
	const json_t *crowded = nodes > 0 ? most_crowded(a) : NULL;
	nodes /= (int64_t)members_on_node_of(crowded);
	bool shared = crowded != NULL && nodes == 0;
	if (of_dcs >= 0 && of_dcs < nodes)
		nodes = of_dcs;
	if (shared)
		add_shared_node(crowded, &text);
	else if (nodes == 0)
		buf_adds(&text, "none: the loss of one node can stop writes");
	else if (nodes == 1)
		buf_adds(&text, "any one node");
	else
		buf_addf(&text, "any %lld nodes at once", (long long)nodes);
	if (nodes > 0 && of_dcs < 0)
		buf_adds(&text, ", as long as the DCS works");
	return json_pack("{s:I,s:s}", "nodes", (json_int_t)nodes, "text",
		a->leader != NULL ? buf_str(&text) : "none: the cluster has no leader");
}

void failover_assess(const struct assessment *a, json_t *health)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const json_t *best = best_candidate(a);
	json_t *ok = describe_failover(a, best, &text), *failover = assessment_answer(ok, &text);
	json_object_set(failover, "candidate",
		json_is_true(ok) ? json_object_get(best, "name") : json_null());
	json_object_set_new(health, "failover", failover);
	json_object_set_new(health, "data_loss", assess_data_loss(a, best));
	json_object_set_new(health, "may_fail", assess_margin(a, ok));
}
