/* What the parts of the HTTP client know of each other: http.c has the calls, their names and ends,
 * http_curl.c libcurl, http_plain.c what goes without it. Worker, api and pgregentctl use it. */
#pragma once
#include <curl/curl.h>

#include "common/ext/http.h"
#include "common/ext/http_plain.h"

struct http_call {
	struct http *h;
	struct http_call *next, **prev_next;
	struct plain *plain; /* instead of libcurl */
	CURL *easy;
	CURLSH *pool; /* NULL: the call has a connection of its own */
	struct curl_slist *headers, *resolve, *connect;
	struct buf body, reply, reply_headers;
	char host[256], port[8];
	int64_t deadline_ms, connect_ms, user_ms, idle_ms;
	http_done_fn done;
	http_chunk_fn chunk;
	void *arg;
	bool started, cancelled, resolve_first, uses_tls;
	int64_t waits_until_ms; /* the latest end of its wait in http_pace.c; 0: it does not wait */
	struct dns_answer addrs; /* of the name, as they are being tried; none for an address */
	enum { RECHECK_NONE = 0, RECHECK_ASKED, RECHECK_DONE } recheck; /* of cached addresses */
	bool held, held_timed_out; /* a failure that waits for the recheck; its text is in error */
	bool shakes_hands;	   /* for itself alone: fresh, over TLS, and no stream */
	unsigned sendings;	   /* of a request that may be sent once */
	char error[CURL_ERROR_SIZE];
	struct loop_timer
		timer; /* failures before the start, and the deadline while a name is looked up */
};

struct http {
	struct loop *loop;
	CURLM *multi; /* NULL: libcurl was not needed yet */
	bool plain;   /* what can go without it does */
	struct dns *dns;
	struct http_call *calls;
	struct loop_timer patience, sweep; /* of libcurl; of what is to be freed */
	struct http_idle idle;		   /* of plain HTTP */
	CURLSH *pool;			   /* libcurl's kept connections; NULL: none yet */
	int64_t dropped_at_ms;	   /* plain connections idle since before that are not used again */
	int64_t patient_until_ms;  /* see http_needs_patience */
	int64_t paced_until_ms;	   /* no TLS request begins before this time */
	struct loop_timer release; /* set while TLS requests wait */
};

/* http.c: the end of an attempt. The call is gone then, unless another address may be tried. */
void http_call_ended(struct http_call *c, const struct http_reply *r);
/* The end of a call, which is gone then. */
void http_call_fail(struct http_call *c, const char *text, bool timed_out);
void http_call_free(struct http_call *c);

/* http_curl.c. False: no libcurl, or no memory. */
MUST_USE bool http_curl_ready(struct http *h);
void http_curl_prepare(struct http_call *c, const struct http_request *req);
/* Hand the request to libcurl; addrs: of the name in it, NULL when it is an address. */
void http_curl_start(struct http_call *c, const struct dns_answer *addrs);
void http_curl_begin(struct http_call *c); /* the part of the start that follows the pacing */
bool http_curl_unsent(const struct http_call *c); /* not a byte of the request has left */
void http_curl_stop(struct http_call *c);	  /* it may be started again */
void http_curl_soon(struct http *h);		  /* what is cancelled goes in the next turn */
void http_curl_drop_pool(struct http *h); /* later calls use none of the present connections */
void http_curl_call_done(struct http_call *c);
void http_curl_done(struct http *h);

/* http_pace.c. Calls http_curl_begin now, or later if the process is short of CPU time. */
void http_pace_begin(struct http_call *c);
bool http_pace_connecting(const struct http *h);	 /* a TLS handshake may be in progress */
void http_pace_worked(struct http *h, int64_t since_ms); /* libcurl has run from then until now */
void http_pace_answered(struct http *h);		 /* a request has got its response */
