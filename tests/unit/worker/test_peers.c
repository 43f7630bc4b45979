/* Questions to other members: what the rules ask and what a task or a request asks at the same time
 * do not end each other (worker/peers). Real HTTP over loopback; the test plays the member. */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/http.h"
#include "common/ext/json.h"
#include "worker/requests/parts.h"
#include "worker/worker.h"

#define BOUND_MS 5000

struct member_b {
	int fd;
	int asked, told; /* connections with GET /patroni, with POST /failsafe */
	bool named;	 /* the last request has named b as its recipient */
};

static unsigned ended_aside;

static void aside_done(void *arg)
{
	(void)arg;
	ended_aside++;
}

static void turn(struct worker *w)
{
	struct err err = ERR_INIT;
	assert_int_equal(loop_turn(&w->g.loop, 20, &err), ERR_OK);
}

static int listen_on(char *url, size_t len, const char *path)
{
	struct sockaddr_in a = { .sin_family = AF_INET };
	socklen_t n = sizeof(a);
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	assert_true(fd >= 0);
	a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	assert_int_equal(bind(fd, (struct sockaddr *)&a, sizeof(a)), 0);
	assert_int_equal(listen(fd, 8), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &n), 0);
	assert_true(str_format(url, len, "http://127.0.0.1:%d/%s", ntohs(a.sin_port), path));
	return fd;
}

/* Which question came on the next connection. */
static void take(struct worker *w, struct member_b *b)
{
	char text[2000];
	int64_t until = clock_boot_ms() + BOUND_MS;
	int fd = -1;
	while ((fd = accept(b->fd, NULL, NULL)) < 0) {
		assert_true(clock_boot_ms() < until);
		turn(w);
	}
	ssize_t n = 0;
	while ((n = recv(fd, text, sizeof(text) - 1, MSG_DONTWAIT)) <= 0) {
		assert_true(clock_boot_ms() < until);
		turn(w);
	}
	text[n] = '\0';
	b->named = strstr(text, "\"to\":{\"name\":\"b\"") != NULL;
	if (strncmp(text, "GET", 3) == 0)
		b->asked = fd;
	else if (strncmp(text, "POST", 4) == 0)
		b->told = fd;
	else
		fail_msg("not a question: %s", text);
}

static void reply(int fd, const char *body)
{
	char text[400];
	int n = snprintf(text, sizeof(text),
		"HTTP/1.0 200 OK\r\nContent-Length: %zu\r\nConnection: close\r\n\r\n%s",
		strlen(body), body);
	assert_int_equal(write(fd, text, (size_t)n), n);
	assert_int_equal(close(fd), 0);
}

static struct worker *worker_new(struct member_b *b)
{
	struct err err = ERR_INIT;
	struct worker *w = calloc(1, sizeof(*w));
	assert_non_null(w);
	w->g.mem = &w->mem;
	inbox_open(w);
	loop_init(&w->g.loop);
	assert_int_equal(http_new(&w->g.http, &w->g.loop, &err), ERR_OK);
	w->g.set.ttl_ms = 30000;
	memcpy(w->g.welcome.name, "a", 2);
	w->store.c = cluster_new();
	assert_non_null(w->store.c);
	w->store.c->members = calloc(1, sizeof(*w->store.c->members));
	w->store.c->failsafe = calloc(2, sizeof(*w->store.c->failsafe));
	assert_true(w->store.c->members != NULL && w->store.c->failsafe != NULL);
	w->store.c->member_count = 1;
	w->store.c->failsafe_count = 2;
	w->store.c->failsafe_present = true;
	memcpy(w->store.c->members[0].name, "b", 2);
	memcpy(w->store.c->failsafe[0].name, "a", 2);
	memcpy(w->store.c->failsafe[1].name, "b", 2);
	*b = (struct member_b){ .asked = -1, .told = -1 };
	b->fd = listen_on(w->store.c->members[0].api_url, LIMIT_URL, "patroni");
	memcpy(w->store.c->failsafe[1].api_url, w->store.c->members[0].api_url, LIMIT_URL);
	ended_aside = 0;
	return w;
}

static void worker_drop(struct worker *w, struct member_b *b)
{
	assert_int_equal(close(b->fd), 0);
	http_free(w->g.http);
	loop_done(&w->g.loop);
	cluster_free(w->store.c);
	free(w);
}

static const char names[1][LIMIT_NAME] = { "b" };

/* A switchover is asked for, and while its candidates are asked the store goes away: the answer to
 * the failsafe round reaches the rules, the answer about the candidate reaches the request. */
static void test_failsafe_round_beside_a_request(void **state)
{
	(void)state;
	struct member_b b;
	struct worker *w = worker_new(&b);
	int64_t until = clock_boot_ms() + BOUND_MS;
	assert_true(peers_ask_aside(&w->peers, names, 1, aside_done, NULL, NULL));
	assert_false(peers_ask_aside(&w->peers, names, 1, aside_done, NULL, NULL));
	wake_await(&w->g, AWAIT_FAILSAFE);
	peers_failsafe_round(&w->peers, NULL, 0, "postgres://a/postgres", NULL, 0, 0);
	take(w, &b);
	take(w, &b);
	assert_true(b.asked >= 0 && b.told >= 0);
	reply(b.told, "Accepted");
	while (!w->g.wake.result.present) {
		assert_true(clock_boot_ms() < until);
		turn(w);
	}
	assert_true(w->g.wake.result.failsafe_ok);
	assert_int_equal(ended_aside, 0);
	assert_true(w->peers.aside.running);
	reply(b.asked, "{\"role\":\"replica\",\"xlog\":{\"received_location\":7,"
		       "\"replayed_location\":6},\"timeline\":3}");
	while (ended_aside == 0) {
		assert_true(clock_boot_ms() < until);
		turn(w);
	}
	assert_int_equal(w->peers.aside.count, 1);
	assert_true(w->peers.aside.peers[0].answered);
	assert_int_equal(w->peers.aside.peers[0].position, 7);
	assert_false(w->peers.aside.running);
	worker_drop(w, &b);
}

static void test_failsafe_request_names_its_recipient(void **state)
{
	(void)state;
	struct member_b b;
	struct worker *w = worker_new(&b);
	int64_t until = clock_boot_ms() + BOUND_MS;
	wake_await(&w->g, AWAIT_FAILSAFE);
	peers_failsafe_round(&w->peers, NULL, 0, "postgres://a/postgres", NULL, 0, 0);
	take(w, &b);
	assert_true(b.named);
	reply(b.told, "Accepted");
	while (!w->g.wake.result.present) {
		assert_true(clock_boot_ms() < until);
		turn(w);
	}
	worker_drop(w, &b);
}

static void test_who_is_the_recipient(void **state)
{
	(void)state;
	static const struct {
		const char *name, *scope, *space;
		bool another;
	} rows[] = { { "a", "shop", "prod", false }, { NULL, NULL, NULL, false },
		{ "b", "shop", "prod", true }, { "a", "mail", "prod", true },
		{ "a", "shop", "test", true } };
	struct member_b b;
	struct worker *w = worker_new(&b);
	json_auto_t *tree = json_pack("{s:{s:s}}", "kubernetes", "namespace", "prod");
	w->g.tree = tree;
	memcpy(w->g.welcome.scope, "shop", 5);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		json_auto_t *request = json_pack("{s:{s:s*,s:s*,s:s*}}", "to", "name", rows[i].name,
			"scope", rows[i].scope, "kubernetes_namespace", rows[i].space);
		if (peers_is_for_another(&w->g, request) != rows[i].another)
			fail_msg("row %u", i);
	}
	worker_drop(w, &b);
}

/* The rules ask again: what was asked before does not count any more. */
static void test_late_answer_does_not_count(void **state)
{
	(void)state;
	struct member_b b;
	struct worker *w = worker_new(&b);
	int64_t until = clock_boot_ms() + BOUND_MS;
	wake_await(&w->g, AWAIT_PEERS);
	peers_poll(&w->peers, names, 1);
	take(w, &b);
	int late = b.asked;
	peers_poll(&w->peers, names, 1);
	reply(late, "{\"role\":\"primary\",\"xlog\":{\"location\":99}}");
	take(w, &b);
	assert_false(w->g.wake.result.present);
	reply(b.asked, "{\"role\":\"replica\",\"xlog\":{\"received_location\":7}}");
	while (!w->g.wake.result.present) {
		assert_true(clock_boot_ms() < until);
		turn(w);
	}
	assert_int_equal(w->peers.round.peers[0].position, 7);
	assert_true(w->peers.round.peers[0].in_recovery);
	worker_drop(w, &b);
}

static void test_redirect_is_no_position(void **state)
{
	(void)state;
	static const char moved[] =
		"HTTP/1.0 307 Moved\r\n\r\n{\"xlog\":{\"received_location\":7}}";
	struct member_b b;
	struct worker *w = worker_new(&b);
	int64_t until = clock_boot_ms() + BOUND_MS;
	assert_true(peers_ask_aside(&w->peers, names, 1, aside_done, NULL, NULL));
	take(w, &b);
	assert_int_equal(write(b.asked, moved, strlen(moved)), strlen(moved));
	assert_int_equal(close(b.asked), 0);
	while (ended_aside == 0) {
		assert_true(clock_boot_ms() < until);
		turn(w);
	}
	assert_false(w->peers.aside.peers[0].answered);
	worker_drop(w, &b);
}

/* A pod of another cluster, with the same scope and name, has got the member's address. */
static void test_member_of_another_cluster(void **state)
{
	(void)state;
	static const struct {
		const char *role, *more;
		bool counts;
	} rows[] = {
		{ "replica", "\"database_system_identifier\":\"7000000001\"", true },
		{ "replica", "\"database_system_identifier\":\"7000000002\"", false },
		{ "primary", "\"database_system_identifier\":\"7000000002\"", true },
		{ "primary", "\"kubernetes_namespace\":\"prod\"", true },
		{ "primary", "\"kubernetes_namespace\":\"staging\"", false },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct member_b b;
		struct worker *w = worker_new(&b);
		json_auto_t *tree = json_pack("{s:{s:s}}", "kubernetes", "namespace", "prod");
		char body[200];
		int64_t until = clock_boot_ms() + BOUND_MS;
		w->g.tree = tree;
		w->store.c->member_count = 0; /* Only /failsafe still has the address. */
		w->store.c->init_present = true;
		memcpy(w->store.c->init, "7000000001", 11);
		assert_true(str_format(body, sizeof(body),
			"{\"role\":\"%s\",\"xlog\":{\"received_location\":7},%s}", rows[i].role,
			rows[i].more));
		assert_true(peers_ask_aside(&w->peers, names, 1, aside_done, NULL, NULL));
		take(w, &b);
		reply(b.asked, body);
		while (ended_aside == 0) {
			assert_true(clock_boot_ms() < until);
			turn(w);
		}
		if (w->peers.aside.peers[0].answered != rows[i].counts)
			fail_msg("row %u", i);
		worker_drop(w, &b);
	}
}

/* Nobody has an address: the end comes all the same, and from the loop. */
static void test_nobody_to_ask(void **state)
{
	(void)state;
	struct member_b b;
	struct worker *w = worker_new(&b);
	w->store.c->members[0].api_url[0] = w->store.c->failsafe[1].api_url[0] = '\0';
	assert_true(peers_ask_aside(&w->peers, names, 1, aside_done, NULL, NULL));
	assert_int_equal(ended_aside, 0);
	turn(w);
	assert_int_equal(ended_aside, 1);
	assert_false(w->peers.aside.peers[0].answered);
	worker_drop(w, &b);
}

static enum log_level silence_level;

static void on_log(const struct log_record *r)
{
	if (str_starts(r->text, "member b does not answer"))
		silence_level = r->level;
}

/* No position of one that says that it stops or starts is no fault; of one that runs it is. */
static void test_silence_of_one_that_stops(void **state)
{
	static const struct {
		const char *in_key, *answer;
		enum log_level level;
	} rows[] = { { "running", "{\"state\":\"stopping\"}", LOG_INFO },
		{ "starting", "", LOG_INFO }, { "running", "", LOG_WARNING },
		{ "starting", "{\"state\":\"running\"}", LOG_WARNING },
		{ "running", "{\"state\":\"start failed\"}", LOG_WARNING } };
	(void)state;
	log_set_sink(on_log);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct member_b b;
		struct worker *w = worker_new(&b);
		struct member *m = &w->store.c->members[0];
		assert_true(str_copy(m->state, sizeof(m->state), rows[i].in_key));
		silence_level = LOG_DEBUG;
		peers_poll(&w->peers, names, 1);
		take(w, &b);
		if (rows[i].answer[0] != '\0')
			reply(b.asked, rows[i].answer);
		else
			assert_int_equal(close(b.asked), 0);
		while (w->peers.round.running) /* it has a deadline */
			turn(w);
		assert_int_equal(silence_level, rows[i].level);
		worker_drop(w, &b);
	}
	log_set_sink(NULL);
}

/* A switchover that nobody can take: the answer names each candidate and what is in its way; tags
 * alone leave the line that scripts compare. */
static void test_refused_handover_names_candidates(void **state)
{
	static const char line[] = "switchover is not possible: no good candidates have been found";
	static struct ipc_rx rx;
	(void)state;
	for (int tagged = 0; tagged < 2; tagged++) {
		struct member_b b;
		struct worker *w = worker_new(&b);
		struct err err = ERR_INIT;
		struct ipc_msg m;
		int pair[2];
		int64_t until = clock_boot_ms() + BOUND_MS;
		assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, pair), 0);
		w->g.link.api_fd = pair[0];
		memcpy(w->store.c->leader, "a", 2);
		json_auto_t *body = json_pack("{s:s}", "leader", "a");
		if (tagged == 0) {
			assert_int_equal(close(b.fd), 0); /* nobody listens at its address */
			b.fd = dup(pair[0]);
		}
		requests_handover(&w->requests, 7, API_SWITCHOVER, body);
		if (tagged == 1) {
			take(w, &b);
			reply(b.asked, "{\"role\":\"replica\",\"xlog\":{\"received_location\":7},"
				       "\"tags\":{\"nofailover\":true}}");
		}
		while (ipc_recv(pair[1], ROLE_WORKER, ROLE_API, &rx, &m, &err) != ERR_OK) {
			assert_true(clock_boot_ms() < until);
			turn(w);
		}
		assert_int_equal(m.id, 7);
		assert_int_equal(((const struct msg_api_answer *)m.payload)->status, 412);
		char text[1000];
		assert_true(str_copy_n(text, sizeof(text), m.tail, m.tail_len));
		if (tagged == 1)
			assert_string_equal(text, line);
		else if (!str_starts(text, line) ||
			 strstr(text, ": b does not answer: http://127.0.0.1:") == NULL ||
			 strstr(text, "onnect") == NULL)
			fail_msg("%s", text);
		assert_int_equal(close(pair[0]) | close(pair[1]), 0);
		worker_drop(w, &b);
	}
}

/* An empty text below ctl is no value: it does not hide what restapi has. */
static void test_access(void **state)
{
	static const struct {
		const char *ctl, *user, *password, *cert, *cacert;
	} rows[] = {
		{ "{}", "r", "s", NULL, NULL },
		{ "{'certfile':'','keyfile':'','cacert':'','authentication':{'username':'',"
		  "'password':''}}",
			"r", "s", NULL, NULL },
		{ "{'certfile':'/c','cacert':''}", "r", "s", "/c", "/ca" },
		{ "{'certfile':'/c','cacert':'/"
		  "d','authentication':{'username':'u','password':'p'}}",
			"u", "p", "/c", "/d" },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		char text[400];
		struct err err = ERR_INIT;
		struct http_request req = { 0 };
		assert_true(str_format(text, sizeof(text),
			"{'restapi':{'cafile':'/ca','authentication':{'username':'r','password':"
			"'s'}},'ctl':%s}",
			rows[i].ctl));
		for (char *p = text; *p != '\0'; p++)
			*p = *p == '\'' ? '"' : *p;
		json_auto_t *tree = json_read(text, strlen(text), &err);
		assert_non_null(tree);
		peers_access(tree, &req);
		assert_string_equal(req.user, rows[i].user);
		assert_string_equal(req.password, rows[i].password);
		assert_true(str_eq(req.tls.cert, rows[i].cert) || req.tls.cert == rows[i].cert);
		assert_true(
			str_eq(req.tls.cacert, rows[i].cacert) || req.tls.cacert == rows[i].cacert);
		assert_null(req.tls.key);
		assert_int_equal(req.tls.verify,
			rows[i].cert != NULL ? HTTP_VERIFY_CHAIN : HTTP_VERIFY_NONE);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_failsafe_round_beside_a_request),
		cmocka_unit_test(test_failsafe_request_names_its_recipient),
		cmocka_unit_test(test_who_is_the_recipient),
		cmocka_unit_test(test_late_answer_does_not_count),
		cmocka_unit_test(test_redirect_is_no_position),
		cmocka_unit_test(test_member_of_another_cluster),
		cmocka_unit_test(test_nobody_to_ask),
		cmocka_unit_test(test_silence_of_one_that_stops),
		cmocka_unit_test(test_refused_handover_names_candidates),
		cmocka_unit_test(test_access),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
