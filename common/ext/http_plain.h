/* One request over plain HTTP without libcurl. For a tool that asks the store or the agent once and
 * ends: libcurl alone is 6 MiB of libraries. And for a worker at rest, where a request by libcurl
 * costs several times the processor time. No TLS, no login, no streams: http.c gives it what fits.
 * Worker, api and pgregentctl use it. */
#pragma once
#include "common/ext/http.h"
#include "common/ext/http_idle.h"

struct plain;

/* Host and port of a URL that this module can serve; false: libcurl's. */
MUST_USE bool plain_url(const char *url, char *host, size_t host_len, char *port, size_t port_len);
/* Everything is copied. done is called at the end of each start, and may cancel the exchange or
 * start it again. NULL: no memory, or not this module's. idle: where its connection comes from,
 * unless it was idle since before idle_since_ms, and where it goes; NULL: it has one of its own. */
struct plain *plain_new(struct loop *loop, const struct http_request *req, struct http_idle *idle,
	int64_t idle_since_ms, http_done_fn done, void *arg);
/* addrs are tried in turn; not used with a Unix socket. May be repeated while it is unsent. */
void plain_start(struct plain *p, const struct dns_answer *addrs);
bool plain_unsent(const struct plain *p); /* not a byte of the request has left */
/* A request with this method has a Content-Length even without a body (RFC 9110, 8.6). */
bool plain_expects_body(const char *method);
/* Who is silent for ttl_ms is gone; the first question after idle_ms. ttl_ms 0: nothing is set. */
void plain_keepalive(int fd, int64_t ttl_ms, int64_t idle_ms);
void plain_cancel(struct plain *p); /* frees it; done is not called any more */
