/* common/ext/dns below the HTTP client: which address a request goes to after a name has moved.
 * The test is the name server and two web servers, on loopback. By our own client and by libcurl.
 */
#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/http.h"

#define BOUND_MS 20000
#define NAME	 "b.it.test"
#define OLD	 2 /* 127.0.0.2 */
#define NEW	 3
#define ABSENT	 0

static struct rig {
	struct loop loop;
	struct http *http;
	bool libcurl;
	int name_server, web[NEW + 1], fds[32];
	unsigned fd_count, port;
	uint8_t address, ttl_s;
	bool mute;
	unsigned queries;
	bool done;
	int answered_by; /* 0 = by no server */
} t;

static void on_query(struct loop *l, int fd, short revents, void *arg)
{
	(void)l, (void)revents, (void)arg;
	uint8_t q[512];
	struct sockaddr_in from;
	socklen_t len = sizeof(from);
	ssize_t got = recvfrom(fd, q, sizeof(q) - 16, 0, (struct sockaddr *)&from, &len);
	assert_true(got > 16);
	size_t at = 12 + strlen((char *)q + 12) + 5;
	bool type_a = q[at - 3] == 1;
	const uint8_t record[] = { 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, t.ttl_s, 0, 4, 127, 0, 0,
		t.address };
	t.queries += type_a;
	if (t.mute)
		return;
	q[2] = 0x85;
	q[3] = t.address != ABSENT ? 0x80 : 0x83;
	memset(q + 6, 0, 6);
	if (type_a && t.address != ABSENT) {
		q[7] = 1;
		memcpy(q + at, record, sizeof(record));
		at += sizeof(record);
	}
	assert_int_equal(sendto(fd, q, at, 0, (struct sockaddr *)&from, len), at);
}

static int own(int fd)
{
	assert_true(fd >= 0 && t.fd_count < ARRAY_LEN(t.fds));
	return t.fds[t.fd_count++] = fd;
}

/* The body is the last byte of the server's address; the connection stays open. */
static void on_request(struct loop *l, int fd, short revents, void *arg)
{
	(void)revents;
	char text[2048];
	if (read(fd, text, sizeof(text)) <= 0) {
		loop_fd_remove(l, fd);
		return;
	}
	int n = snprintf(text, sizeof(text), "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n%d",
		(int)((int *)arg - t.web));
	assert_int_equal(write(fd, text, (size_t)n), n);
}

static void on_connection(struct loop *l, int fd, short revents, void *arg)
{
	(void)revents;
	struct err err = ERR_INIT;
	int c = own(accept4(fd, NULL, NULL, SOCK_CLOEXEC));
	assert_int_equal(loop_fd_set(l, c, POLLIN, on_request, arg, &err), ERR_OK);
}

static struct sockaddr_in place(int last, unsigned port)
{
	return (struct sockaddr_in){ .sin_family = AF_INET,
		.sin_port = htons((uint16_t)port),
		.sin_addr.s_addr = htonl(0x7f000000U + (unsigned)last) };
}

static int bound(int type, int last, unsigned *port)
{
	struct sockaddr_in a = place(last, *port);
	socklen_t len = sizeof(a);
	int fd = own(socket(AF_INET, type | SOCK_CLOEXEC, 0));
	assert_int_equal(bind(fd, (struct sockaddr *)&a, len), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &len), 0);
	*port = ntohs(a.sin_port);
	return fd;
}

static void serve(int last)
{
	struct err err = ERR_INIT;
	assert_int_equal(listen(t.web[last], 8), 0);
	assert_int_equal(
		loop_fd_set(&t.loop, t.web[last], POLLIN, on_connection, &t.web[last], &err),
		ERR_OK);
}

/* With a full accept queue the kernel drops each SYN, as if the host were gone. */
static void fall_silent(int last)
{
	struct sockaddr_in a = place(last, t.port);
	assert_int_equal(listen(t.web[last], 0), 0);
	int fd = own(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
	assert_int_equal(connect(fd, (struct sockaddr *)&a, sizeof(a)), 0);
	assert_int_equal(
		poll(&(struct pollfd){ .fd = t.web[last], .events = POLLIN }, 1, BOUND_MS), 1);
}

#define UNTIL(condition)                                                                           \
	for (int64_t end_ms = clock_boot_ms() + BOUND_MS; !(condition);) {                         \
		struct err turn_err = ERR_INIT;                                                    \
		assert_true(clock_boot_ms() < end_ms);                                             \
		assert_int_equal(loop_turn(&t.loop, 20, &turn_err), ERR_OK);                       \
	}

static void on_found(const struct dns_answer *a, void *arg)
{
	*(struct dns_answer *)arg = *a;
	t.done = true;
}

static void resolve(void)
{
	struct dns_answer a;
	t.done = false;
	dns_lookup_anew(http_dns(t.http), NAME, on_found, &a);
	UNTIL(t.done);
	assert_int_equal(a.count, 1);
}

/* The name is cached with the old address, where no server listens, and has the new one. */
static int set_up(void **state)
{
	struct err err = ERR_INIT;
	unsigned port = 0;
	char server[32];
	t = (struct rig){ .libcurl = *state != NULL, .address = OLD, .ttl_s = 250 };
	loop_init(&t.loop);
	assert_int_equal(http_new(&t.http, &t.loop, &err), ERR_OK);
	t.name_server = bound(SOCK_DGRAM, 1, &port);
	assert_int_equal(loop_fd_set(&t.loop, t.name_server, POLLIN, on_query, NULL, &err), ERR_OK);
	assert_true(str_format(server, sizeof(server), "127.0.0.1:%u", port));
	assert_int_equal(dns_set_servers(http_dns(t.http), server, &err), ERR_OK);
	t.web[OLD] = bound(SOCK_STREAM, OLD, &t.port);
	t.web[NEW] = bound(SOCK_STREAM, NEW, &t.port);
	serve(NEW);
	resolve();
	t.address = NEW;
	t.queries = 0;
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	http_free(t.http);
	loop_done(&t.loop);
	for (unsigned i = 0; i < t.fd_count; i++)
		close(t.fds[i]);
	return 0;
}

static void on_reply(const struct http_reply *r, void *arg)
{
	(void)arg;
	t.answered_by = r->status == 200 ? r->body[0] - '0' : 0;
	t.done = true;
}

enum peer { DCS, MEMBER };

static struct http_call *send_to(enum peer peer, int64_t budget_ms)
{
	char url[64];
	assert_true(str_format(url, sizeof(url), "http://" NAME ":%u/", t.port));
	t.done = false;
	return http_send(t.http,
		&(struct http_request){ .method = "GET",
			.url = url,
			.deadline_ms = clock_boot_ms() + budget_ms,
			.connect_ms = budget_ms,
			.resolve_first = peer == MEMBER,
			.redirects_max = t.libcurl },
		on_reply, NULL, NULL);
}

static int ask(enum peer peer)
{
	send_to(peer, BOUND_MS / 2);
	UNTIL(t.done);
	return t.answered_by;
}

/* Another host has the old address, and a connection to it was used a moment ago. */
static void a_member_is_asked_where_it_is_now(void **state)
{
	(void)state;
	serve(OLD);
	t.address = OLD;
	assert_int_equal(ask(MEMBER), OLD);
	t.address = NEW;
	assert_int_equal(ask(MEMBER), NEW);
	t.address = OLD;
	resolve();
	t.address = ABSENT;
	assert_int_equal(ask(MEMBER), 0);
}

static void the_old_address_serves_without_a_name_server(void **state)
{
	(void)state;
	serve(OLD);
	t.mute = true;
	assert_int_equal(ask(MEMBER), OLD);
	assert_int_equal(t.queries, 1); /* before the query was repeated */
}

/* The name server loses all queries until the old address has been tried. */
static void late_answer(void)
{
	t.mute = true;
	send_to(MEMBER, BOUND_MS / 2);
	UNTIL(t.done || t.queries >= 2);
	t.mute = false;
	UNTIL(t.done);
	assert_int_equal(t.answered_by, NEW);
}

static void a_late_answer_counts_after_a_refusal(void **state)
{
	(void)state;
	late_answer();
}

static void a_late_answer_counts_after_silence(void **state)
{
	(void)state;
	fall_silent(OLD);
	late_answer();
}

static void a_failure_waits_no_longer_than_its_deadline(void **state)
{
	(void)state;
	t.mute = true;
	send_to(MEMBER, 400);
	UNTIL(t.done);
	assert_int_equal(t.answered_by, 0);
	assert_true(t.queries <= 2);
	/* A call that is cancelled while it waits is not touched by the answer. */
	t.queries = 0;
	struct http_call *c = send_to(MEMBER, BOUND_MS);
	UNTIL(t.queries >= 3);
	http_cancel(c);
	t.mute = false;
	resolve();
}

static void a_dcs_request_leaves_a_silent_address(void **state)
{
	(void)state;
	fall_silent(OLD);
	assert_int_equal(ask(DCS), NEW);
}

static void a_dcs_request_is_repeated_at_the_new_address(void **state)
{
	(void)state;
	assert_int_equal(ask(DCS), 0);
	UNTIL(!dns_is_expired(http_dns(t.http), NAME));
	assert_int_equal(ask(DCS), NEW);
}

/* Counted in turns of the loop that do not sleep, so a busy machine does not matter. */
static void a_dcs_request_never_waits_for_a_name_server(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	t.mute = true;
	dns_doubt(http_dns(t.http), NAME);
	for (int wanted = 0; wanted <= OLD; wanted += OLD) {
		if (wanted == OLD)
			serve(OLD);
		send_to(DCS, BOUND_MS);
		for (unsigned i = 0; i < 30 && !t.done; i++)
			assert_int_equal(loop_turn(&t.loop, 2, &err), ERR_OK);
		assert_true(t.done);
		assert_int_equal(t.answered_by, wanted);
	}
}

static bool is_cached_as(const char *address)
{
	struct dns_answer a;
	t.done = false;
	dns_lookup_cached(http_dns(t.http), NAME, on_found, &a);
	UNTIL(t.done);
	return dns_has(&a, address);
}

static void the_ttl_is_honoured(void **state)
{
	(void)state;
	assert_true(is_cached_as("127.0.0.2"));
	assert_int_equal(t.queries, 0);
	t.ttl_s = 1;
	resolve();
	t.address = OLD;
	UNTIL(is_cached_as("127.0.0.2"));
}

#define T(fn)                                                                                      \
	cmocka_unit_test_setup_teardown(fn, set_up, tear_down),                                    \
		cmocka_unit_test_prestate_setup_teardown(fn, set_up, tear_down, &t)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(a_member_is_asked_where_it_is_now),
		T(the_old_address_serves_without_a_name_server),
		T(a_late_answer_counts_after_a_refusal),
		T(a_late_answer_counts_after_silence),
		T(a_failure_waits_no_longer_than_its_deadline),
		T(a_dcs_request_leaves_a_silent_address),
		T(a_dcs_request_is_repeated_at_the_new_address),
		T(a_dcs_request_never_waits_for_a_name_server),
		cmocka_unit_test_setup_teardown(the_ttl_is_honoured, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
