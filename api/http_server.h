/* libmicrohttpd driven by our loop: connections, bodies, time limits, answers. No threads; a
 * request that waits is a suspended connection. Api process. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <gnutls/gnutls.h>
#include <jansson.h>
#include <microhttpd.h>

#include "api/auth.h"
#include "api/routes.h"
#include "common/core/buf.h"
#include "common/core/loop.h"

struct api;
struct http;
struct stream;

/* One daemon of the library: TCP, TLS or the local socket. Owned by http; its address is the
 * library's context, so it stays where it is until the library has ended. */
struct listener {
	struct listener *next;
	struct http *http;
	struct MHD_Daemon *daemon;
	int listen_fd; /* the library's until it is retired */
	int epoll_fd;
	bool local, tls;
	enum verify_client verify_client;
	gnutls_certificate_credentials_t monitoring; /* see tls_session.h; NULL = none; owned */
	bool kick;				     /* a connection was resumed: run it */
	bool closing;	     /* retired or stopping: it takes no new stream */
	int64_t end_at_ms;   /* retired: idle connections are closed then */
	unsigned empty_runs; /* runs in a row in which a TLS connection found no data */
	int64_t pause_until_ms;
	struct loop_timer timer;
};

struct http {
	struct api *api;
	struct listener *listeners;
	struct conn *conns;
	struct loop_timer sweep, hope;
};

/* A connection; owned by http, lives until the library says that it is closed. */
struct conn {
	struct conn *next, **prev_next;
	struct listener *listener;
	int fd;
	int64_t since_ms;	 /* of the request under way, or of the last one's end */
	bool in_request, served; /* served: at least one */
	struct request *waiting; /* suspended */
	struct stream *stream;	 /* its response is an event stream */
	bool local_trusted;
	uint8_t addr[16];
};

/* A request; owned by http, freed when the library says that it is completed. */
struct request {
	struct api *api;
	struct listener *listener;
	struct conn *conn;
	struct MHD_Connection *mhd;
	const char *verb; /* the library's */
	const struct route *route;
	char *target; /* as it came in */
	char *path;
	char *warning; /* for the response, if that is a success; owned */
	char *scratch; /* holds the strings of query */
	struct health_query query;
	bool query_ok;
	bool started, suspended, complete, http_1_0;
	bool first_again; /* it was suspended in the library's first call, which comes once more */
	bool has_length, too_large;
	bool unsized;	/* a body came without its length: it was not read */
	bool anonymous; /* it would be refused a change, and reads no setting's value */
	uint64_t
		session; /* the login of the web page without which it would be refused; 0 = none */
	struct auth_answer refused; /* status 0 = may */
	int64_t hope_until_ms;	    /* refused for its address, and names are being looked up */
	struct buf body;
	struct MHD_Response *response; /* NULL until one of reply_* */
	unsigned status;
	/* waiting for facts or for the worker */
	int64_t deadline_ms;
	bool role_question; /* its status needs no facts */
	struct request *next;
	uint64_t id;
};

void http_init(struct http *h, struct api *api);
struct http_tls {
	const char *cert, *key, *key_password, *trust, *priorities; /* texts; NULL = none */
	const char *monitoring_cert, *monitoring_key; /* the same; see MONITORING_NAME */
	enum verify_client verify_client;
};
/* Serve an open listening socket (taken on success); tls NULL = plain HTTP. */
MUST_USE enum err_code http_start(struct http *h, int listen_fd, bool local,
	const struct http_tls *tls, struct listener **out, struct err *err);
/* Accept no more; requests that run may end. Returns the listening socket, now the caller's. */
int http_retire(struct http *h, struct listener *l);
/* After each turn: first what is ready, then timers and the end of listeners that were replaced. */
void http_run_ready(struct http *h);
void http_after_turn(struct http *h);
void http_done(struct http *h);

/* Exactly one of these for each request. */
void reply_line(struct request *r, unsigned status);
/* body is taken; NULL = no memory, answered with 500. */
void reply_json(struct request *r, unsigned status, json_t *take);
void reply_text(struct request *r, unsigned status, const char *text);
struct reply_extra {
	bool challenge;
	int64_t lsn; /* -1 = none */
	bool json;
	bool plain;	  /* text/plain */
	const char *type; /* any other content type */
};
void reply_doc(
	struct request *r, unsigned status, const char *body, size_t len, struct reply_extra extra);
void reply_page(struct request *r, unsigned status, const char *explanation);
/* response is taken; NULL = no memory, answered with 500. */
void reply_response(
	struct request *r, unsigned status, struct MHD_Response *response, const char *type);
/* After one of the above: one more header. */
void reply_header(struct request *r, const char *name, const char *value);
/* The request cannot be answered now: suspend it until a reply_*. */
void request_wait(struct request *r);
