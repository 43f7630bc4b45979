/* common/dcs/etcd3_history: members that are behind, and a store that began anew. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "common/dcs/etcd/cluster_history.h"

#define TTL 10000

static struct etcd_history h;

/* Sent just before it came. */
static enum etcd_source heard(
	const char *id, int term, int revision, bool by_quorum, int64_t now_ms, unsigned endpoint)
{
	json_auto_t *body = json_pack("{s:{s:s,s:i,s:i}}", "header", "cluster_id", id, "raft_term",
		term, "revision", revision);
	return etcd_history_take(&h, body, by_quorum, now_ms - 1, now_ms, TTL, endpoint, 3);
}

static int set_up(void **state)
{
	(void)state;
	h = (struct etcd_history){ 0 };
	assert_int_equal(heard("7", 5, 900, true, 1000, 0), ETCD_FROM_KNOWN);
	return 0;
}

/* What a member can say without a quorum is believed when it is new, and never followed. */
static void test_without_a_quorum(void **state)
{
	(void)state;
	assert_int_equal(heard("7", 60, 900, false, 2000, 1), ETCD_FROM_KNOWN);
	assert_int_equal(heard("7", 5, 901, true, 2100, 0), ETCD_FROM_KNOWN);
	/* One that still follows a leader of the past. */
	assert_int_equal(heard("7", 6, 902, true, 2200, 0), ETCD_FROM_KNOWN);
	assert_int_equal(heard("7", 5, 902, false, 2300, 1), ETCD_FROM_STALE);
}

static void test_answers_overtake_each_other(void **state)
{
	(void)state;
	json_auto_t *late = json_pack(
		"{s:{s:s,s:i,s:i}}", "header", "cluster_id", "7", "raft_term", 4, "revision", 800);
	assert_int_equal(etcd_history_take(&h, late, true, 900, 1100, TTL, 0, 3), ETCD_FROM_KNOWN);
	assert_int_equal(h.term, 5);
	assert_int_equal(h.revision, 900);
}

static void test_begins_anew(void **state)
{
	(void)state;
	static const struct {
		const char *id;
		int term, revision;
	} rows[] = {
		{ "7", 2, 850 }, /* restored from a snapshot */
		{ "7", 2, 900 }, /* from one of the last moment */
		{ "7", 5, 4 },	 /* wiped, and as many elections as before */
		{ "8", 2, 850 }, /* with another token */
		{ "8", 9, 9000 },
	};
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		set_up(state);
		int64_t now_ms = 5000;
		for (int n = 0; n < 9; n++, now_ms += 200)
			assert_int_equal(heard(rows[i].id, rows[i].term, rows[i].revision, true,
						 now_ms, (unsigned)n % 2),
				ETCD_FROM_OTHER);
		/* The third endpoint was not asked yet. */
		etcd_history_silent(&h, 2);
		assert_int_equal(heard(rows[i].id, rows[i].term, rows[i].revision, true, now_ms, 0),
			ETCD_FROM_NEW);
		assert_int_equal(h.term, rows[i].term);
		assert_int_equal(h.revision, rows[i].revision);
		assert_int_equal(h.leader_until_ms, 5000 + TTL);
		/* A late word of the time before. */
		json_auto_t *late = json_pack("{s:{s:s,s:i,s:i}}", "header", "cluster_id", "7",
			"raft_term", 5, "revision", 901);
		assert_int_equal(etcd_history_take(&h, late, true, 4000, now_ms + 10, TTL, 2, 3),
			ETCD_FROM_STALE);
		assert_int_equal(
			heard(rows[i].id, rows[i].term, rows[i].revision + 1, true, now_ms + 20, 1),
			ETCD_FROM_KNOWN);
	}
}

/* As long as one endpoint tells of the history that we know, with a quorum, the other is none. */
static void test_the_old_one_lives(void **state)
{
	(void)state;
	int64_t now_ms = 5000;
	for (int n = 0; n < 50; n++, now_ms += 100) {
		assert_int_equal(heard("7", 2, 10, true, now_ms, 0), ETCD_FROM_OTHER);
		assert_int_equal(heard("7", 2, 10, true, now_ms, 1), ETCD_FROM_OTHER);
		assert_int_equal(heard("7", 5, 901 + n, true, now_ms, 2), ETCD_FROM_KNOWN);
	}
	/* A member without a quorum is no such voice. */
	for (int n = 0; n < 20; n++, now_ms += 100) {
		(void)heard("7", 2, 10, true, now_ms, (unsigned)n % 2);
		(void)heard("7", 5, 950, false, now_ms, 2);
		etcd_history_silent(&h, 2);
	}
	assert_int_equal(h.term, 2);
}

#define T(fn) cmocka_unit_test_setup(fn, set_up)
int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_without_a_quorum),
		T(test_answers_overtake_each_other),
		T(test_begins_anew),
		T(test_the_old_one_lives),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
