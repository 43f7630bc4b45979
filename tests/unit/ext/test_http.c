/* common/ext/http: what is told of a connection that ends without an answer, of a request that
 * cannot be sent, and of the end of an answer. By our own client and by libcurl. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/http.h"
#include "common/ext/http_idle.h"

#define BOUND_MS 8000

static struct rig {
	struct loop loop;
	struct http *http;
	int server, place; /* place: keeps the port ours when nobody listens there */
	int client;	   /* the connection that was accepted last */
	char url[64];
	unsigned requests, silent; /* silent: the number of the one that gets no answer */
	bool dies;		   /* with that one */
	bool hasty;	    /* ends each connection after the answer, without a word about that */
	bool libcurl;	    /* which of the two is asked */
	const char *answer; /* NULL: a short one */
	unsigned connections;
	size_t large, read; /* a body of so many bytes 1 is read to its end before the answer */
	bool narrow;
	bool done;
	char body[64];
	long status;
	bool unsent, too_large;
} r;

static void on_client(struct loop *l, int fd, short revents, void *arg)
{
	(void)revents, (void)arg;
	const char *ok =
		r.answer != NULL ? r.answer : "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
	char q[2048];
	ssize_t n = read(fd, q, sizeof(q));
	for (ssize_t i = 0; i < n; i++)
		r.read += q[i] == 1;
	if (n > 0 && r.read < r.large)
		return;
	if (n > 0 && ++r.requests != r.silent) {
		assert_int_equal(write(fd, ok, strlen(ok)), strlen(ok));
		if (!r.hasty)
			return;
	}
	if (n > 0 && r.dies) {
		loop_fd_remove(l, r.server);
		close(r.server);
		r.server = -1;
	}
	loop_fd_remove(l, fd);
	close(fd);
}

/* The loopback interface takes megabytes at once, a network does not: the other end of c, which is
 * the one that asks, gets a buffer as small as it can be. */
static void shrink_other_end(int c)
{
	struct sockaddr_in peer, name;
	socklen_t len = sizeof(peer);
	int small = 1;
	assert_int_equal(getpeername(c, (struct sockaddr *)&peer, &len), 0);
	for (int fd = 3; fd < 256; fd++) {
		len = sizeof(name);
		if (getsockname(fd, (struct sockaddr *)&name, &len) == 0 &&
			name.sin_family == AF_INET && name.sin_port == peer.sin_port)
			assert_int_equal(
				setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &small, sizeof(small)), 0);
	}
}

static void on_server(struct loop *l, int fd, short revents, void *arg)
{
	(void)revents, (void)arg;
	struct err err = ERR_INIT;
	int c = accept4(fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
	r.connections += c >= 0;
	r.client = c;
	if (c >= 0 && r.narrow)
		shrink_other_end(c);
	if (c >= 0)
		assert_int_equal(loop_fd_set(l, c, POLLIN, on_client, NULL, &err), ERR_OK);
}

static int bound(struct sockaddr_in *a)
{
	socklen_t len = sizeof(*a);
	int one = 1, fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	assert_true(fd >= 0);
	assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one)), 0);
	assert_int_equal(bind(fd, (struct sockaddr *)a, len), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)a, &len), 0);
	return fd;
}

static int set_up(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	struct sockaddr_in a = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	r = (struct rig){ 0 };
	loop_init(&r.loop);
	assert_int_equal(http_new(&r.http, &r.loop, &err), ERR_OK);
	r.place = bound(&a);
	r.server = bound(&a);
	assert_int_equal(listen(r.server, 8), 0);
	assert_int_equal(loop_fd_set(&r.loop, r.server, POLLIN, on_server, NULL, &err), ERR_OK);
	assert_true(str_format(r.url, sizeof(r.url), "http://127.0.0.1:%u/", ntohs(a.sin_port)));
	return 0;
}

static int set_up_libcurl(void **state)
{
	int rc = set_up(state);
	r.libcurl = true;
	return rc;
}

static int tear_down(void **state)
{
	(void)state;
	http_free(r.http);
	if (r.server >= 0) {
		loop_fd_remove(&r.loop, r.server);
		close(r.server);
	}
	close(r.place);
	loop_done(&r.loop);
	return 0;
}

static void on_done(const struct http_reply *reply, void *arg)
{
	(void)arg;
	r.done = true;
	r.status = reply->status;
	r.unsent = reply->unsent;
	r.too_large = reply->too_large;
	snprintf(r.body, sizeof(r.body), "%.*s", (int)reply->len, reply->body);
}

static void put_body(bool once, const char *body, size_t len)
{
	struct err err = ERR_INIT;
	int64_t end_ms = clock_boot_ms() + BOUND_MS;
	struct http_request req = { .method = "PUT",
		.url = r.url,
		.body = body,
		.body_len = len,
		.deadline_ms = end_ms,
		.once = once,
		.redirects_max = r.libcurl }; /* which our own does not follow */
	r.done = false;
	(void)http_send(r.http, &req, on_done, NULL, NULL);
	while (!r.done && clock_boot_ms() < end_ms)
		assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	assert_true(r.done);
}

static void put(bool once)
{
	put_body(once, "x", 1);
}

static void what_may_be_sent_once_is(void **state)
{
	(void)state;
	r.silent = 2;
	put(true);
	assert_int_equal(r.status, 200);
	put(true);
	assert_int_equal(r.status, 0);
	assert_false(r.unsent);
	assert_int_equal(r.requests, 2);
	put(true);
	assert_int_equal(r.status, 200);
}

static void on_counted(const struct http_reply *reply, void *arg)
{
	*(unsigned *)arg += reply->status == 200;
}

/* libcurl would repeat the request over the other kept connection, without opening a socket. */
static void what_may_be_sent_once_takes_no_other_kept_connection(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	unsigned answered = 0;
	int64_t end_ms = clock_boot_ms() + BOUND_MS;
	struct http_request req = {
		.method = "GET", .url = r.url, .deadline_ms = end_ms, .redirects_max = r.libcurl
	};
	for (unsigned i = 0; i < 2; i++)
		(void)http_send(r.http, &req, on_counted, NULL, &answered);
	while (answered < 2 && clock_boot_ms() < end_ms)
		assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	assert_int_equal(answered, 2);
	assert_int_equal(r.connections, 2);
	r.silent = 3;
	put(true);
	assert_int_equal(r.status, 0);
	assert_false(r.unsent);
	assert_int_equal(r.requests, 3);
	assert_int_equal(r.connections, 2);
}

/* The second connection is refused: that says nothing of what went over the first. */
static void what_was_sent_to_a_dying_server(void **state)
{
	(void)state;
	r.silent = 2;
	r.dies = true;
	put(true);
	put(true);
	assert_int_equal(r.status, 0);
	assert_false(r.unsent);
	put(true);
	assert_true(r.unsent);
}

/* A connection that ended while it was idle is not used again, so there is no doubt. */
static void what_finds_a_connection_that_has_ended(void **state)
{
	(void)state;
	r.hasty = true;
	for (unsigned i = 0; i < 3; i++) {
		put(true);
		assert_int_equal(r.status, 200);
	}
	assert_int_equal(r.requests, 3);
}

/* What asks the same at any time does not have to care. */
static void anything_else_is_sent_again(void **state)
{
	(void)state;
	r.silent = 2;
	put(false);
	put(false);
	assert_int_equal(r.status, 200);
	assert_int_equal(r.requests, 3);
}

/* No request at all, and not one without its content. */
static void what_is_too_large_is_not_sent(void **state)
{
	(void)state;
	size_t len = LIMIT_HTTP_BODY + 1;
	AUTO_FREE char *body = calloc(1, len);
	assert_non_null(body);
	put_body(false, body, len);
	assert_int_equal(r.status, 0);
	assert_true(r.unsent);
	assert_int_equal(r.requests, 0);
}

/* etcd sends all keys in one piece; whoever hears that they are too many asks for them in pages. */
static void what_is_announced_too_large(void **state)
{
	(void)state;
	r.answer = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n7000000\r\n{";
	put(false);
	assert_int_equal(r.status, 0);
	assert_true(r.too_large);
}

/* The process was stopped between its decision and now, say. */
static void what_comes_too_late_is_not_sent(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	put(true);
	struct http_request req = { .method = "PUT",
		.url = r.url,
		.body = "x",
		.body_len = 1,
		.deadline_ms = clock_boot_ms() };
	r.done = false;
	(void)http_send(r.http, &req, on_done, NULL, NULL);
	for (unsigned i = 0; i < 20; i++)
		assert_int_equal(loop_turn(&r.loop, 1, &err), ERR_OK);
	assert_true(r.done && r.unsent);
	assert_int_equal(r.status, 0);
	assert_int_equal(r.requests, 1);
}

/* More than the buffers of a connection take at once, also over one that was kept. */
static void what_is_large_is_sent_in_parts(void **state)
{
	(void)state;
	r.narrow = true;
	size_t len = 200000;
	AUTO_FREE char *body = malloc(len);
	assert_non_null(body);
	memset(body, 1, len);
	put(true);
	for (unsigned i = 0; i < 2; i++) {
		r.large = len;
		r.read = 0;
		put_body(true, body, len);
		assert_int_equal(r.status, 200);
	}
	assert_int_equal(r.connections, 1);
	assert_int_equal(r.requests, 3);
}

/* Asked twice each: the second one shows whether the connection was kept. */
static void what_ends_an_answer(void **state)
{
	(void)state;
	static const struct {
		const char *answer;
		long status;
		const char *body;
		unsigned connections;
	} rows[] = {
		{ "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}", 200, "{}", 1 },
		{ "HTTP/1.1 204 No Content\r\n\r\n", 204, "", 1 },
		{ "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
		  "3\r\nabc\r\nA;x=1\r\n0123456789\r\n0\r\n\r\n",
			200, "abc0123456789", 1 },
		{ "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: A\r\n\r\n"
		  "3\r\nabc\r\n0\r\nA: b\r\nC: d\r\n\r\n",
			200, "abc", 1 },
		{ "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\nx", 200, "x",
			2 },
		{ "HTTP/1.1 200 OK\r\nConnection: a, Close\r\nContent-Length: 1\r\n\r\nx", 200, "x",
			2 },
		{ "HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\nx", 200, "x", 2 },
		/* More than was announced: of whom would the rest be? */
		{ "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\nxy", 200, "x", 2 },
		{ "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nz\r\n", 0, "", 2 },
		{ "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\n", 0, "", 2 },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		r.answer = rows[i].answer;
		r.connections = 0;
		http_unanswered(r.http, &(struct http_reply){ .got_nothing = true });
		int64_t now_ms = clock_boot_ms();
		while (clock_boot_ms() == now_ms) /* what is idle since that moment is dropped */
			;
		for (unsigned k = 0; k < 2; k++) {
			put(true);
			assert_int_equal(r.status, rows[i].status);
			assert_string_equal(r.body, rows[i].body);
		}
		assert_int_equal(r.connections, rows[i].connections);
	}
}

static void what_works_is_kept_beside_a_slow_connection(void **state)
{
	(void)state;
	r.answer = "HTTP/1.1 204 No Content\r\n\r\n";
	put(true);
	assert_false(http_needs_patience(r.http, "https://store"));
	http_unanswered(r.http, &(struct http_reply){ .unsent = true, .timed_out = true });
	assert_true(http_needs_patience(r.http, "https://store"));
	assert_false(http_needs_patience(r.http, "http://store"));
	put(true);
	assert_int_equal(r.status, 204);
	assert_int_equal(r.connections, 1);
}

static void what_is_idle_at_a_failure_is_replaced_once(void **state)
{
	(void)state;
	put(true);
	http_unanswered(r.http, &(struct http_reply){ .timed_out = true });
	int64_t now_ms = clock_boot_ms();
	while (clock_boot_ms() == now_ms) /* Our own client compares milliseconds. */
		;
	for (unsigned i = 0; i < 3; i++) {
		put(true);
		assert_int_equal(r.status, 200);
	}
	assert_int_equal(r.requests, 4);
	assert_int_equal(r.connections, 2);
}

static void what_is_under_way_at_a_failure_gets_its_response(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	int64_t end_ms = clock_boot_ms() + BOUND_MS;
	struct http_request req = { .method = "GET",
		.url = r.url,
		.deadline_ms = end_ms,
		.once = true,
		.redirects_max = r.libcurl };
	put(true);
	r.answer = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{";
	r.done = false;
	(void)http_send(r.http, &req, on_done, NULL, NULL);
	while (r.requests < 2 && clock_boot_ms() < end_ms)
		assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	http_unanswered(r.http, &(struct http_reply){ .timed_out = true });
	for (unsigned i = 0; i < 3; i++)
		assert_int_equal(loop_turn(&r.loop, 0, &err), ERR_OK);
	assert_false(r.done);
	assert_int_equal(write(r.client, "}", 1), 1);
	while (!r.done && clock_boot_ms() < end_ms)
		assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	assert_string_equal(r.body, "{}");
	assert_int_equal(r.connections, 1);
}

static bool is_open(int fd)
{
	return fcntl(fd, F_GETFD) >= 0;
}

/* Whoever asks one place again and again closes what has led to others for too long. */
static void what_nobody_asks_for_again(void **state)
{
	(void)state;
	struct http_idle idle = { 0 };
	int a[2], b[2];
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, a), 0);
	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, b), 0);
	http_idle_keep(&idle, "here", a[0], 200000);
	http_idle_keep(&idle, "there", b[0], 1000);
	assert_int_equal(http_idle_take(&idle, "here", 0, 200001), a[0]);
	assert_false(is_open(b[0]));
	/* One that has ended is none, and closed as well. */
	http_idle_keep(&idle, "here", a[0], 200002);
	close(a[1]);
	assert_int_equal(http_idle_take(&idle, "here", 0, 200003), -1);
	assert_false(is_open(a[0]));
	close(b[1]);
}

#define T(fn)                                                                                      \
	cmocka_unit_test_setup_teardown(fn, set_up, tear_down),                                    \
		cmocka_unit_test_setup_teardown(fn, set_up_libcurl, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(what_may_be_sent_once_is),
		T(what_may_be_sent_once_takes_no_other_kept_connection),
		T(what_was_sent_to_a_dying_server),
		T(what_finds_a_connection_that_has_ended),
		T(anything_else_is_sent_again),
		T(what_is_too_large_is_not_sent),
		T(what_comes_too_late_is_not_sent),
		T(what_is_large_is_sent_in_parts),
		T(what_works_is_kept_beside_a_slow_connection),
		T(what_is_idle_at_a_failure_is_replaced_once),
		T(what_is_under_way_at_a_failure_gets_its_response),
		cmocka_unit_test_setup_teardown(what_ends_an_answer, set_up, tear_down),
		cmocka_unit_test_setup_teardown(what_is_announced_too_large, set_up, tear_down),
		cmocka_unit_test(what_nobody_asks_for_again),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
