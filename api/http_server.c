/* libmicrohttpd driven by our loop. See http_server.h. */
#include "api/http_server.h"

#include <errno.h>
#include <gnutls/gnutls.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "api/access.h"
#include "api/api.h"
#include "api/tls.h"
#include "api/tls_session.h"
#include "common/core/ipc/api_contract.h"
#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"

#define CONNECTIONS  512
#define POOL_BYTES   (36 * 1024) /* of a connection: 32 KiB of request line and headers fit */
#define IDLE_S	     60		 /* a connection on which nothing happens */
#define REQUEST_MS   15000	 /* from its first line to its last byte, however slowly it drips */
#define DRAIN_MS     5000	 /* idle connections of a listener that was replaced */
#define HOPE_LOOK_MS 100	 /* at names that are being looked up */

/* While a TLS handshake waits for the client, libmicrohttpd 0.9.75 asks to be run again at once,
 * which would take a whole processor. So the listener pauses after a few such runs. New data or a
 * response that is ready ends the pause. */
#define EMPTY_RUNS_MAX 8
#define EMPTY_PAUSE_MS 10

/* ---- connections ---- */

static void sweep(struct loop *l, void *arg);

/* No later than that somebody is looked at. A kept connection alone wakes nobody each second. */
static void sweep_by(struct http *h, int64_t at_ms)
{
	if (h->sweep.at_ms == 0 || at_ms < h->sweep.at_ms)
		loop_timer_set(&h->api->loop, &h->sweep, at_ms, sweep, h);
}

static int64_t close_at_ms(const struct conn *c)
{
	/* The first request must come soon: what talks something else than HTTP waits for ever. */
	return c->since_ms + (c->in_request || !c->served ? REQUEST_MS : IDLE_S * 1000);
}

static void sweep(struct loop *l, void *arg)
{
	struct http *h = arg;
	int64_t now_ms = clock_boot_ms();
	(void)l;
	for (struct conn *c = h->conns; c != NULL; c = c->next) {
		if (c->waiting != NULL || c->stream != NULL)
			continue; /* on_completed comes back to it */
		/* The library closes it when it sees the end of the stream. */
		if (now_ms >= close_at_ms(c))
			shutdown(c->fd, SHUT_RDWR);
		sweep_by(h, now_ms < close_at_ms(c) ? close_at_ms(c) : now_ms + 1000);
	}
}

static void connection_opened(struct listener *l, struct MHD_Connection *mhd, void **socket_context)
{
	struct http *h = l->http;
	struct conn *c = calloc(1, sizeof(*c));
	*socket_context = c;
	if (c == NULL)
		return; /* its requests get 503 */
	const union MHD_ConnectionInfo *info =
		MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_CONNECTION_FD);
	c->fd = info != NULL ? info->connect_fd : -1;
	c->listener = l;
	c->since_ms = clock_boot_ms();
	c->next = h->conns;
	if (c->next != NULL)
		c->next->prev_next = &c->next;
	c->prev_next = &h->conns;
	h->conns = c;
	sweep_by(h, close_at_ms(c));
	if (l->local) {
		struct ucred cred;
		socklen_t len = sizeof(cred);
		if (getsockopt(c->fd, SOL_SOCKET, SO_PEERCRED, &cred, &len) == 0)
			c->local_trusted = cred.uid == 0 || cred.uid == geteuid();
		return;
	}
	info = MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_CLIENT_ADDRESS);
	if (info == NULL || !auth_addr(info->client_addr, c->addr))
		memset(c->addr, 0, sizeof(c->addr));
	if (!l->tls)
		return;
	info = MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_GNUTLS_SESSION);
	gnutls_session_t session = info != NULL ? info->tls_session : NULL;
	INVARIANT(session != NULL); /* else verify_client would silently not be enforced */
	tls_session_prepare(session, l->monitoring);
	if (l->verify_client == VERIFY_NONE)
		return;
	gnutls_certificate_server_set_request(session,
		l->verify_client == VERIFY_REQUIRED ? GNUTLS_CERT_REQUIRE : GNUTLS_CERT_REQUEST);
	gnutls_session_set_verify_function(session, tls_verify_peer);
}

static void on_connection(void *cls, struct MHD_Connection *mhd, void **socket_context,
	enum MHD_ConnectionNotificationCode code)
{
	if (code == MHD_CONNECTION_NOTIFY_STARTED) {
		connection_opened(cls, mhd, socket_context);
		return;
	}
	struct conn *c = *socket_context;
	if (c == NULL)
		return;
	*c->prev_next = c->next;
	if (c->next != NULL)
		c->next->prev_next = c->prev_next;
	free(c);
	*socket_context = NULL;
}

/* ---- requests ---- */

static struct conn *conn_of(struct MHD_Connection *mhd)
{
	const union MHD_ConnectionInfo *info =
		MHD_get_connection_info(mhd, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
	return info != NULL ? info->socket_context : NULL;
}

/* The request line was read: the earliest moment at which a request exists. */
static void *on_uri(void *cls, const char *uri, struct MHD_Connection *mhd)
{
	struct listener *l = cls;
	size_t len = strlen(uri) + 1;
	struct conn *c = conn_of(mhd);
	struct request *r = c != NULL ? calloc(1, sizeof(*r) + 3 * len + 1) : NULL;
	if (r == NULL)
		return NULL;
	r->api = l->http->api;
	r->listener = l;
	r->conn = c;
	r->mhd = mhd;
	r->target = (char *)(r + 1);
	r->path = r->target + len;
	r->scratch = r->path + len + 1;
	r->body.max = API_BODY_MAX;
	memcpy(r->target, uri, len);
	r->query_ok = route_query(r->target, r->scratch, &r->query);
	c->since_ms = clock_boot_ms();
	c->in_request = true;
	sweep_by(l->http, close_at_ms(c));
	return r;
}

static void on_completed(
	void *cls, struct MHD_Connection *mhd, void **con_cls, enum MHD_RequestTerminationCode code)
{
	struct request *r = *con_cls;
	(void)cls;
	(void)mhd;
	(void)code;
	if (r == NULL)
		return;
	facts_forget(r);
	action_forget(r);
	reports_forget(r);
	stream_forget(r);
	r->conn->in_request = false;
	r->conn->served = true;
	r->conn->waiting = NULL;
	r->conn->since_ms = clock_boot_ms();
	sweep_by(r->conn->listener->http, close_at_ms(r->conn));
	if (r->response != NULL)
		MHD_destroy_response(r->response);
	buf_done(&r->body);
	free(r->warning);
	free(r);
	*con_cls = NULL;
}

static void begin(struct request *r, const char *verb)
{
	r->started = true;
	r->verb = verb;
	view_refresh(&r->api->view);
	INVARIANT(route_path(
		r->target, r->path, strlen(r->target) + 2)); /* never longer than the target */
	r->route = route_find(verb, r->path);
	const char *length = MHD_lookup_connection_value(
		r->mhd, MHD_HEADER_KIND, MHD_HTTP_HEADER_CONTENT_LENGTH);
	uint64_t bytes = 0;
	r->has_length = length != NULL;
	if (r->route->action == API_CONFIG_PATCH || r->route->action == API_CONFIG_PUT)
		r->body.max = API_CONFIG_BODY_MAX;
	r->too_large = length != NULL && (!str_to_u64(length, &bytes) || bytes > r->body.max);
	access_begin(r);
}

static enum MHD_Result queue(struct request *r)
{
	r->conn->waiting = NULL;
	/* Old probes and balancers speak 1.0 and expect it back. */
	if (r->http_1_0)
		(void)MHD_set_response_options(
			r->response, MHD_RF_HTTP_VERSION_1_0_RESPONSE, MHD_RO_END);
	return MHD_queue_response(r->mhd, r->status, r->response);
}

static void go_on(struct request *r)
{
	r->suspended = false;
	r->conn->waiting = NULL;
	MHD_resume_connection(r->mhd);
	r->listener->kick = true;
	sweep_by(r->listener->http, close_at_ms(r->conn));
}

/* Whoever was refused for an address is let in once a name turns out to have it. */
static void on_hope(struct loop *l, void *arg)
{
	struct http *h = arg;
	int64_t now_ms = clock_boot_ms();
	bool more = false;
	for (struct conn *c = h->conns; c != NULL; c = c->next) {
		struct request *r = c->waiting;
		if (r == NULL || r->hope_until_ms == 0)
			continue;
		access_check(r);
		if (r->refused.by_address && now_ms < r->hope_until_ms &&
			names_hope(&h->api->names, now_ms) != 0) {
			more = true;
			continue;
		}
		r->hope_until_ms = 0;
		go_on(r);
	}
	if (more)
		loop_timer_set(l, &h->hope, now_ms + HOPE_LOOK_MS, on_hope, h);
}

/* Before the body, which is not read for those who are refused. */
static void hope(struct request *r)
{
	struct http *h = r->listener->http;
	int64_t now_ms = clock_boot_ms();
	if (!r->refused.by_address || r->listener->local)
		return;
	r->hope_until_ms = names_hope(&r->api->names, now_ms);
	if (r->hope_until_ms == 0)
		return;
	request_wait(r);
	r->first_again = true;
	loop_timer_set(&r->api->loop, &h->hope, now_ms + HOPE_LOOK_MS, on_hope, h);
}

static enum MHD_Result on_request(void *cls, struct MHD_Connection *mhd, const char *url,
	const char *method, const char *version, const char *upload, size_t *upload_len,
	void **con_cls)
{
	struct request *r = *con_cls;
	(void)cls;
	(void)url;
	(void)mhd;
	if (r == NULL)
		return MHD_NO; /* no memory: closed without an answer */
	if (!r->started) {
		begin(r, method);
		r->http_1_0 = strcmp(version, MHD_HTTP_VERSION_1_0) == 0;
		/* libmicrohttpd 0.9.72 does not refuse other versions by itself. */
		if (!str_starts(version, "HTTP/1.")) {
			reply_page(r, 505, "only HTTP/1.0 and HTTP/1.1 are supported");
			return queue(r);
		}
		if (r->too_large) {
			char text[80];
			snprintf(text, sizeof(text),
				"the request body is too large: at most %zu bytes are allowed",
				r->body.max);
			reply_page(r, 413, text);
			return queue(r);
		}
		hope(r);
		return MHD_YES;
	}
	if (r->first_again) {
		/* Nothing of the body was read yet: it is for whoever may ask. The listener may
		 * have ended meanwhile. */
		r->first_again = false;
		if (r->refused.status == 0 && r->response == NULL)
			return MHD_YES;
	}
	if (*upload_len > 0) {
		/* A body without a length is read and thrown away: the answer will be 411. */
		r->unsized = !r->has_length;
		if (r->has_length && r->refused.status == 0)
			buf_add(&r->body, upload, *upload_len);
		*upload_len = 0;
		return MHD_YES;
	}
	if (!r->complete) {
		r->complete = true;
		if (r->response == NULL) /* the listener may have ended while it waited */
			serve_request(r);
	}
	if (r->response != NULL)
		return queue(r);
	INVARIANT(r->suspended);
	return MHD_YES;
}

void request_wait(struct request *r)
{
	if (r->suspended)
		return;
	r->suspended = true;
	r->conn->waiting = r;
	MHD_suspend_connection(r->mhd);
}

/* ---- daemons ---- */

static void library_log(void *cls, const char *fmt, va_list ap)
{
	char text[512];
	(void)cls;
	int n = vsnprintf(text, sizeof(text), fmt, ap);
	while (n > 0 && (size_t)n < sizeof(text) && text[n - 1] == '\n')
		text[--n] = '\0';
	log_debug("http: %s", text);
}

/* Panic of the library: our process ends, the supervisor starts the next one. */
static void library_panic(void *cls, const char *file, unsigned line, const char *reason)
{
	(void)cls;
	invariant_failed(reason != NULL ? reason : "libmicrohttpd", file, (int)line);
}

static void run(struct listener *l)
{
	unsigned empty_reads = tls_session_empty_reads();
	if (l->kick || l->pause_until_ms != 0)
		l->empty_runs = 0;
	l->kick = false;
	if (MHD_run(l->daemon) != MHD_YES)
		log_error("could not process HTTP requests: libmicrohttpd returned an error");
	l->empty_runs = tls_session_empty_reads() != empty_reads ? l->empty_runs + 1 : 0;
	l->pause_until_ms = l->empty_runs >= EMPTY_RUNS_MAX ? clock_boot_ms() + EMPTY_PAUSE_MS : 0;
}

static void on_epoll(struct loop *loop, int fd, short revents, void *arg)
{
	(void)loop;
	(void)fd;
	(void)revents;
	struct listener *l = arg;
	l->empty_runs = 0;
	run(l);
}

static void on_timer(struct loop *loop, void *arg)
{
	(void)loop;
	run(arg);
}

static unsigned tls_options(const struct http_tls *tls, struct MHD_OptionItem *o)
{
	unsigned n = 0;
	o[n++] = (struct MHD_OptionItem){ MHD_OPTION_HTTPS_MEM_CERT, 0, (void *)tls->cert };
	o[n++] = (struct MHD_OptionItem){ MHD_OPTION_HTTPS_MEM_KEY, 0, (void *)tls->key };
	o[n++] = (struct MHD_OptionItem){ MHD_OPTION_HTTPS_PRIORITIES, 0, (void *)tls->priorities };
	if (tls->key_password != NULL)
		o[n++] = (struct MHD_OptionItem){ MHD_OPTION_HTTPS_KEY_PASSWORD, 0,
			(void *)tls->key_password };
	if (tls->trust != NULL)
		o[n++] = (struct MHD_OptionItem){ MHD_OPTION_HTTPS_MEM_TRUST, 0,
			(void *)tls->trust };
	return n;
}

static enum err_code start_daemon(struct listener *l, const struct http_tls *tls, struct err *err)
{
	struct MHD_OptionItem options[8];
	unsigned n = tls != NULL ? tls_options(tls, options) : 0;
	unsigned flags = MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG |
			 (tls != NULL ? MHD_USE_TLS : 0);
	options[n] = (struct MHD_OptionItem){ MHD_OPTION_END, 0, NULL };
	MHD_set_panic_func(library_panic, NULL);
	l->daemon = MHD_start_daemon(flags, 0, NULL, NULL, on_request, l,
		MHD_OPTION_EXTERNAL_LOGGER, library_log, NULL, MHD_OPTION_LISTEN_SOCKET,
		l->listen_fd, MHD_OPTION_CONNECTION_LIMIT, (unsigned)CONNECTIONS,
		MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)POOL_BYTES,
		MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_S, MHD_OPTION_URI_LOG_CALLBACK,
		on_uri, l, MHD_OPTION_NOTIFY_COMPLETED, on_completed, l,
		MHD_OPTION_NOTIFY_CONNECTION, on_connection, l, MHD_OPTION_ARRAY, options,
		MHD_OPTION_END);
	if (l->daemon == NULL)
		return err_set(err, ERR_INVAL, 0, "could not start the HTTP server%s",
			tls != NULL ? ": check the certificate, key and ciphers" : "");
	const union MHD_DaemonInfo *info = MHD_get_daemon_info(l->daemon, MHD_DAEMON_INFO_EPOLL_FD);
	INVARIANT(info != NULL);
	l->epoll_fd = info->listen_fd;
	return ERR_OK;
}

enum err_code http_start(struct http *h, int listen_fd, bool local, const struct http_tls *tls,
	struct listener **out, struct err *err)
{
	struct listener *l = calloc(1, sizeof(*l));
	if (l == NULL)
		return err_set(err, ERR_NOMEM, 0, "listener");
	*l = (struct listener){ .http = h,
		.listen_fd = listen_fd,
		.local = local,
		.tls = tls != NULL,
		.verify_client = tls != NULL ? tls->verify_client : VERIFY_NONE };
	enum err_code rc = start_daemon(l, tls, err);
	if (rc == ERR_OK)
		rc = loop_fd_set(&h->api->loop, l->epoll_fd, POLLIN, on_epoll, l, err);
	if (rc != ERR_OK) {
		if (l->daemon != NULL) {
			(void)MHD_quiesce_daemon(l->daemon);
			MHD_stop_daemon(l->daemon);
		}
		free(l);
		return rc;
	}
	l->monitoring = tls != NULL ? tls_session_monitoring_new(tls) : NULL;
	l->next = h->listeners;
	h->listeners = l;
	*out = l;
	return ERR_OK;
}

int http_retire(struct http *h, struct listener *l)
{
	streams_end(h->api, l);
	l->end_at_ms = clock_boot_ms() + DRAIN_MS;
	return MHD_quiesce_daemon(l->daemon);
}

static unsigned connections(const struct listener *l)
{
	const union MHD_DaemonInfo *info =
		MHD_get_daemon_info(l->daemon, MHD_DAEMON_INFO_CURRENT_CONNECTIONS);
	return info != NULL ? info->num_connections : 0;
}

/* Takes l out of the list and ends it. */
static void stop(struct http *h, struct listener **at)
{
	struct listener *l = *at;
	/* The library must not be stopped with suspended connections. */
	for (struct conn *c = h->conns; c != NULL; c = c->next) {
		if (c->listener == l && c->waiting != NULL)
			reply_text(c->waiting, 503, "the API is shutting down");
	}
	streams_end(h->api, l);
	run(l);
	loop_timer_stop(&h->api->loop, &l->timer);
	loop_fd_remove(&h->api->loop, l->epoll_fd);
	if (l->end_at_ms == 0) {
		int fd = MHD_quiesce_daemon(l->daemon);
		if (fd >= 0)
			close(fd);
	}
	MHD_stop_daemon(l->daemon);
	*at = l->next;
	if (l->monitoring != NULL)
		gnutls_certificate_free_credentials(l->monitoring);
	free(l);
}

/* An answer that is ready, or a connection that may have brought its next request meanwhile. */
static bool has_work(const struct listener *l)
{
	MHD_UNSIGNED_LONG_LONG wait_ms;
	return l->kick || (l->pause_until_ms == 0 &&
				  MHD_get_timeout(l->daemon, &wait_ms) == MHD_YES && wait_ms == 0);
}

void http_run_ready(struct http *h)
{
	/* Bounded: what is left over runs in the next turn, at once. */
	for (struct listener *l = h->listeners; l != NULL; l = l->next)
		for (int i = 0; i < 4 && has_work(l); i++)
			run(l);
}

/* A listener that was replaced closes its idle connections when its time is over, and ends with its
 * last request: one that waits for the end of a restart has a limit of its own. */
static bool has_drained(const struct listener *l, int64_t now_ms)
{
	if (l->end_at_ms == 0 || (now_ms < l->end_at_ms && connections(l) > 0))
		return false;
	bool busy = false;
	for (const struct conn *c = l->http->conns; c != NULL; c = c->next) {
		if (c->listener == l && c->in_request)
			busy = true;
		else if (c->listener == l)
			shutdown(c->fd, SHUT_RDWR);
	}
	return !busy;
}

void http_after_turn(struct http *h)
{
	int64_t now_ms = clock_boot_ms();
	for (struct listener **at = &h->listeners; *at != NULL;) {
		struct listener *l = *at;
		MHD_UNSIGNED_LONG_LONG wait_ms;
		if (has_drained(l, now_ms)) {
			stop(h, at);
			continue;
		}
		int64_t at_ms = l->end_at_ms > now_ms ? l->end_at_ms : 0;
		if (l->kick)
			at_ms = now_ms;
		else if (l->pause_until_ms != 0)
			at_ms = l->pause_until_ms;
		else if (MHD_get_timeout(l->daemon, &wait_ms) == MHD_YES &&
			 (at_ms == 0 || wait_ms < (uint64_t)(at_ms - now_ms)))
			at_ms = now_ms + (wait_ms < 3600000 ? (int64_t)wait_ms : 3600000);
		if (at_ms != 0)
			loop_timer_set(&h->api->loop, &l->timer, at_ms, on_timer, l);
		else
			loop_timer_stop(&h->api->loop, &l->timer);
		at = &l->next;
	}
}

void http_init(struct http *h, struct api *api)
{
	*h = (struct http){ .api = api };
}

void http_done(struct http *h)
{
	while (h->listeners != NULL)
		stop(h, &h->listeners);
	loop_timer_stop(&h->api->loop, &h->sweep);
	loop_timer_stop(&h->api->loop, &h->hope);
}
