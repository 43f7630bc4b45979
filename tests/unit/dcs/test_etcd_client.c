/* common/dcs/etcd_tries and etcd_stream below an interface that answers as the test says: which
 * endpoint is asked when, what is concluded from silence, and when the keys are read anew. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#define clock_boot_ms	fake_now
#define loop_timer_set	fake_timer_set
#define loop_timer_stop fake_timer_stop
#define http_send	fake_send
#define http_cancel	fake_cancel
#include "common/dcs/etcd/stream.c"
#include "common/dcs/etcd/retry.c"

static struct rig {
	int64_t now_ms;
	struct dcs_layer l;
	struct rng rng;
	struct etcd_hosts hosts;
	struct etcd_history history;
	struct etcd_client c;
	struct http_request sent;
	http_done_fn done;
	http_chunk_fn chunk;
	void *arg;
	unsigned sent_count, cancelled, attempts, members_asked, reads, opened;
	char gave_up[200], lines[200];
	bool current; /* the view, as its owner was told last */
} r;

int64_t fake_now(void)
{
	return r.now_ms;
}

void fake_timer_set(
	struct loop *l, struct loop_timer *t, int64_t at_ms, loop_timer_fn fn, void *arg)
{
	(void)l;
	*t = (struct loop_timer){ .at_ms = at_ms, .fn = fn, .arg = arg };
}

void fake_timer_stop(struct loop *l, struct loop_timer *t)
{
	(void)l;
	t->at_ms = 0;
}

struct http_call *fake_send(struct http *h, const struct http_request *req, http_done_fn done,
	http_chunk_fn chunk, void *arg)
{
	(void)h;
	r.sent = *req;
	r.done = done;
	r.chunk = chunk;
	r.arg = arg;
	r.sent_count++;
	return (struct http_call *)&r; /* nobody looks into it */
}

void fake_cancel(struct http_call *c)
{
	r.cancelled += c != NULL;
}

/* Waits for it, at most so long. */
static void fires(struct loop_timer *t, int64_t least_ms, int64_t most_ms)
{
	assert_true(t->at_ms != 0);
	assert_in_range(t->at_ms - r.now_ms, least_ms, most_ms);
	r.now_ms = t->at_ms;
	t->at_ms = 0;
	t->fn(NULL, t->arg);
}

/* ---- the interface ---- */

static void on_reply(const struct http_reply *reply, void *arg)
{
	(void)reply, (void)arg;
}

static void attempt(struct etcd_tries *t)
{
	struct http_request req = { .method = "GET", .url = "http://etcd" };
	r.attempts++;
	etcd_tries_send(t, &req, on_reply);
}

static void give_up(struct etcd_tries *t, const char *why)
{
	assert_true(str_copy(r.gave_up, sizeof(r.gave_up), why));
	etcd_tries_end(t);
}

static void ask_members(struct dcs_layer *l)
{
	assert_ptr_equal(l, &r.l);
	r.members_asked++;
}

static void read_all(struct dcs_layer *l)
{
	assert_ptr_equal(l, &r.l);
	r.reads++;
}

static void open_stream(struct dcs_layer *l)
{
	struct http_request req = { .method = "GET", .url = "http://etcd" };
	assert_ptr_equal(l, &r.l);
	r.opened++;
	etcd_stream_open(&r.c, &req);
}

static bool take_line(struct dcs_layer *l, const char *line, size_t len)
{
	size_t n = strlen(r.lines);
	(void)l;
	assert_true(str_format(r.lines + n, sizeof(r.lines) - n, "%.*s|", (int)len, line));
	return true;
}

static const struct etcd_interface speaks = { attempt, give_up, ask_members, read_all, open_stream,
	take_line };

static void on_view(const struct dcs_watch_event *ev, void *arg)
{
	(void)arg;
	r.current = ev->current;
	cluster_free(ev->cluster);
}

static int set_up(void **state)
{
	(void)state;
	r = (struct rig){ .now_ms = 1000000 };
	r.l.ttl_ms = 30000;
	r.l.loop_wait_ms = r.l.retry_timeout_ms = 10000;
	r.hosts.rng = &r.rng;
	for (const char *const *u =
			(const char *const[]){ "http://a", "http://b", "http://c", NULL };
		*u != NULL; u++)
		etcd_hosts_add(r.hosts.list, &r.hosts.count, *u);
	etcd_client_init(&r.c, &r.l, &r.hosts, &r.history, &speaks);
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	etcd_stream_watch(&r.c, NULL, NULL);
	dcs_kvs_free(r.l.view.kvs, r.l.view.count);
	etcd_client_close(&r.c);
	return 0;
}

static void begin(struct etcd_tries *t, int endpoint)
{
	*t = (struct etcd_tries){ 0 };
	etcd_tries_begin(&r.c, t, r.now_ms + 10000, endpoint);
	etcd_tries_at(t, r.now_ms);
	fires(&t->timer, 0, 0);
}

static void fails(struct etcd_tries *t, int64_t after_ms, const char *why)
{
	r.now_ms += after_ms;
	t->http = NULL;
	etcd_tries_elsewhere(t, false, why);
}

/* ---- a request ---- */

static void a_renewal_has_all_its_time_at_the_endpoint_in_use(void **state)
{
	(void)state;
	struct etcd_tries t;
	begin(&t, etcd_client_route(&r.c, false));
	assert_string_equal(etcd_tries_endpoint(&t), "http://a");
	assert_int_equal(r.sent.deadline_ms - r.now_ms, 10000);
	assert_false(r.sent.fresh);
	fails(&t, 0, "refused");
	fires(&t.timer, 0, 0);
	assert_string_equal(etcd_tries_endpoint(&t), "http://b");
	fails(&t, 10000, "timed out");
	assert_string_equal(r.gave_up, "timed out");
}

static void each_endpoint_then_a_pause_until_the_time_is_up(void **state)
{
	(void)state;
	struct etcd_tries t;
	begin(&t, DCS_ANYWHERE);
	assert_string_equal(etcd_tries_endpoint(&t), "http://a");
	assert_int_equal(r.sent.deadline_ms - r.now_ms, 3333);
	assert_false(r.sent.fresh);
	fails(&t, 0, "refused");
	fires(&t.timer, 0, 0);
	assert_string_equal(etcd_tries_endpoint(&t), "http://b");
	fails(&t, 0, "refused");
	fires(&t.timer, 0, 0);
	assert_string_equal(etcd_tries_endpoint(&t), "http://c");
	assert_int_equal(r.members_asked, 0);
	fails(&t, 0, "refused");
	assert_int_equal(r.members_asked, 1);
	fires(&t.timer, 100, 199);
	assert_string_equal(etcd_tries_endpoint(&t), "http://a");
	for (unsigned i = 0; i < 3; i++) {
		fails(&t, 0, "refused");
		fires(&t.timer, i < 2 ? 0 : 200, i < 2 ? 0 : 299);
	}
	assert_string_equal(r.gave_up, "");
	fails(&t, 9900, "timed out");
	assert_string_equal(r.gave_up, "timed out");
	assert_null(r.c.tries);
}

static void one_that_was_sent_to_an_endpoint_asks_each_once(void **state)
{
	(void)state;
	struct etcd_tries t;
	begin(&t, 2);
	assert_string_equal(etcd_tries_endpoint(&t), "http://c");
	assert_true(r.sent.fresh);
	fails(&t, 0, "refused");
	fires(&t.timer, 0, 0);
	fails(&t, 0, "refused");
	fires(&t.timer, 0, 0);
	assert_string_equal(etcd_tries_endpoint(&t), "http://b");
	fails(&t, 0, "refused by all");
	assert_string_equal(r.gave_up, "refused by all");
	assert_int_equal(r.members_asked, 0);
}

static void what_to_do_is_not_hidden_by_a_timeout(void **state)
{
	(void)state;
	struct etcd_tries t;
	begin(&t, 0);
	etcd_tries_elsewhere(&t, true, "no API v2: set --enable-v2");
	fails(&t, 0, "timed out");
	fails(&t, 0, "timed out");
	assert_string_equal(r.gave_up, "no API v2: set --enable-v2");
}

static void an_answer_from_elsewhere_tells_when_the_endpoint_in_use_is_silent(void **state)
{
	(void)state;
	struct etcd_tries silent, other;
	begin(&other, 1);
	r.now_ms++;
	begin(&silent, DCS_ANYWHERE);
	etcd_tries_answered(&other); /* it was sent before: that tells nothing */
	assert_int_equal(r.hosts.current, 0);
	etcd_tries_end(&other);
	r.now_ms++;
	begin(&other, 1);
	etcd_tries_answered(&other);
	assert_int_equal(r.hosts.current, 1);
	assert_int_equal(r.members_asked, 1);
	etcd_tries_drop(&r.c);
	assert_string_equal(r.gave_up, "closed");
	assert_null(r.c.tries);
}

static void a_request_keeps_its_endpoint_in_a_new_list(void **state)
{
	(void)state;
	char list[2][LIMIT_URL] = { "http://d", "http://b" };
	struct etcd_tries t;
	begin(&t, 1);
	r.hosts.current = 1;
	assert_int_equal(etcd_client_route(&r.c, false), DCS_IN_USE);
	etcd_client_renumber(&r.c, list, 2);
	assert_string_equal(etcd_tries_endpoint(&t), "http://b");
	assert_string_equal(etcd_hosts_current(&r.hosts), "http://b");
	assert_int_equal(etcd_client_route(&r.c, true), 0);
	etcd_tries_end(&t);
}

static void without_an_endpoint_it_waits_for_one(void **state)
{
	(void)state;
	struct etcd_tries t;
	r.hosts.count = 0;
	begin(&t, DCS_ANYWHERE);
	assert_int_equal(r.attempts, 0);
	r.hosts.count = 1;
	r.hosts.found(r.hosts.arg);
	fires(&t.timer, 0, 0);
	assert_int_equal(r.attempts, 1);
	etcd_tries_end(&t);
	r.hosts.count = 0;
	begin(&t, DCS_ANYWHERE);
	while (r.gave_up[0] == '\0')
		fires(&t.timer, 1, 1000);
	assert_string_equal(r.gave_up, "no endpoint is known yet");
}

/* ---- the stream ---- */

static void has_read(int64_t revision)
{
	struct dcs_kv *none = calloc(1, sizeof(*none));
	assert_non_null(none);
	assert_true(etcd_stream_is_wanted(&r.c));
	etcd_stream_begin(&r.c, none, 0, revision);
}

static void lines_come_in_pieces(void **state)
{
	(void)state;
	etcd_stream_watch(&r.c, on_view, NULL);
	assert_int_equal(r.reads, 1);
	has_read(7);
	assert_int_equal(r.opened, 1);
	assert_true(r.current);
	assert_true(r.chunk("on", 2, r.arg));
	assert_true(r.chunk("e\n\ntwo\nthr", 10, r.arg));
	assert_string_equal(r.lines, "one|two|");
	assert_true(r.chunk("ee\n", 3, r.arg));
	assert_string_equal(r.lines, "one|two|three|");
}

static void a_message_that_takes_too_long_is_not_parsed(void **state)
{
	(void)state;
	static char piece[65536];
	memset(piece, 'x', sizeof(piece));
	etcd_stream_watch(&r.c, on_view, NULL);
	has_read(7);
	r.now_ms += 60000;
	size_t taken = 0;
	while (taken < LIMIT_DCS_TREE && r.chunk(piece, sizeof(piece), r.arg))
		taken += sizeof(piece);
	/* The longest value that etcd takes, in base64, and not much more. */
	assert_in_range(taken, 2100 * 1024, 4096 * 1024);
	assert_false(r.current);
	fires(&r.c.stream.timer, 0, 0);
	has_read(8);
	assert_true(r.chunk("one\n", 4, r.arg));
	assert_string_equal(r.lines, "one|");
}

static void a_stream_that_ends_is_followed_by_another(void **state)
{
	(void)state;
	static const struct http_reply refused = { .text = "refused" }, ended = { .status = 200 };
	etcd_stream_watch(&r.c, on_view, NULL);
	has_read(7);
	r.now_ms += 60000;
	r.done(&ended, r.arg);
	assert_false(r.current);
	assert_int_equal(r.hosts.current, 0);
	fires(&r.c.stream.timer, 0, 0);
	assert_int_equal(r.reads, 2);
	has_read(8);
	assert_true(r.current);
	r.done(&refused, r.arg); /* as soon as it began */
	assert_int_equal(r.hosts.current, 1);
	fires(&r.c.stream.timer, 1000, 1000);
	assert_int_equal(r.reads, 3);
	etcd_stream_unread(&r.c, "no quorum");
	fires(&r.c.stream.timer, 1000, 1000);
	assert_int_equal(r.reads, 4);
}

static void a_view_that_may_be_old_stays_until_it_is_read(void **state)
{
	(void)state;
	etcd_stream_watch(&r.c, on_view, NULL);
	has_read(7);
	etcd_stream_restart(&r.c, "something is missing");
	assert_true(r.current);
	assert_int_equal(r.cancelled, 1);
	fires(&r.c.stream.timer, 0, 0);
	assert_int_equal(r.reads, 2);
	has_read(8);
	etcd_stream_doubt(&r.c, "nobody answers");
	assert_false(r.current);
	fires(&r.c.stream.timer, 1000, 1000);
	etcd_stream_watch(&r.c, NULL, NULL);
	assert_false(etcd_stream_is_wanted(&r.c));
	assert_int_equal(r.reads, 3);
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		TEST(a_renewal_has_all_its_time_at_the_endpoint_in_use),
		TEST(each_endpoint_then_a_pause_until_the_time_is_up),
		TEST(one_that_was_sent_to_an_endpoint_asks_each_once),
		TEST(what_to_do_is_not_hidden_by_a_timeout),
		TEST(an_answer_from_elsewhere_tells_when_the_endpoint_in_use_is_silent),
		TEST(a_request_keeps_its_endpoint_in_a_new_list),
		TEST(without_an_endpoint_it_waits_for_one),
		TEST(lines_come_in_pieces),
		TEST(a_message_that_takes_too_long_is_not_parsed),
		TEST(a_stream_that_ends_is_followed_by_another),
		TEST(a_view_that_may_be_old_stays_until_it_is_read),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
