/* The lines of a status document never contradict each other or its conditions. Generated clusters
 * get conditions of the whole catalogue, in their member keys and in their reports. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "common/status/catalogue.h"
#include "common/status/status.h"

#define CLUSTERS    6000
#define MEMBERS_MAX 7
#define LEADER_LSN  0x9000000

static uint64_t random_state;

static unsigned draw(unsigned below)
{
	random_state = random_state * 6364136223846793005u + 1442695040888963407u;
	return (unsigned)(random_state >> 33) % below;
}

static bool one_in(unsigned n)
{
	return draw(n) == 0;
}

/* ---- the clusters ---- */

struct plan {
	unsigned count, voters, quorum; /* member a leads, and the next `voters` are in /sync */
	bool has_leader, embedded, tagged;
	struct settings set;
	unsigned trouble; /* one member in so many has a condition; 0 = none has */
};

static const char *const names[MEMBERS_MAX] = { "a", "b", "c", "d", "e", "f", "g" };

static json_t *stored_condition(enum entry_id id)
{
	return json_pack("{s:s,s:o}", "name", entry_of(id)->name, "fields",
		entry_fields(id, &(struct fields){ .reason = "r" }));
}

static json_t *draw_conditions(const struct plan *p)
{
	json_t *list = json_array();
	while (p->trouble != 0 && one_in(p->trouble)) {
		enum entry_id id = 1 + draw(ENTRY_COUNT - 1);
		if (entry_of(id)->is_condition)
			json_array_append_new(list, stored_condition(id));
	}
	return list;
}

static char *member_key(const struct plan *p, unsigned i)
{
	bool leads = i == 0 && p->has_leader;
	json_auto_t *key = json_pack("{s:s,s:s,s:s,s:s,s:i,s:i,s:{s:b},s:o}", "role",
		leads ? "primary" : "replica", "state",
		p->trouble != 0 && one_in(20) ? "stopped" : "running", "replication_state",
		"streaming", "pgregent", "0.4.0", "timeline", 1, "xlog_location", LEADER_LSN,
		"tags", "nofailover", p->tagged && one_in(12), "conditions", draw_conditions(p));
	return json_compact(key);
}

static json_t *build(const struct plan *p)
{
	struct dcs_kv kvs[MEMBERS_MAX + 3];
	char keys[MEMBERS_MAX][16], sync[128], voters[2 * MEMBERS_MAX] = "";
	unsigned count = 0;
	for (; count < p->count; count++) {
		snprintf(keys[count], sizeof(keys[0]), "members/%s", names[count]);
		kvs[count] = (struct dcs_kv){ .key = keys[count], .value = member_key(p, count) };
	}
	memcpy(voters, "b,c,d,e,f,g", p->voters > 0 ? 2 * p->voters - 1 : 0);
	snprintf(sync, sizeof(sync), "{\"leader\":\"a\",\"sync_standby\":\"%s\",\"quorum\":%u}",
		voters, p->quorum);
	kvs[count++] = (struct dcs_kv){ .key = "status", .value = "{\"optime\":150994944}" };
	if (p->set.sync_mode != SYNC_OFF)
		kvs[count++] = (struct dcs_kv){ .key = "sync", .value = sync };
	if (p->has_leader)
		kvs[count++] = (struct dcs_kv){ .key = "leader", .value = "a" };
	for (unsigned i = 0; i < count; i++)
		kvs[i].value_len = strlen(kvs[i].value);
	struct cluster *c = decode_cluster(kvs, count, 1, 1);
	json_t *status = status_build(&(struct status_source){ .scope = "s",
		.cluster = c,
		.set = &p->set,
		.dcs_reachable = true,
		.embedded_nodes = p->embedded ? p->count : 0 });
	cluster_free(c);
	for (unsigned i = 0; i < p->count; i++)
		free(kvs[i].value);
	return status;
}

static void report(const struct plan *p, json_t *status, unsigned i, const json_t *stored)
{
	json_auto_t *doc = json_pack("{s:s,s:[],s:o}", "name", names[i], "conditions", "etcd_nodes",
		p->embedded ? json_array() : json_null());
	for (size_t k = 0; k < json_array_size(stored); k++)
		json_array_append_new(json_object_get(doc, "conditions"),
			entry_describe(json_array_get(stored, k), names[i], "s"));
	for (unsigned k = 0; p->embedded && k < p->count; k++)
		json_array_append_new(json_object_get(doc, "etcd_nodes"),
			json_pack("{s:s,s:s,s:b,s:b}", "name", names[k], "address", names[k],
				"votes", true, "responds", true));
	status_merge_report(status, doc);
}

static struct plan draw_plan(unsigned trouble)
{
	struct plan p = { .count = 1 + draw(MEMBERS_MAX),
		.has_leader = trouble == 0 || !one_in(8),
		.embedded = one_in(2),
		.tagged = true,
		.trouble = trouble,
		.set = { .sync_mode = draw(3), .maximum_lag_on_failover = 1048576 } };
	p.set.pause = trouble != 0 && one_in(20);
	p.voters = p.set.sync_mode == SYNC_OFF ? 0 : draw(p.count);
	p.quorum = p.set.sync_mode == SYNC_QUORUM && p.voters > 0 ? draw(p.voters) : 0;
	return p;
}

static json_t *draw_status(const struct plan *p)
{
	json_t *status = build(p);
	/* pgregentctl may get a document that an agent has assessed already. */
	if (one_in(2))
		status_assess(status);
	for (unsigned i = 0; i < p->count; i++) {
		json_auto_t *conditions = draw_conditions(p);
		if (p->trouble != 0 && one_in(15))
			status_mark_unreachable(status, names[i], "timed out");
		else if (p->trouble == 0 || !one_in(6))
			report(p, status, i, conditions);
	}
	status_assess(status);
	return status;
}

/* ---- what a reader may conclude ---- */

/* The texts are judged, and not the flags, so a new condition that lacks its flag fails here. */
static bool says(const json_t *condition, const char *const *phrases)
{
	for (; *phrases != NULL; phrases++) {
		if (strstr(json_path_or_empty(condition, "message"), *phrases) != NULL ||
			strstr(json_path_or_empty(condition, "hint"), *phrases) != NULL)
			return true;
	}
	return false;
}

static const char *const not_promoted[] = { "cannot be promoted", "cannot take over",
	"cannot be the leader", "could not serve as the leader", "diverged from the leader",
	"the DCS refuses", NULL };
static const char *const no_failover[] = { "no replica could take over", "is no automatic failover",
	"a failover is not possible", NULL };
static const char *const no_writes[] = { "the cluster has no leader", "the primary is stopped",
	"the leader's PostgreSQL is not running", "commits wait", NULL };

#define HOLDS(fact)                                                                                \
	do {                                                                                       \
		if (!(fact))                                                                       \
			fail_msg("not (%s) in %s", #fact, json_dumps(status, JSON_INDENT(1)));     \
	} while (0)

static bool is_eligible(const json_t *status, const json_t *member)
{
	return !str_eq(json_path_str(member, "name"), json_path_str(status, "leader")) &&
	       json_is_null(json_object_get(member, "failover_obstacle"));
}

static void check_conditions(const json_t *status)
{
	bool writes = json_is_true(json_path(status, "health.writes.ok"));
	bool failover = json_is_true(json_path(status, "health.failover.ok"));
	const char *level = json_path_str(status, "health.level");
	size_t index;
	json_t *c;
	json_array_foreach(json_object_get(status, "conditions"), index, c)
	{
		const char *owner = json_path_str(c, "member");
		const json_t *member = status_member(status, owner);
		bool of_leader = owner != NULL && str_eq(owner, json_path_str(status, "leader"));
		const char *name = json_path_str(c, "name");
		HOLDS(member == NULL || !says(c, not_promoted) || !is_eligible(status, member));
		HOLDS(!(failover && says(c, no_failover) && (of_leader || owner == NULL)));
		HOLDS(!(failover && of_leader && str_eq(name, "dcs_refuses")));
		HOLDS(!(writes && says(c, no_writes)));
		HOLDS(!(writes && str_eq(name, "not_streaming") && is_eligible(status, member)));
		HOLDS(str_eq(json_path_str(c, "level"), "info") || !str_eq(level, "ok"));
		HOLDS(!str_eq(json_path_str(c, "level"), "critical") || str_eq(level, "critical"));
		HOLDS(!str_eq(name, "dcs_refuses") || str_eq(level, "critical"));
	}
}

static void check_lines(const json_t *status)
{
	const json_t *writes = json_path(status, "health.writes.ok");
	const json_t *failover = json_path(status, "health.failover.ok");
	const char *text = json_path_str(status, "health.failover.text");
	const char *level = json_path_str(status, "health.level");
	const json_t *candidate =
		status_member(status, json_path_str(status, "health.failover.candidate"));
	HOLDS(json_is_true(writes) ==
		str_starts(json_path_str(status, "health.writes.text"), "yes"));
	HOLDS(json_is_false(failover) == str_starts(text, "no:"));
	HOLDS(json_is_null(failover) == str_starts(text, "unknown:"));
	HOLDS(json_is_true(failover) == (candidate != NULL));
	HOLDS(candidate == NULL || is_eligible(status, candidate));
	HOLDS(!str_eq(level, "ok") || (json_is_true(writes) && json_is_true(failover)));
	HOLDS(!json_is_false(writes) || str_eq(level, "critical"));
	HOLDS((json_path_int(status, "health.may_fail.nodes") > 0) == str_starts(text, "yes") ||
		json_path_int(status, "dcs.embedded_nodes") > 0);
	HOLDS(json_path_int(status, "health.may_fail.nodes") == 0 || str_starts(text, "yes"));
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		char word[8];
		snprintf(word, sizeof(word), " %s ", json_path_str(m, "name"));
		HOLDS(!str_starts(text, "yes") || strstr(text, word) == NULL ||
			is_eligible(status, m));
		HOLDS(!str_eq(text, "no: no replica can be promoted") || !is_eligible(status, m));
	}
}

static void test_nothing_contradicts(void **state)
{
	unsigned promises = 0;
	(void)state;
	for (unsigned seed = 1; seed <= CLUSTERS; seed++) {
		random_state = seed;
		struct plan p = draw_plan(2 + draw(4));
		json_auto_t *status = draw_status(&p);
		check_conditions(status);
		check_lines(status);
		promises += json_is_true(json_path(status, "health.failover.ok"));
	}
	assert_in_range(promises, CLUSTERS / 10, CLUSTERS - CLUSTERS / 10);
}

/* ---- the number of nodes that may fail ---- */

/* lost: a bit for each member. The rules are those of docs/reference/replication.md. */
static bool survives(const struct plan *p, const json_t *status, unsigned lost)
{
	unsigned voters = 0, candidates = 0;
	if (p->embedded && 2 * (p->count - (unsigned)__builtin_popcount(lost)) <= p->count)
		return false;
	for (unsigned i = 1; i < p->count; i++) {
		bool runs = (lost & (1u << i)) == 0, listed = i <= p->voters;
		voters += runs && listed;
		candidates += runs && (listed || p->set.sync_mode != SYNC_PRIORITY) &&
			      !json_is_true(json_path(
				      status_member(status, names[i]), "tags.nofailover"));
	}
	return (lost & 1) == 0 ||
	       (candidates > 0 && (p->set.sync_mode == SYNC_OFF || voters > p->quorum));
}

static void test_may_fail_is_exact(void **state)
{
	(void)state;
	for (unsigned seed = 1; seed <= CLUSTERS / 4; seed++) {
		random_state = seed;
		struct plan p = draw_plan(0);
		json_auto_t *status = draw_status(&p);
		int fewest_fatal = (int)p.count;
		for (unsigned lost = 1; lost < 1u << p.count; lost++) {
			if (!survives(&p, status, lost) && __builtin_popcount(lost) < fewest_fatal)
				fewest_fatal = __builtin_popcount(lost);
		}
		HOLDS(json_path_int(status, "health.may_fail.nodes") == fewest_fatal - 1);
		HOLDS(!json_is_true(json_path(status, "health.reboot.ok")) || fewest_fatal > 1);
	}
}

/* ---- single cases ---- */

static void test_equal_candidates_are_listed(void **state)
{
	static const char *const texts[] = { [4] = "yes, b, c or d would take over",
		[5] = "yes, b, c, d or e would take over",
		[6] = "yes, b, c, d or one of 2 others would take over" };
	(void)state;
	for (unsigned count = 4; count <= 6; count++) {
		json_auto_t *status = build(&(struct plan){ .count = count, .has_leader = true });
		status_assess(status);
		assert_string_equal(json_path_str(status, "health.failover.text"), texts[count]);
	}
}

/* It has replayed WAL from the archive that the leader has not written. */
static void test_a_replica_stuck_past_the_leader_has_no_lag(void **state)
{
	struct plan p = { .count = 3, .has_leader = true };
	(void)state;
	json_auto_t *status = build(&p);
	json_auto_t *stuck = json_pack("[o]", stored_condition(CONDITION_NOT_STREAMING));
	json_t *c = status_member(status, "c");
	report(&p, status, 0, NULL);
	report(&p, status, 2, stuck);
	json_object_set_new(c, "lsn", json_string("0/A000000"));
	status_assess(status);
	HOLDS(str_eq(json_path_str(c, "failover_obstacle.name"), "not_streaming"));
	HOLDS(json_is_null(json_object_get(c, "lag_bytes")));
	HOLDS(str_starts(json_path_str(status, "health.failover.text"),
		"unknown: the leader race could be won by c"));
}

static void test_the_next_reboot_waits_for_every_role(void **state)
{
	static const struct {
		unsigned count, voters;
		bool strict, etcd_of_c_is_down;
		const char *state_of_b, *text;
	} rows[] = {
		{ 3, 2, true, false, "streaming", "yes, any one node" },
		{ 3, 2, false, false, "starting", "no: b is not streaming" },
		{ 3, 1, false, false, "streaming", "no: c is not a quorum standby yet" },
		{ 5, 4, false, true, "streaming", "no: c is not back in the embedded etcd" },
		{ 2, 1, true, false, "streaming",
			"no: commits could wait for a synchronous standby" },
	};
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct plan p = { .count = rows[i].count,
			.voters = rows[i].voters,
			.has_leader = true,
			.embedded = rows[i].count > 2,
			.set = { .sync_mode = SYNC_QUORUM, .sync_strict = rows[i].strict } };
		json_auto_t *status = build(&p);
		report(&p, status, 0, NULL);
		json_object_set_new(
			status_member(status, "b"), "state", json_string(rows[i].state_of_b));
		json_object_set_new(
			json_array_get(
				json_object_get(status_member(status, "a"), "etcd_nodes"), 2),
			"responds", json_boolean(!rows[i].etcd_of_c_is_down));
		status_assess(status);
		assert_string_equal(json_path_str(status, "health.reboot.text"), rows[i].text);
		assert_int_equal(json_is_true(json_path(status, "health.reboot.ok")), i == 0);
	}
}

static void test_no_reboot_while_a_slot_is_only_on_the_leader(void **state)
{
	struct plan p = { .count = 3,
		.voters = 2,
		.has_leader = true,
		.embedded = true,
		.set = { .sync_mode = SYNC_QUORUM } };
	json_auto_t *status = build(&p);
	json_auto_t *slot = json_pack("[o]", stored_condition(CONDITION_SLOT_NOT_PERMANENT));
	(void)state;
	report(&p, status, 0, slot);
	status_assess(status);
	assert_true(json_is_false(json_path(status, "health.reboot.ok")));
	assert_non_null(strstr(json_path_str(status, "health.reboot.text"), "logical slot"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_nothing_contradicts),
		cmocka_unit_test(test_may_fail_is_exact),
		cmocka_unit_test(test_the_next_reboot_waits_for_every_role),
		cmocka_unit_test(test_no_reboot_while_a_slot_is_only_on_the_leader),
		cmocka_unit_test(test_equal_candidates_are_listed),
		cmocka_unit_test(test_a_replica_stuck_past_the_leader_has_no_lag),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
