/* The conditions that seq_promote_step() checks before it records a new timeline ID in the DCS.
 * The DCS refuses that write here, and the rig fails any request for a file. */
#include "tests/unit/lib/seq_rig.h"
#include "worker/postgres/client/state_query.h"

#define TIMELINE_END 0x5000100
#define REACHES_DCS  "could not record the new timeline ID: refused"

static struct probe probe;
static struct seq_promote promotion;
static struct loop_timer query_timer;
static void (*change)(void); /* happens while the promotion waits; NULL once it has */
static bool answers;	     /* PostgreSQL responds to the state query */
static unsigned queries;

/* Counting queries instead of time keeps the order of events on a busy machine. */
static void answer_query(struct loop *l, void *arg)
{
	if (answers)
		probe.facts.asked_at_ms = clock_boot_ms();
	if (++queries == 8 && change != NULL) {
		change();
		change = NULL;
	}
	loop_timer_set(l, &query_timer, clock_boot_ms() + 20, answer_query, arg);
}

static void refuse_timeline(struct co *co, uint32_t ticket, int64_t timeline, void *arg)
{
	(void)arg;
	assert_int_equal(timeline, 5);
	assert_null(change);
	co_wake(co, ticket, false, "refused");
}

static int set_up_standby(void **state)
{
	(void)set_up(state);
	probe = (struct probe){ .facts = { .valid = true, .in_recovery = true, .timeline = 4 } };
	probe.facts.receive_lsn = TIMELINE_END;
	promotion = (struct seq_promote){ .p = &r.pg, .claim = refuse_timeline };
	r.pg.probe = &probe;
	r.host.pg.state = PG_PROC_RUNNING;
	query_timer = (struct loop_timer){ 0 };
	change = NULL;
	answers = true;
	queries = 0;
	answer_query(&r.loop, NULL);
	return 0;
}

static void promote(const char *result)
{
	play(&promotion.co, seq_promote_step, NULL, 0, false, result);
}

static void stop_streaming(void)
{
	probe.facts.receiver_streaming = false;
}

static void receive_one_more_record(void)
{
	probe.facts.receive_lsn = TIMELINE_END + 8;
	stop_streaming();
}

static void crash(void)
{
	r.host.pg.state = PG_PROC_NONE;
}

static void cancel(void)
{
	co_cancel(&promotion.co);
}

static void reload_checkpointer(void)
{
	r.pg.checkpointer_read_ms = r.pg.ssn_empty_ms + 1;
}

/* The standby may be promoted only up to the end of its timeline, and still streams (X44). */
static void stream_until(void (*then)(void))
{
	promotion.lsn_limit = TIMELINE_END;
	probe.facts.receiver_streaming = true;
	change = then;
}

static void test_waits_for_the_end_of_streaming(void **state)
{
	(void)state;
	stream_until(stop_streaming);
	promote(REACHES_DCS);
}

static void test_refuses_wal_past_the_end_of_the_timeline(void **state)
{
	(void)state;
	stream_until(receive_one_more_record);
	promote("the local WAL extends past the end of the timeline");
}

static void test_trusts_no_lsn_from_before_the_wait(void **state)
{
	(void)state;
	promotion.lsn_limit = TIMELINE_END;
	answers = false;
	probe.facts.asked_at_ms = clock_boot_ms() - 1;
	promote("does not report its LSN");
	assert_true(promotion.unable);
}

static void test_ends_when_cancelled_while_streaming(void **state)
{
	(void)state;
	stream_until(cancel);
	promote("cancelled");
}

/* The checkpointer still has an empty synchronous_standby_names (X280). */
static void lack_checkpointer_until(void (*then)(void))
{
	assert_true(str_copy(r.pg.ssn, sizeof(r.pg.ssn), "n2"));
	assert_true(str_copy(probe.facts.synchronous_standby_names,
		sizeof(probe.facts.synchronous_standby_names), "n2"));
	r.pg.ssn_empty_ms = clock_boot_ms();
	promotion.commits_must_wait = true;
	change = then;
}

static void test_waits_for_the_checkpointer(void **state)
{
	(void)state;
	lack_checkpointer_until(reload_checkpointer);
	promote(REACHES_DCS);
}

static void test_ends_when_the_checkpointer_is_gone(void **state)
{
	(void)state;
	lack_checkpointer_until(crash);
	promote("the checkpointer has not read synchronous_standby_names");
	assert_false(promotion.unable);
}

static void test_obeys_pre_promote(void **state)
{
	(void)state;
	static const struct step steps[] = { { .job = "pre_promote", .status = 1 } };
	json_auto_t *section = json_pack("{s:s}", "pre_promote", "/bin/fence-old-primary");
	r.pg.pg = section;
	PLAY(&promotion.co, seq_promote_step, steps, false, "pre_promote: ");
	assert_true(promotion.refused_by_script);
}

#define STANDBY(fn) cmocka_unit_test_setup_teardown(fn, set_up_standby, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		STANDBY(test_waits_for_the_end_of_streaming),
		STANDBY(test_refuses_wal_past_the_end_of_the_timeline),
		STANDBY(test_trusts_no_lsn_from_before_the_wait),
		STANDBY(test_ends_when_cancelled_while_streaming),
		STANDBY(test_waits_for_the_checkpointer),
		STANDBY(test_ends_when_the_checkpointer_is_gone),
		STANDBY(test_obeys_pre_promote),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
