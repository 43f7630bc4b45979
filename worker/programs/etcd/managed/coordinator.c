/* What the etcd leader does for a managed cluster: it makes etcd's members agree with the registry,
 * one change in a round, and switches quorum commit on. pgregent-store process. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/departure.h"
#include "worker/programs/etcd/managed/managed.h"

#define PLACES_MAX    (2 * REGISTRY_NODES_MAX)
#define PROBE_MS      2000
#define CONNECTED_MS  5000  /* etcd adds no member before all voters were connected for this long */
#define ABSENT_MS     15000 /* a learner that is silent for this long makes room for another */
#define TWO_VOTERS_MS 20000

static bool is_learner(const json_t *member)
{
	return json_is_true(json_object_get(member, "isLearner"));
}

void coordinator_probe(
	struct node *n, const char *const *places, unsigned count, enum vote_state *out)
{
	struct ask asks[PLACES_MAX] = { 0 };
	for (unsigned i = 0; i < count; i++)
		snprintf(asks[i].url, sizeof(asks[i].url), "https://%s/members", places[i]);
	ask_all(n, asks, count, PROBE_MS);
	for (unsigned i = 0; i < count; i++) {
		out[i] = json_is_array(asks[i].answer)			  ? STATE_RUNS
			 : json_path_str(asks[i].answer, "waits") != NULL ? STATE_WAITS
									  : STATE_SILENT;
		json_decref(asks[i].answer);
	}
}

bool coordinator_all_run(struct node *n, const json_t *registry)
{
	const char *places[REGISTRY_NODES_MAX] = { NULL }, *name;
	enum vote_state states[REGISTRY_NODES_MAX];
	unsigned count = 0;
	json_t *node;
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		if (count < REGISTRY_NODES_MAX && (places[count] = json_path_str(node, "raft")))
			count++;
	}
	coordinator_probe(n, places, count, states);
	for (unsigned i = 0; i < count; i++) {
		if (states[i] != STATE_RUNS)
			return false;
	}
	return true;
}

bool coordinator_is_settled(const json_t *registry, const json_t *members)
{
	size_t nodes = json_object_size(json_object_get(registry, "nodes")), voters = 0;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *member = json_array_get(members, i);
		if (registry_find(registry, "nodes", "raft", member_place(member)) == NULL)
			return false;
		voters += !is_learner(member);
	}
	return json_array_size(members) == nodes && voters == (nodes < 3 ? 1 : nodes);
}

/* ---- votes ---- */

/* The nodes of the registry, then the etcd members that it lacks. */
static unsigned list_places(const json_t *registry, const json_t *members, const char **out)
{
	unsigned count = 0;
	const char *name;
	json_t *node;
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		if (count < PLACES_MAX && (out[count] = json_path_str(node, "raft")) != NULL)
			count++;
	}
	for (size_t i = 0; i < json_array_size(members) && count < PLACES_MAX; i++) {
		out[count] = member_place(json_array_get(members, i));
		count += registry_find(registry, "nodes", "raft", out[count]) == NULL;
	}
	return count;
}

static bool has_settled(struct managed *m, unsigned i, const char *place, const struct vote_node *v)
{
	int64_t now_ms = clock_boot_ms();
	if (!str_eq(m->seen[i].place, place) || m->seen[i].role != v->role ||
		m->seen[i].state != v->state || m->seen[i].since_ms == 0) {
		snprintf(m->seen[i].place, sizeof(m->seen[i].place), "%s", place);
		m->seen[i].role = v->role;
		m->seen[i].state = v->state;
		m->seen[i].since_ms = now_ms;
		m->busy_ms = now_ms + ABSENT_MS;
	}
	return now_ms - m->seen[i].since_ms >= (v->state == STATE_RUNS ? CONNECTED_MS : ABSENT_MS);
}

/* A single vote is best on the primary's node, which then needs no other node. */
static int rank_of(struct node *n, const struct entry *registry, const char *name)
{
	char key[4 * LIMIT_NAME];
	if (json_path_int(registry_node(registry->doc, name), "postgres") == 0 ||
		!str_format(key, sizeof(key), "%sleader", n->prefix))
		return 0;
	json_auto_t *r = ask_etcd(n, registry->base, "/kv/range",
		json_pack("{s:o}", "key", b64_json(key)), REGISTRY_CALL_MS, NULL, 0);
	json_auto_t *own = b64_json(name);
	return 1 +
	       json_equal(
		       json_object_get(json_array_get(json_object_get(r, "kvs"), 0), "value"), own);
}

static void execute(struct node *n, const char *base, enum vote_action action, const char *place,
	const char *id)
{
	static const struct {
		const char *path, *field, *done;
	} steps[] = {
		[VOTE_ADD] = { "/cluster/member/add", NULL, "added an etcd learner" },
		[VOTE_PROMOTE] = { "/cluster/member/promote", "ID", "gave an etcd member a vote" },
		[VOTE_REMOVE] = { "/cluster/member/remove", "ID", "removed an etcd member" },
		[VOTE_TRANSFER] = { "/maintenance/transfer-leadership", "targetID",
			"transferred the etcd leadership" },
	};
	char why[200] = "";
	json_t *body = action == VOTE_ADD
			       ? json_pack("{s:[o],s:b}", "peerURLs",
					 json_sprintf("https://%s", place), "isLearner", 1)
			       : json_pack("{s:s}", steps[action].field, id);
	json_auto_t *done =
		ask_etcd(n, base, steps[action].path, body, REGISTRY_CALL_MS, why, sizeof(why));
	/* etcd refuses while a learner lags, and for some seconds after a change. */
	if (done == NULL) {
		log_debug("could not call %s for %s yet: %s", steps[action].path, place, why);
		return;
	}
	log_info("%s address=%s", steps[action].done, place);
	managed_hurry(n);
}

/* needed: the removed nodes that keep their etcd member for now, by address. */
static void change_members(
	struct node *n, const struct entry *registry, const json_t *members, const json_t *needed)
{
	struct managed *m = n->managed;
	struct vote_node nodes[PLACES_MAX] = { 0 };
	enum vote_state states[PLACES_MAX];
	const char *places[PLACES_MAX] = { NULL };
	unsigned count = list_places(registry->doc, members, places);
	coordinator_probe(n, places, count, states);
	for (unsigned i = 0; i < count; i++) {
		const json_t *member = member_at(members, places[i]);
		const char *name = registry_find(registry->doc, "nodes", "raft", places[i]);
		nodes[i] = (struct vote_node){ .role = member == NULL	    ? ROLE_NONE
						       : is_learner(member) ? ROLE_LEARNER
									    : ROLE_VOTER,
			.state = states[i],
			.registered = name != NULL || json_object_get(needed, places[i]) != NULL,
			.self = str_eq(places[i], n->set.self.text),
			.rank = m->voters == 2 && name != NULL ? rank_of(n, registry, name) : 0 };
		nodes[i].settled = has_settled(m, i, places[i], &nodes[i]);
	}
	int64_t now_ms = clock_boot_ms();
	m->two_since_ms = m->voters != 2 ? 0 : m->two_since_ms != 0 ? m->two_since_ms : now_ms;
	struct vote_plan plan = votes_decide(
		nodes, count, m->two_since_ms != 0 && now_ms - m->two_since_ms > TWO_VOTERS_MS);
	/* The members were listed after the registry was read. A node that has moved in between
	 * looks like one that has left, and etcd has no conditional change of its members. */
	if (plan.action != VOTE_NOTHING && registry_is_unchanged(n, registry))
		execute(n, registry->base, plan.action, places[plan.node],
			json_path_str(member_at(members, places[plan.node]), "ID"));
}

/* ---- quorum commit ---- */

/* A leader that is cut off from its standbys gets 16 MB ahead of them with each switch of the WAL
 * segment, by archive_timeout or a crash recovery. The default maximum_lag_on_failover of 1 MB
 * would then prevent the failover to a member of a release before 0.5.0, which lacks X300. */
#define QUORUM_MAXIMUM_LAG_BYTES (32 * 1024 * 1024)

/* Once in a cluster's life, and only if the user has chosen no mode and no standbys. */
static void begin_quorum_commit(struct node *n, struct entry *registry)
{
	char key[4 * LIMIT_NAME];
	AUTO(entry) config = { .doc = NULL };
	if (!str_format(key, sizeof(key), "%sconfig", n->prefix) ||
		!entry_get(n, registry->base, key, &config) || json_object_size(config.doc) == 0)
		return;
	if (json_object_get(config.doc, "synchronous_mode") == NULL &&
		json_path_text(config.doc, "postgresql.parameters.synchronous_standby_names") ==
			NULL) {
		json_object_set_new(config.doc, "synchronous_mode", json_string("quorum"));
		if (json_object_get(config.doc, "maximum_lag_on_failover") == NULL)
			json_object_set_new(config.doc, "maximum_lag_on_failover",
				json_integer(QUORUM_MAXIMUM_LAG_BYTES));
		if (entry_put(n, key, &config, NULL) != ERR_OK)
			return;
		log_info(
			"set synchronous_mode to quorum, because the cluster has enough nodes for a failover");
	}
	json_object_set_new(registry->doc, "quorum_commit", json_true());
	json_object_set_new(registry->doc, "quorum_follows", json_true());
	if (registry_put(n, registry, NULL) == ERR_OK)
		managed_hurry(n);
}

void coordinator_step(struct node *n, struct entry *registry, const json_t *members)
{
	struct managed *m = n->managed;
	struct member_state state;
	bool settled = coordinator_is_settled(registry->doc, members);
	bool quorum_due = registry_quorum_is_due(registry->doc, (unsigned)m->voters);
	if (settled)
		m->two_since_ms = 0;
	if (!registry->own || (settled && !quorum_due && !registry_rotating(registry->doc)) ||
		!member_state(n, registry->base, &state) || !str_eq(state.id, state.leader))
		return;
	json_auto_t *needed = departure_step(n, registry, members);
	if (needed == NULL)
		return;
	if (!settled)
		change_members(n, registry, members, needed);
	bool gone = json_object_size(needed) > 0;
	for (size_t i = 0; i < json_array_size(members); i++)
		gone |= registry_find(registry->doc, "nodes", "raft",
				member_place(json_array_get(members, i))) == NULL;
	/* A rotation restarts each etcd, which two voting members could not afford. */
	if (registry_rotating(registry->doc) && !gone && m->voters != 2)
		rotation_advance(n, registry);
	else if (quorum_due)
		begin_quorum_commit(n, registry);
}
