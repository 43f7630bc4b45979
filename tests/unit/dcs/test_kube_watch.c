/* common/dcs/kube_watch over a server that answers as the test says: who has been blind for long
 * gives the leader time, and a quiet watch is not asked about without end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#define kube_call   fake_call
#define http_send   fake_send
#define http_cancel fake_cancel
#include "common/dcs/kubernetes/watch.c"

static struct loop loop;
static struct kube_request asked[4];
static unsigned count, streams;

void fake_call(struct kube *k, const struct kube_request *req)
{
	(void)k;
	assert_true(count < ARRAY_LEN(asked));
	asked[count++] = *req;
}

struct http_call *fake_send(struct http *h, const struct http_request *req, http_done_fn done,
	http_chunk_fn chunk, void *arg)
{
	(void)h, (void)req, (void)done, (void)chunk, (void)arg;
	streams++;
	return (struct http_call *)&streams;
}

void fake_cancel(struct http_call *c)
{
	(void)c;
}

/* The oldest request. */
static void answer(struct kube *k, long status, const char *body)
{
	struct kube_request req = asked[0];
	assert_true(count > 0);
	memmove(asked, asked + 1, --count * sizeof(*asked));
	json_auto_t *doc = body != NULL ? json_loads(body, 0, NULL) : NULL;
	req.fn(k, &(struct kube_said){ .status = status, .body = doc, .text = "" }, req.arg);
}

#define LEADER                                                                                     \
	"{\"metadata\":{\"name\":\"it\",\"resourceVersion\":\"7\",\"annotations\":{\"leader\":"    \
	"\"b\",\"acquireTime\":\"1\",\"renewTime\":\"1\",\"ttl\":\"30\"}}}"
#define LIST(items) "{\"metadata\":{\"resourceVersion\":\"9\"},\"items\":[" items "]}"

static void on_view(const struct dcs_watch_event *ev, void *arg)
{
	(void)arg;
	cluster_free(ev->cluster);
}

static int set_up(void **state)
{
	struct kube *k = calloc(1, sizeof(*k));
	assert_non_null(k);
	loop_init(&loop);
	k->l.loop = &loop;
	k->l.transport = &kube_transport;
	k->l.ttl_ms = 30000;
	assert_true(str_copy(k->l.name, sizeof(k->l.name), "a") &&
		    str_copy(k->kinds[KUBE_LEADER].name, KUBE_NAME, "it"));
	for (unsigned i = 0; i < 2; i++) {
		k->streams[i].k = k;
		k->streams[i].kind = i == 1 ? "pods" : "endpoints";
		k->streams[i].buf.max = 65536;
	}
	count = streams = 0;
	kube_watch((struct dcs *)k, on_view, NULL);
	answer(k, 200, LIST(LEADER));
	answer(k, 200, LIST(""));
	assert_int_equal(streams, 2);
	assert_true(k->l.view.current);
	*state = k;
	return 0;
}

static int tear_down(void **state)
{
	kube_close(*state);
	loop_done(&loop);
	return 0;
}

static bool leader_ended(const struct kube *k)
{
	return kube_leader_ended(k, k->kinds[KUBE_LEADER].doc);
}

/* The server has been away since the question was sent, not since that was given up. */
static void blind_since_the_question(void **state)
{
	struct kube *k = *state;
	int64_t now_ms = clock_boot_ms();
	k->record.since_ms = now_ms - 31000;
	k->streams[0].heard_ms = now_ms - 31000;
	assert_true(leader_ended(k));
	look_at_leader(k, now_ms - 16000);
	assert_int_equal(count, 1);
	answer(k, 0, NULL);
	assert_false(k->l.view.current);
	list(&k->streams[0]);
	answer(k, 200, LIST(LEADER));
	assert_true(k->l.view.current);
	assert_false(leader_ended(k));
}

/* There is no leader, or a dead one, for hours. */
static void looks_keep_their_distance(void **state)
{
	struct kube *k = *state;
	int64_t now_ms = clock_boot_ms();
	k->record.since_ms = k->streams[0].heard_ms = now_ms - 90000;
	look_at_leader(k, now_ms);
	answer(k, 200, LEADER);
	look_at_leader(k, now_ms + 5000);
	assert_int_equal(count, 0);
	look_at_leader(k, now_ms + 15000);
	answer(k, 404, NULL);
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(blind_since_the_question),
		T(looks_keep_their_distance),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
