/* Plain HTTP without libcurl: what a server may answer, and what becomes of it. The server is a
 * child that answers one connection with the bytes of the row. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <arpa/inet.h>
#include <cmocka.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/http_plain.h"

static struct {
	struct loop loop;
	struct http *http;
	bool done;
	struct http_reply got;
	char text[400], body[2000];
} t;

static void on_reply(const struct http_reply *r, void *arg)
{
	(void)arg;
	t.got = *r;
	snprintf(t.text, sizeof(t.text), "%s", r->text);
	snprintf(t.body, sizeof(t.body), "%.*s", (int)r->len, r->body);
	t.done = true;
}

static int listener(unsigned *out_port)
{
	struct sockaddr_in a = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof(a);
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(bind(fd, (struct sockaddr *)&a, sizeof(a)), 0);
	assert_int_equal(listen(fd, 4), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &len), 0);
	*out_port = ntohs(a.sin_port);
	return fd;
}

/* answer NULL: the request itself, in an answer. silent: it is read, and that is all. */
static pid_t serve(int lfd, const char *answer, bool silent)
{
	pid_t pid = fork();
	if (pid != 0)
		return pid;
	char in[4096], out[8192];
	int fd = accept(lfd, NULL, NULL);
	ssize_t n = read(fd, in, sizeof(in) - 1);
	in[n > 0 ? n : 0] = '\0';
	if (silent)
		pause();
	snprintf(out, sizeof(out), "%s%s", answer != NULL ? answer : "HTTP/1.0 200 OK\r\n\r\n",
		answer != NULL ? "" : in);
	if (write(fd, out, strlen(out)) != (ssize_t)strlen(out))
		_exit(1);
	_exit(0);
}

static void ask(const struct http_request *req)
{
	struct err err = ERR_INIT;
	t.done = false;
	(void)http_send(t.http, req, on_reply, NULL, NULL);
	assert_false(t.done); /* never from within */
	for (int64_t end_ms = clock_boot_ms() + 10000; !t.done;) {
		assert_true(clock_boot_ms() < end_ms);
		assert_int_equal(loop_turn(&t.loop, 100, &err), ERR_OK);
	}
}

static void begin(void)
{
	struct err err = ERR_INIT;
	loop_init(&t.loop);
	assert_int_equal(http_new_plain(&t.http, &t.loop, &err), ERR_OK);
}

static void end(void)
{
	http_free(t.http);
	t.http = NULL;
	loop_done(&t.loop);
}

#define CHUNKED "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
#define SIZED	"HTTP/1.1 200 OK\r\nContent-Length: "

static void test_answers(void **state)
{
	(void)state;
	static const struct {
		const char *answer;
		long status;
		const char *body, *text;
	} rows[] = {
		{ "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok and more", 200, "ok", "" },
		{ "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n", 200, "", "" },
		{ "HTTP/1.0 503 Service Unavailable\r\nA: b\r\n\r\nto the\r\n\r\nend", 503,
			"to the\r\n\r\nend", "" },
		{ "HTTP/1.0 200 OK\r\nContent-Length: 10\r\n\r\nhalf", 0, "", "middle" },
		{ "", 0, "", "Empty reply" },
		{ "HTTP/1.0 200 OK\r\nContent-", 0, "", "middle" },
		{ "SSH-2.0-OpenSSH\r\n\r\n", 0, "", "not HTTP/1" },
		{ CHUNKED "2\r\nok\r\n0\r\n\r\n", 200, "ok", "" },
		{ CHUNKED "2\r\nokXX0\r\n\r\n", 0, "", "not HTTP/1" },
		{ CHUNKED "0x2\r\nok\r\n0\r\n\r\n", 0, "", "not HTTP/1" },
		{ CHUNKED "2 x\r\nok\r\n0\r\n\r\n", 0, "", "not HTTP/1" },
		{ "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked \r\n\r\n2\r\nok\r\n0\r\n\r\n", 200,
			"ok", "" },
		{ "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 0, "",
			"not HTTP/1" },
		{ "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n"
		  "HTTP/1.1 200 OK\r\n\r\nok",
			200, "ok", "" },
		{ "HTTP/1.1 100 Continue\r\n\r\n", 0, "", "middle" },
		{ "HTTP/1.1 101 Switching Protocols\r\n\r\n", 0, "", "not HTTP/1" },
		{ "HTTP/1.1 200x\r\n\r\n", 0, "", "not HTTP/1" },
		{ SIZED "2 \t\r\n\r\nok and more", 200, "ok", "" },
		{ SIZED "\r\n 2\r\n\r\nok and more", 200, "ok", "" },
		{ SIZED "2, 2\r\n\r\nok and more", 200, "ok", "" },
		{ SIZED "2\r\nContent-Length: 3\r\n\r\nok!", 0, "", "not HTTP/1" },
		{ SIZED "two\r\n\r\nok", 0, "", "not HTTP/1" },
		{ SIZED "-2\r\n\r\nok", 0, "", "not HTTP/1" },
	};
	begin();
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		char url[64];
		unsigned port;
		int status, lfd = listener(&port);
		pid_t pid = serve(lfd, rows[i].answer, false);
		close(lfd);
		snprintf(url, sizeof(url), "http://127.0.0.1:%u/", port);
		ask(&(struct http_request){
			.method = "GET", .url = url, .deadline_ms = clock_boot_ms() + 5000 });
		assert_int_equal(t.got.status, rows[i].status);
		assert_string_equal(t.body, rows[i].body);
		assert_non_null(strstr(t.text, rows[i].text));
		assert_int_equal(t.got.got_nothing, rows[i].answer[0] == '\0');
		assert_false(t.got.unsent || t.got.timed_out);
		assert_int_equal(waitpid(pid, &status, 0), pid);
		assert_int_equal(status, 0);
	}
	end();
}

static void test_request(void **state)
{
	char url[64], want[400];
	unsigned port;
	int lfd = listener(&port);
	(void)state;
	begin();
	pid_t pid = serve(lfd, NULL, false);
	snprintf(url, sizeof(url), "http://127.0.0.1:%u/v3/kv?a=b", port);
	ask(&(struct http_request){ .method = "POST",
		.url = url,
		.body = "{}",
		.body_len = 2,
		.headers = { "authorization: x" } });
	snprintf(want, sizeof(want),
		"POST /v3/kv?a=b HTTP/1.1\r\nHost: 127.0.0.1:%u\r\nUser-Agent: %s\r\n"
		"Accept: */*\r\nContent-Type: application/json\r\nContent-Length: 2\r\n"
		"Connection: close\r\nauthorization: x\r\n\r\n{}",
		port, HTTP_USER_AGENT);
	assert_string_equal(t.body, want);
	assert_int_equal(waitpid(pid, NULL, 0), pid);
	/* A PUT without a body has a length, by libcurl too. */
	for (unsigned libcurl = 0; libcurl < 2; libcurl++) {
		pid = serve(lfd, NULL, false);
		ask(&(struct http_request){
			.method = "PUT", .url = url, .redirects_max = libcurl });
		assert_non_null(strstr(t.body, "\r\nContent-Length: 0\r\n"));
		assert_int_equal(waitpid(pid, NULL, 0), pid);
	}
	char value[8];
	assert_true(http_header(
		&(struct http_reply){ .headers = "A:  b \t\r\n" }, "a", value, sizeof(value)));
	assert_string_equal(value, "b");
	/* An answer that never comes, and one that is larger than it may be. */
	pid = serve(lfd, NULL, true);
	ask(&(struct http_request){
		.method = "GET", .url = url, .deadline_ms = clock_boot_ms() + 200 });
	assert_true(t.got.timed_out && !t.got.unsent && t.got.status == 0);
	kill(pid, SIGKILL);
	assert_int_equal(waitpid(pid, NULL, 0), pid);
	close(lfd);
	ask(&(struct http_request){ .method = "GET", .url = url });
	assert_true(t.got.unsent && !t.got.timed_out);
	assert_non_null(strstr(t.text, "Connection refused"));
	end();
}

/* The first address of a name has no server. */
static void test_next_address(void **state)
{
	char url[64];
	unsigned port;
	int lfd = listener(&port);
	(void)state;
	begin();
	pid_t pid = serve(lfd, "HTTP/1.0 200 OK\r\n\r\nhere", false);
	close(lfd);
	snprintf(url, sizeof(url), "http://somewhere:%u", port);
	t.done = false;
	struct plain *p = plain_new(&t.loop, &(struct http_request){ .method = "GET", .url = url },
		NULL, 0, on_reply, NULL);
	assert_non_null(p);
	plain_start(p, &(struct dns_answer){ .count = 2, .addrs = { "127.0.0.2", "127.0.0.1" } });
	struct err err = ERR_INIT;
	while (!t.done)
		assert_int_equal(loop_turn(&t.loop, 1000, &err), ERR_OK);
	plain_cancel(p);
	assert_string_equal(t.body, "here");
	assert_int_equal(waitpid(pid, NULL, 0), pid);
	end();
}

static void test_url(void **state)
{
	(void)state;
	static const struct {
		const char *url, *host, *port; /* host NULL: libcurl's */
	} rows[] = { { "http://a/b:7", "a", "80" }, { "http://a:2379", "a", "2379" },
		{ "http://a?x=:1", "a", "80" }, { "http://[::1]:81/", "::1", "81" },
		{ "http://[::1]/", "::1", "80" }, { "https://a/", NULL, NULL },
		{ "http://u:p@a/", NULL, NULL }, { "http://a:/", NULL, NULL },
		{ "http://a:b/", NULL, NULL }, { "http:///x", NULL, NULL },
		{ "http://a%20b/", NULL, NULL }, { "a:80", NULL, NULL } };
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		char host[64], port[8];
		bool ours = plain_url(rows[i].url, host, sizeof(host), port, sizeof(port));
		assert_int_equal(ours, rows[i].host != NULL);
		if (ours) {
			assert_string_equal(host, rows[i].host);
			assert_string_equal(port, rows[i].port);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_answers),
		cmocka_unit_test(test_request), cmocka_unit_test(test_next_address),
		cmocka_unit_test(test_url) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
