/* common/dcs/etcd3_answer: what each version of etcd says, and what else may answer on its port. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/err.h"
#include "common/dcs/etcd/v3/response.h"
#include "common/ext/json.h"

#define ELSEWHERE ETCD_SAYS_ELSEWHERE
#define REFUSED	  ETCD_SAYS_REFUSED

static const struct row {
	long status;
	const char *body;
	enum etcd_verdict verdict;
	bool undone;
	const char *hint; /* a part of it; NULL: none is needed */
} rows[] = {
	{ 200, "{\"header\":{\"revision\":\"3\"}}", ETCD_SAYS_OK, false, NULL },
	/* A learner: 3.4 and 3.5, then 3.6. */
	{ 503,
		"{\"error\":\"etcdserver: rpc not supported for "
		"learner\",\"message\":\"etcdserver: "
		"rpc not supported for learner\",\"code\":14}",
		ELSEWHERE, true, "learner" },
	{ 400,
		"{\"code\":9, \"message\":\"etcdserver: rpc not supported for learner\", "
		"\"details\":[]}",
		ELSEWHERE, true, "learner" },
	{ 400, "{\"code\":9,\"message\":\"something of a later version\",\"details\":[]}",
		ELSEWHERE, true, NULL },
	/* A server that stops in an orderly way: 3.4, 3.6, 3.5. The write may have been done. */
	{ 408,
		"{\"error\":\"grpc: the client connection is closing\",\"message\":\"grpc: the "
		"client "
		"connection is closing\",\"code\":1}",
		ELSEWHERE, false, NULL },
	{ 499, "{\"code\":1,\"message\":\"grpc: the client connection is closing\",\"details\":[]}",
		ELSEWHERE, false, NULL },
	{ 503, "{\"error\":\"etcdserver: server stopped\",\"code\":14}", ELSEWHERE, false, NULL },
	{ 503, "{\"error\":\"etcdserver: request timed out\",\"code\":14}", ELSEWHERE, false,
		NULL },
	{ 500, "{\"error\":\"context deadline exceeded\",\"code\":2}", ELSEWHERE, false, NULL },
	{ 504, "{\"error\":\"context deadline exceeded\",\"code\":4}", ELSEWHERE, false, NULL },
	{ 500, "{\"code\":13,\"message\":\"panic\"}", ELSEWHERE, false, NULL },
	/* In a stream. */
	{ 200,
		"{\"error\":{\"grpc_code\":14,\"http_code\":503,\"message\":\"etcdserver: no "
		"leader\",\"http_status\":\"Service Unavailable\"}}",
		ELSEWHERE, true, "quorum" },
	{ 200, "{\"error\":{\"code\":2,\"message\":\"etcdserver: not a primary lessor\"}}",
		ELSEWHERE, true, NULL },
	/* Lasting. */
	{ 429, "{\"error\":\"etcdserver: mvcc: database space exceeded\",\"code\":8}", REFUSED,
		true, "alarm disarm" },
	{ 429, "{\"error\":\"etcdserver: too many requests\",\"code\":8}", ELSEWHERE, true,
		"overloaded" },
	{ 500, "{\"error\":\"etcdserver: corrupt cluster\",\"code\":15}", ELSEWHERE, false,
		"CORRUPT" },
	{ 400, "{\"error\":\"etcdserver: request is too large\",\"code\":3}", REFUSED, true,
		"max-request-bytes" },
	{ 400, "{\"error\":\"etcdserver: key is not provided\",\"code\":3}", REFUSED, true, NULL },
	/* Users. */
	{ 400, "{\"error\":\"etcdserver: user name is empty\",\"code\":3}", ETCD_SAYS_LOGIN, true,
		"username" },
	{ 401, "{\"error\":\"etcdserver: invalid auth token\",\"code\":16}", ETCD_SAYS_LOGIN, true,
		NULL },
	{ 400, "{\"error\":\"etcdserver: revision of auth store is old\",\"code\":3}",
		ETCD_SAYS_LOGIN, true, NULL },
	{ 403, "{\"error\":\"etcdserver: permission denied\",\"code\":7}", ETCD_SAYS_FORBIDDEN,
		true, "readwrite" },
	{ 400, "{\"error\":\"etcdserver: authentication is not enabled\",\"code\":9}",
		ETCD_SAYS_LOGIN_OFF, true, NULL },
	{ 404, "{\"error\":\"etcdserver: requested lease not found\",\"code\":5}",
		ETCD_SAYS_LEASE_GONE, true, NULL },
	{ 404, "{\"code\":5,\"message\":\"Not Found\",\"details\":[]}", ELSEWHERE, true,
		"gateway" },
	/* Not etcd's words: the gateway is off, its guards, proxies, other services. */
	{ 404, "404 page not found\n", ELSEWHERE, true, "enable-grpc-gateway" },
	{ 400,
		"CommonName of client sending a request against gateway will be ignored and not "
		"used "
		"as expected\n",
		ELSEWHERE, true, "common name" },
	{ 421, "etcd received your request, but the Host header was unrecognized.\n\nTo fix this",
		ELSEWHERE, true, "host-whitelist" },
	{ 400, "Client sent an HTTP request to an HTTPS server.\n", ELSEWHERE, true,
		"protocol: https" },
	{ 200, "<html>hello</html>", ELSEWHERE, false, "another service" },
	{ 502, "<html>Bad Gateway</html>", ELSEWHERE, false, NULL },
	{ 404, "{\"kind\":\"Status\",\"message\":\"not here\",\"code\":404}", ELSEWHERE, true,
		"gateway" },
	/* No answer: status 0, the text of libcurl. */
	{ 0, "Received HTTP/0.9 when not allowed", ELSEWHERE, false, "listen-client-http-urls" },
	{ 0, "error:0A00010B:SSL routines::wrong version number", ELSEWHERE, false,
		"protocol: http " },
	{ 0, "SSL certificate problem: self-signed certificate in certificate chain", ELSEWHERE,
		false, "cacert" },
	{ 0, "Connection timed out after 1000 milliseconds", ELSEWHERE, false, NULL },
};

static void test_rows(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		const struct row *w = &rows[i];
		struct http_reply r = { .status = w->status,
			.text = w->status == 0 ? w->body : "",
			.body = w->status == 0 ? "" : w->body,
			.len = w->status == 0 ? 0 : strlen(w->body) };
		struct etcd_said said;
		json_auto_t *body = json_read(r.body, r.len, NULL);
		etcd_read_answer(&r, body, &said);
		if (said.verdict != w->verdict || said.undone != w->undone)
			fail_msg("%ld %s: verdict %d undone %d", w->status, w->body, said.verdict,
				said.undone);
		if (w->hint != NULL && (said.hint == NULL || strstr(said.hint, w->hint) == NULL))
			fail_msg("%ld %s: hint %s", w->status, w->body, said.hint);
		/* The server's own words, one line. */
		assert_null(strchr(said.text, '\n'));
		assert_true((said.text[0] == '\0') == (w->verdict == ETCD_SAYS_OK));
	}
}

static void test_unsent(void **state)
{
	(void)state;
	struct http_reply r = { .text = "Connection refused", .body = "", .unsent = true };
	struct etcd_said said;
	etcd_read_answer(&r, NULL, &said);
	assert_int_equal(said.verdict, ELSEWHERE);
	assert_true(said.undone);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_rows),
		cmocka_unit_test(test_unsent) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
