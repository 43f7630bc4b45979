/* The requests, grants and votes of pgregent-heartbeat, and their authentication. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "worker/programs/heartbeat/wire.h"

enum { LEADER = 1, B, C, D };

static const struct short_lease lease = { .epoch = 7, .lease_ms = 1500, .voters = { B, C } };
static struct exchange x;
static struct exchange_output out;

static void begin_as(uint64_t id)
{
	uint64_t peers[3];
	unsigned count = 0;
	for (uint64_t other = LEADER; other <= D; other++) {
		if (other != id)
			peers[count++] = other;
	}
	exchange_init(&x, id);
	exchange_set_peers(&x, peers, count, id == LEADER ? 1500 : 0);
}

static void receive(enum datagram_kind kind, uint64_t from, struct short_lease of,
	int64_t sent_at_ms, int64_t now_ms)
{
	struct datagram d = { kind, from, x.report.id, LEADER, of, sent_at_ms };
	exchange_receive(&x, &d, now_ms, &out);
}

/* The leader's clock is 50 s ahead. */
static bool grants(uint64_t from, struct short_lease of, int64_t now_ms)
{
	receive(DATAGRAM_REQUEST, from, of, now_ms + 50000, now_ms);
	assert_int_equal(out.count, 1);
	assert_int_equal(out.datagrams[0].sent_at_ms, now_ms + 50000);
	return out.datagrams[0].lease.epoch == of.epoch;
}

static bool votes(int64_t now_ms)
{
	exchange_tick(&x, now_ms, &out);
	return out.count == 3 && out.datagrams[0].kind == DATAGRAM_VOTE;
}

static struct short_lease with_epoch(int64_t epoch)
{
	struct short_lease other = lease;
	other.epoch = epoch;
	return other;
}

static void test_a_voter_votes_after_its_promise_and_never_grants_again(void **state)
{
	(void)state;
	begin_as(B);
	assert_false(votes(100000));
	assert_true(grants(LEADER, lease, 1000));
	assert_true(grants(LEADER, lease, 1200));
	receive(DATAGRAM_REQUEST, LEADER, lease, 51200, 2600);
	assert_int_equal(out.count, 0);
	assert_int_equal(exchange_next_ms(&x), 2700);
	assert_false(votes(2699));
	assert_true(votes(2700));
	assert_false(grants(LEADER, lease, 2701));
	assert_true(grants(D, with_epoch(9), 2800));
	assert_false(grants(LEADER, lease, 2900));
	assert_false(grants(LEADER, with_epoch(9), 3000));
}

static void test_only_a_listed_process_grants(void **state)
{
	(void)state;
	begin_as(D);
	assert_false(grants(LEADER, lease, 1000));
	assert_false(votes(5000));
	receive(DATAGRAM_REQUEST, 99, lease, 1, 6000);
	assert_int_equal(out.count, 0);
}

static void test_the_lease_ends_with_all_votes_of_one_epoch(void **state)
{
	(void)state;
	begin_as(D);
	receive(DATAGRAM_VOTE, B, with_epoch(6), 0, 1000);
	receive(DATAGRAM_VOTE, C, lease, 0, 1000);
	receive(DATAGRAM_VOTE, C, lease, 0, 1001);
	receive(DATAGRAM_VOTE, B, with_epoch(6), 0, 1002);
	receive(DATAGRAM_VOTE, LEADER, lease, 0, 1003);
	assert_int_equal(x.report.ended_epoch, 0);
	receive(DATAGRAM_VOTE, B, lease, 0, 1004);
	assert_true(out.reports);
	assert_int_equal(x.report.ended_epoch, 7);
	assert_int_equal(x.report.ended_leader, LEADER);
}

static void test_which_answers_are_grants(void **state)
{
	(void)state;
	const struct {
		uint64_t from;
		struct short_lease of;
		int64_t sent_at_ms, granted_ms;
	} rows[] = { { B, lease, 1000, 1000 }, { C, lease, 990, 990 }, { D, lease, 1000, 0 },
		{ B, { .epoch = 0 }, 1000, 0 }, { B, with_epoch(6), 1000, 0 },
		{ B, lease, 1011, 0 } };
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		begin_as(LEADER);
		exchange_set_lease(&x, &lease);
		receive(DATAGRAM_ANSWER, rows[i].from, rows[i].of, rows[i].sent_at_ms, 1010);
		assert_int_equal(out.granted_ms, rows[i].granted_ms);
	}
}

static int64_t asked_epoch(int64_t now_ms)
{
	exchange_tick(&x, now_ms, &out);
	assert_int_equal(out.count, 3);
	return out.datagrams[0].lease.epoch;
}

static bool answer_is_reported(uint64_t from, int64_t sent_at_ms)
{
	receive(DATAGRAM_ANSWER, from, lease, sent_at_ms, sent_at_ms + 1);
	return out.reports;
}

static void test_only_a_missing_answer_causes_more_than_one_report(void **state)
{
	(void)state;
	begin_as(LEADER);
	exchange_set_lease(&x, &lease);
	(void)asked_epoch(1000);
	assert_false(answer_is_reported(B, 1000) || answer_is_reported(C, 1000));
	assert_true(answer_is_reported(D, 1000));
	(void)asked_epoch(1200);
	assert_false(out.reports || answer_is_reported(B, 1200));
	(void)asked_epoch(1400);
	assert_true(out.reports && answer_is_reported(B, 1400));
}

static void test_a_faster_pace_is_no_interruption(void **state)
{
	static const uint64_t peers[] = { B, C, D };
	(void)state;
	begin_as(LEADER);
	exchange_set_peers(&x, peers, 3, 8000);
	receive(DATAGRAM_ANSWER, B, lease, 1000, 1001);
	receive(DATAGRAM_ANSWER, B, lease, 2000, 2001);
	exchange_set_peers(&x, peers, 3, 1500);
	receive(DATAGRAM_ANSWER, B, lease, 3000, 3001);
	assert_int_equal(x.report.expiries[0], 0);
	receive(DATAGRAM_ANSWER, B, lease, 4000, 4001);
	assert_int_equal(x.report.expiries[0], 1);
}

static void test_a_fenced_leader_asks_for_no_grant(void **state)
{
	(void)state;
	begin_as(LEADER);
	exchange_set_lease(&x, &lease);
	assert_int_equal(asked_epoch(1000), 7);
	assert_int_equal(asked_epoch(1500), 7);
	receive(DATAGRAM_ANSWER, C, lease, 1500, 1501);
	assert_int_equal(asked_epoch(2400), 7);
	assert_int_equal(asked_epoch(2600), 0);
	exchange_set_lease(&x, &lease);
	assert_int_equal(exchange_next_ms(&x), 2601);
	assert_int_equal(asked_epoch(2601), 7);
}

static void test_observing_counts_the_leases_that_would_have_expired(void **state)
{
	(void)state;
	const struct short_lease none = { .epoch = 0 };
	begin_as(LEADER);
	receive(DATAGRAM_ANSWER, B, none, 1000, 1001);
	receive(DATAGRAM_ANSWER, B, none, 1200, 1201);
	assert_int_equal(short_lease_recommended_ms(&x.report), 1500);
	receive(DATAGRAM_ANSWER, B, none, 2400, 2401);
	receive(DATAGRAM_ANSWER, C, none, 60000, 60001);
	assert_memory_equal(
		x.report.expiries, ((int64_t[]){ 1, 1, 0, 0, 0, 0 }), sizeof(x.report.expiries));
	assert_int_equal(x.report.observed_ms, 1400);
	assert_int_equal(short_lease_recommended_ms(&x.report), 3000);
	receive(DATAGRAM_ANSWER, C, none, 66000, 66001);
	assert_int_equal(short_lease_recommended_ms(&x.report), 0);
}

static void test_observing_allows_for_the_interval_of_each_lease(void **state)
{
	(void)state;
	const struct short_lease none = { .epoch = 0 };
	begin_as(LEADER);
	receive(DATAGRAM_ANSWER, B, none, 1000, 1001);
	receive(DATAGRAM_ANSWER, B, none, 9200, 9201);
	assert_int_equal(x.report.expiries[OBSERVED_LEASES - 1], 1);
	begin_as(LEADER);
	x.pace_lease_ms = 10000;
	receive(DATAGRAM_ANSWER, B, none, 1000, 1001);
	receive(DATAGRAM_ANSWER, B, none, 2250, 2251);
	assert_int_equal(x.report.expiries[0], 0);
}

static void test_a_datagram_needs_the_secret_of_both_processes(void **state)
{
	(void)state;
	struct wire_identity self[3];
	struct wire_peer b_at_a, a_at_b, a_at_c;
	uint8_t bytes[WIRE_DATAGRAM_BYTES], small_order[HEARTBEAT_KEY_BYTES] = { 1 };
	for (int i = 0; i < 3; i++) {
		memset(self[i].private_key, 17 * (i + 1), HEARTBEAT_KEY_BYTES);
		wire_derive_public_key(&self[i]);
	}
	assert_false(wire_peer_init(&b_at_a, &self[0], small_order));
	assert_true(wire_peer_init(&b_at_a, &self[0], self[1].public_key));
	assert_true(wire_peer_init(&a_at_b, &self[1], self[0].public_key));
	assert_true(wire_peer_init(&a_at_c, &self[2], self[0].public_key));
	struct datagram got, sent = { DATAGRAM_VOTE, a_at_b.id, b_at_a.id, 5, lease, INT64_MAX };
	wire_encode(&sent, &b_at_a, bytes);
	assert_true(wire_decode(bytes, sizeof(bytes), &a_at_b, 1, &got));
	assert_true(got.kind == sent.kind && got.from == sent.from && got.to == sent.to);
	assert_true(got.leader == 5 && got.sent_at_ms == INT64_MAX);
	assert_memory_equal(&got.lease, &lease, sizeof(lease));
	assert_false(wire_decode(bytes, sizeof(bytes), &a_at_c, 1, &got));
	assert_false(wire_decode(bytes, sizeof(bytes), &b_at_a, 1, &got));
	assert_false(wire_decode(bytes, sizeof(bytes) - 1, &a_at_b, 1, &got));
	for (unsigned bit = 0; bit < 8 * sizeof(bytes); bit++) {
		bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
		assert_false(wire_decode(bytes, sizeof(bytes), &a_at_b, 1, &got));
		bytes[bit / 8] ^= (uint8_t)(1 << bit % 8);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_voter_votes_after_its_promise_and_never_grants_again),
		cmocka_unit_test(test_only_a_listed_process_grants),
		cmocka_unit_test(test_the_lease_ends_with_all_votes_of_one_epoch),
		cmocka_unit_test(test_which_answers_are_grants),
		cmocka_unit_test(test_only_a_missing_answer_causes_more_than_one_report),
		cmocka_unit_test(test_a_faster_pace_is_no_interruption),
		cmocka_unit_test(test_a_fenced_leader_asks_for_no_grant),
		cmocka_unit_test(test_observing_counts_the_leases_that_would_have_expired),
		cmocka_unit_test(test_observing_allows_for_the_interval_of_each_lease),
		cmocka_unit_test(test_a_datagram_needs_the_secret_of_both_processes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
