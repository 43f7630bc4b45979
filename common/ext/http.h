/* Asynchronous HTTP client in our loop. Names are resolved by c-ares, HTTP/1.1 only, no proxies, no
 * signals, bounded bodies, absolute deadlines. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <poll.h>

#include "common/core/buf.h"
#include "common/core/loop.h"
#include "common/ext/dns.h"

struct http;
struct http_call; /* one request under way; owned by the module */

enum http_verify { HTTP_VERIFY_FULL = 0, HTTP_VERIFY_CHAIN, HTTP_VERIFY_NONE };

struct http_tls {
	const char *cacert, *cert, *key, *key_password; /* NULL or "" = none. cacert alone is
							   trusted; without it the system's store */
	enum http_verify verify;
};

struct http_reply {
	long status;	  /* 0: no answer, text says why */
	const char *text; /* transport error, "" when answered */
	bool timed_out, got_nothing;
	bool unsent;	/* not a byte of the request left: it was certainly not carried out */
	bool too_large; /* the answer; it would be so again */
	const char *body;
	size_t len;
	const char *headers; /* raw header lines */
};
typedef void (*http_done_fn)(const struct http_reply *r, void *arg);
typedef bool (*http_chunk_fn)(
	const char *bytes, size_t len, void *arg); /* false: close the stream */

struct http_request {
	const char *method, *url;
	const char *body; /* NULL = none */
	size_t body_len;
	const char *content_type;
	const char *headers[6];	     /* more "Name: value", NULL-terminated */
	const char *user, *password; /* basic authentication; NULL = none */
	const char *aws_sigv4;	/* "aws:amz:REGION:SERVICE": user and password, an access key and
				   its secret, sign the request and are not sent; NULL = no */
	unsigned redirects_max; /* that are followed */
	struct http_tls tls;
	int64_t deadline_ms; /* 0: none (streams) */
	int64_t connect_ms;  /* 0: half of what is left, at least 1 s */
	bool fresh;	     /* a connection of its own */
	/* For members: the name is resolved again first, and no kept connection to it is used.
	 * Without it cached addresses serve at once, as a lease renewal needs it. */
	bool resolve_first;
	bool once; /* an end without an answer is told: libcurl would send it again, and a write
		      upon a condition then finds its own work */
	const char *unix_socket; /* connect there, the URL's host is only a name; NULL = TCP */
	const char *connect_to; /* "::HOST:PORT": there instead of where the URL says, whose name is
				   still the one that is verified; an address. NULL = no */
	int64_t keepalive_ttl_ms, keepalive_idle_ms; /* TCP keepalive and user time-out; 0 = off */
	size_t reply_max; /* 0 = LIMIT_DCS_TREE; a larger answer is too_large */
};

#define HTTP_USER_AGENT "Patroni/4.1.4 pgregent/" PGREGENT_VERSION

MUST_USE enum err_code http_new(struct http **out, struct loop *loop, struct err *err);
/* For a tool that asks a few times and ends: libcurl is touched only by what needs it, which is
 * TLS, a login or a stream. */
MUST_USE enum err_code http_new_plain(struct http **out, struct loop *loop, struct err *err);
void http_free(struct http *h);
struct dns *http_dns(struct http *h);
/* Everything in req is copied. done is called once, from the loop, also when the request could not
 * be started. */
struct http_call *http_send(struct http *h, const struct http_request *req, http_done_fn done,
	http_chunk_fn chunk, void *arg);
void http_cancel(struct http_call *c); /* done is not called any more */
/* A response header by name (any case); false: absent or too long. */
bool http_header(const struct http_reply *r, const char *name, char *out, size_t len);
/* The same of an answer that still comes, for a chunk function. */
bool http_stream_header(const struct http_call *c, const char *name, char *out, size_t len);
/* A request got no answer, so kept connections may be stale (a member restarted, an endpoint
 * failed) and are not used again. They stay when a new connection was too slow: each further one is
 * more work for that server. Not for a fresh request, which says nothing of them. */
void http_unanswered(struct http *h, const struct http_reply *r);
/* The URL needs TLS, and a new connection ran out of time a moment ago. A busy server works on
 * handshakes that were given up as well: one long attempt gets through where short ones do not. */
bool http_needs_patience(const struct http *h, const char *url);
