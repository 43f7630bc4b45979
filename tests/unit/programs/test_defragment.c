/* Which members of the embedded etcd are defragmented. The test plays all of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <cmocka.h>
#include <string.h>

#define ask_etcd fake_ask
#include "worker/programs/etcd/defragment.c"

static const char *applied;   /* by the partner; the leader is at 9000 */
static unsigned defragmented; /* requests to the partner */

json_t *fake_ask(struct node *n, const char *base, const char *path, json_t *take_body,
	int64_t timeout_ms, char *out_why, size_t why_len)
{
	(void)n, (void)timeout_ms, (void)out_why, (void)why_len;
	bool partner = strstr(base, "127.0.0.2") != NULL;
	json_decref(take_body);
	defragmented += partner && str_eq(path, "/maintenance/defragment");
	return json_pack("{s:{s:s},s:s,s:s,s:s,s:s,s:s}", "header", "member_id",
		partner ? "2" : "1", "leader", "1", "dbSize", "99000000", "dbSizeInUse", "1000",
		"raftIndex", partner ? applied : "9000", "raftAppliedIndex",
		partner ? applied : "9000");
}

static void a_member_that_is_behind_is_left_alone(void **state)
{
	(void)state;
	static const struct {
		const char *applied;
		bool full;
		unsigned defragmented;
	} rows[] = { { "9000", false, 1 }, { "8990", true, 1 }, { "100", false, 0 },
		{ "100", true, 0 } };
	AUTO_FREE struct node *n = calloc(1, sizeof(*n));
	assert_non_null(n);
	n->set.self = (struct raft_place){ .host = "127.0.0.1", .port = 2222 };
	n->set.partners[0] = (struct raft_place){ .host = "127.0.0.2", .port = 2222 };
	n->set.partner_count = 1;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		bool helped = false;
		applied = rows[i].applied;
		defragmented = 0;
		assert_true(give_back(n, "own", rows[i].full, &helped));
		assert_int_equal(defragmented, rows[i].defragmented);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(
		a_member_that_is_behind_is_left_alone) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
