/* The HTTP client's use of libcurl: it says which sockets and what time it waits for, the loop
 * tells when they have come. See http_call.h. */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "common/core/clock.h"
#include "common/core/limits.h"
#include "common/core/log.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/ext/http_call.h"

#define HANDSHAKES_MAX 2 /* with one server at a time, for connections that serve one request */

/* libcurl 7.87 added this option together with its cache. An older library ignores the number, and
 * a program that was built with one may be run with a newer one. */
#if !CURL_AT_LEAST_VERSION(7, 87, 0)
#define CURLOPT_CA_CACHE_TIMEOUT ((CURLoption)321)
#endif

/* Debian's libcurl speaks TLS by OpenSSL but links GnuTLS, too (librtmp, libldap). It makes itself
 * ready when it is loaded, in every process: 0.9 MiB that nobody uses. This is its way to be told
 * not to (GNUTLS_SKIP_GLOBAL_INIT); a libcurl that speaks TLS by it initialises it all the same. */
int _gnutls_global_init_skip(void); /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c) */
int _gnutls_global_init_skip(void)  /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c) */
{
	return 1;
}

/* libcurl cannot close the idle connections of a pool, so the next call gets a new pool.
 * curl_share_cleanup() refuses while a call uses the old one, and the last such call frees it. */
void http_curl_drop_pool(struct http *h)
{
	if (h->pool != NULL)
		(void)curl_share_cleanup(h->pool);
	h->pool = NULL;
}

/* Without a pool, as for lack of memory, the call keeps no connection: nothing could drop it. */
static void use_pool(struct http_call *c, bool fresh)
{
	struct http *h = c->h;
	if (!fresh && h->pool == NULL && (h->pool = curl_share_init()) != NULL &&
		curl_share_setopt(h->pool, CURLSHOPT_SHARE, CURL_LOCK_DATA_CONNECT) != CURLSHE_OK)
		http_curl_drop_pool(h);
	c->pool = fresh ? NULL : h->pool;
	if (c->pool != NULL) {
		curl_easy_setopt(c->easy, CURLOPT_SHARE, c->pool);
		return;
	}
	curl_easy_setopt(c->easy, CURLOPT_FRESH_CONNECT, 1L);
	curl_easy_setopt(c->easy, CURLOPT_FORBID_REUSE, 1L);
}

void http_curl_done(struct http *h)
{
	http_curl_drop_pool(h);
	if (h->multi != NULL)
		curl_multi_cleanup(h->multi);
	loop_timer_stop(h->loop, &h->patience);
	loop_timer_stop(h->loop, &h->sweep);
	loop_timer_stop(h->loop, &h->release);
}

bool http_curl_unsent(const struct http_call *c)
{
	long sent = 0; /* bytes of the request's head */
	curl_easy_getinfo(c->easy, CURLINFO_REQUEST_SIZE, &sent);
	return sent == 0 && c->sendings == 0;
}

void http_curl_stop(struct http_call *c)
{
	if (c->started)
		curl_multi_remove_handle(c->h->multi, c->easy);
	c->started = false;
	c->waits_until_ms = 0;
}

void http_curl_call_done(struct http_call *c)
{
	if (c->easy == NULL)
		return;
	http_curl_stop(c);
	curl_easy_cleanup(c->easy);
	if (c->pool != NULL && c->pool != c->h->pool)
		(void)curl_share_cleanup(c->pool);
	curl_slist_free_all(c->headers);
	curl_slist_free_all(c->resolve);
	curl_slist_free_all(c->connect);
}

static void read_done(struct http *h)
{
	CURLMsg *m;
	int left;
	while ((m = curl_multi_info_read(h->multi, &left)) != NULL) {
		if (m->msg != CURLMSG_DONE)
			continue;
		struct http_call *c = NULL;
		curl_easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, (char **)&c);
		CURLcode rc = m->data.result;
		struct http_reply r = { .text = "",
			.body = buf_str(&c->reply),
			.len = c->reply.len,
			.headers = buf_str(&c->reply_headers) };
		curl_easy_getinfo(c->easy, CURLINFO_RESPONSE_CODE, &r.status);
		if (rc == CURLE_UNSUPPORTED_PROTOCOL && c->sendings == 1)
			c->sendings++; /* on_trace has prevented the second attempt */
		if (rc != CURLE_OK) {
			r.unsent = http_curl_unsent(c);
			r.status = 0;
			r.text = c->error[0] != '\0' ? c->error : curl_easy_strerror(rc);
			r.too_large = c->reply.failed;
			if (r.too_large)
				r.text = "the response is too large";
			r.timed_out = rc == CURLE_OPERATION_TIMEDOUT;
			r.got_nothing = rc == CURLE_GOT_NOTHING || c->sendings > 1;
			if (c->sendings > 1)
				r.text = "the connection was closed without a response";
		}
		http_call_ended(c, &r);
		if (rc == CURLE_OK)
			http_pace_answered(h);
	}
}

/* Calls that have ended, and those that were cancelled from inside a callback of curl. */
static void on_sweep(struct loop *l, void *arg)
{
	(void)l;
	struct http *h = arg;
	read_done(h);
	for (struct http_call *c = h->calls, *next; c != NULL; c = next) {
		next = c->next;
		if (c->cancelled && c->started)
			http_call_free(c);
	}
}

void http_curl_soon(struct http *h)
{
	loop_timer_set(h->loop, &h->sweep, clock_boot_ms(), on_sweep, h);
}

static void act(struct http *h, curl_socket_t fd, int events)
{
	int running;
	bool connecting = http_pace_connecting(h);
	int64_t began_ms = clock_boot_ms();
	CURLMcode rc = curl_multi_socket_action(h->multi, fd, events, &running);
	if (connecting)
		http_pace_worked(h, began_ms);
	if (rc != CURLM_OK)
		log_error("curl_multi_socket_action: %s", curl_multi_strerror(rc));
	on_sweep(h->loop, h);
}

static void on_event(struct loop *l, int fd, short revents, void *arg)
{
	(void)l;
	act(arg, fd,
		(revents & POLLIN ? CURL_CSELECT_IN : 0) |
			(revents & POLLOUT ? CURL_CSELECT_OUT : 0) |
			(revents & (POLLERR | POLLHUP) ? CURL_CSELECT_ERR : 0));
}

/* libcurl waits for something else of that socket, or for nothing more. */
static int on_interest(CURL *easy, curl_socket_t fd, int what, void *arg, void *unused)
{
	struct http *h = arg;
	struct err err = ERR_INIT;
	(void)easy, (void)unused;
	short events =
		(short)((what & CURL_POLL_IN ? POLLIN : 0) | (what & CURL_POLL_OUT ? POLLOUT : 0));
	if (what == CURL_POLL_REMOVE)
		loop_fd_remove(h->loop, fd);
	else if (loop_fd_set(h->loop, fd, events, on_event, h, &err) != ERR_OK)
		log_error("libcurl: %s", err.text); /* the call runs into its deadline */
	return 0;
}

static void on_time(struct loop *l, void *arg)
{
	(void)l;
	act(arg, CURL_SOCKET_TIMEOUT, 0);
}

static int on_patience(CURLM *multi, long ms, void *arg)
{
	struct http *h = arg;
	(void)multi;
	if (ms < 0)
		loop_timer_stop(h->loop, &h->patience);
	else
		loop_timer_set(h->loop, &h->patience, clock_boot_ms() + ms, on_time, h);
	return 0;
}

bool http_curl_ready(struct http *h)
{
	if (h->multi != NULL)
		return true;
	if (curl_global_init(CURL_GLOBAL_ALL) != CURLE_OK || (h->multi = curl_multi_init()) == NULL)
		return false;
	curl_multi_setopt(h->multi, CURLMOPT_MAXCONNECTS, 32L);
	curl_multi_setopt(h->multi, CURLMOPT_SOCKETFUNCTION, on_interest);
	curl_multi_setopt(h->multi, CURLMOPT_SOCKETDATA, h);
	curl_multi_setopt(h->multi, CURLMOPT_TIMERFUNCTION, on_patience);
	curl_multi_setopt(h->multi, CURLMOPT_TIMERDATA, h);
	return true;
}

static size_t on_body(char *bytes, size_t size, size_t n, void *arg)
{
	struct http_call *c = arg;
	if (c->cancelled)
		return 0;
	if (c->chunk != NULL) {
		long status = 0;
		curl_easy_getinfo(c->easy, CURLINFO_RESPONSE_CODE, &status);
		if (status < 300)
			return c->chunk(bytes, size * n, c->arg) && !c->cancelled ? size * n : 0;
	}
	buf_add(&c->reply, bytes, size * n);
	return c->reply.failed ? 0 : size * n;
}

static size_t on_header(char *bytes, size_t size, size_t n, void *arg)
{
	struct http_call *c = arg;
	buf_add(&c->reply_headers, bytes, size * n);
	return c->reply_headers.failed ? 0 : size * n;
}

/* Where a connection that was used before ends without an answer, libcurl takes a new one. Nobody
 * knows whether the first request was carried out. */
#if CURL_AT_LEAST_VERSION(7, 80, 0)
static int on_sending(void *arg, char *to, char *from, int to_port, int from_port)
{
	struct http_call *c = arg;
	(void)to, (void)from, (void)to_port, (void)from_port;
	return ++c->sendings == 1 ? CURL_PREREQFUNC_OK : CURL_PREREQFUNC_ABORT;
}

static void send_only_once(struct http_call *c)
{
	curl_easy_setopt(c->easy, CURLOPT_PREREQFUNCTION, on_sending);
	curl_easy_setopt(c->easy, CURLOPT_PREREQDATA, c);
}
#else
/* An older libcurl has no callback before it sends. So all protocols are forbidden as soon as the
 * request's head has left: a second attempt fails before it picks a kept or a new connection. */
static int on_trace(CURL *easy, curl_infotype type, char *bytes, size_t len, void *arg)
{
	struct http_call *c = arg;
	(void)bytes, (void)len;
	if (type == CURLINFO_HEADER_OUT) {
		c->sendings = 1;
		curl_easy_setopt(easy, CURLOPT_PROTOCOLS, 0L);
	}
	return 0;
}

static void send_only_once(struct http_call *c)
{
	curl_easy_setopt(c->easy, CURLOPT_DEBUGFUNCTION, on_trace);
	curl_easy_setopt(c->easy, CURLOPT_DEBUGDATA, c);
	curl_easy_setopt(c->easy, CURLOPT_VERBOSE, 1L);
}
#endif

static int on_socket(void *arg, curl_socket_t fd, curlsocktype purpose)
{
	struct http_call *c = arg;
	(void)purpose;
	plain_keepalive(fd, c->user_ms, c->idle_ms);
	return CURL_SOCKOPT_OK;
}

static void set_addresses(struct http_call *c, const struct dns_answer *a)
{
	char line[LIMIT_URL + DNS_ADDRS_MAX * 70];
	size_t n = 0;
	int w = snprintf(line, sizeof(line), "%s:%s:", c->host, c->port);
	n = (size_t)w;
	for (unsigned i = 0; i < a->count && n < sizeof(line); i++) {
		bool v6 = strchr(a->addrs[i], ':') != NULL;
		w = snprintf(line + n, sizeof(line) - n, "%s%s%s%s", i > 0 ? "," : "",
			v6 ? "[" : "", a->addrs[i], v6 ? "]" : "");
		n += (size_t)w;
	}
	curl_slist_free_all(c->resolve);
	c->resolve = curl_slist_append(NULL, line);
	curl_easy_setopt(c->easy, CURLOPT_RESOLVE, c->resolve);
	/* libcurl finds a kept connection by the name, whatever address it leads to. */
	if (c->resolve_first) {
		curl_easy_setopt(c->easy, CURLOPT_FRESH_CONNECT, 1L);
		curl_easy_setopt(c->easy, CURLOPT_FORBID_REUSE, 1L);
	}
}

/* A handshake is work for a server, also one that is given up. Repeats of a renewal, five a second,
 * would keep a busy one from answering anything until the lease is over. */
static bool is_one_too_many(const struct http_call *c)
{
	unsigned open = 0;
	for (const struct http_call *o = c->h->calls; o != NULL; o = o->next) {
		curl_off_t took_us = 0;
		if (!o->started || o->cancelled || !o->shakes_hands || !str_eq(o->host, c->host) ||
			!str_eq(o->port, c->port))
			continue;
		curl_easy_getinfo(o->easy, CURLINFO_APPCONNECT_TIME_T, &took_us);
		open += took_us == 0;
	}
	return open >= HANDSHAKES_MAX;
}

void http_curl_start(struct http_call *c, const struct dns_answer *addrs)
{
	if (addrs != NULL)
		set_addresses(c, addrs);
	http_pace_begin(c);
}

void http_curl_begin(struct http_call *c)
{
	int64_t now_ms = clock_boot_ms();
	if (c->shakes_hands && is_one_too_many(c)) {
		http_call_fail(c, "earlier connections still wait for their TLS handshake", true);
		return;
	}
	if (c->deadline_ms != 0) {
		int64_t left = c->deadline_ms - now_ms;
		if (left < 1) {
			http_call_fail(c, "no time left", true);
			return;
		}
		curl_easy_setopt(c->easy, CURLOPT_TIMEOUT_MS, (long)left);
		if (c->connect_ms == 0)
			c->connect_ms = left / 2 > 1000 ? left / 2 : 1000;
	}
	curl_easy_setopt(c->easy, CURLOPT_CONNECTTIMEOUT_MS,
		(long)(c->connect_ms != 0 ? c->connect_ms : 5000));
	if (curl_multi_add_handle(c->h->multi, c->easy) != CURLM_OK) {
		http_call_fail(c, "libcurl refused the request", false);
		return;
	}
	c->started = true;
}

/* Host and port of the URL; false with c->error set. */
static bool parse_url(struct http_call *c, const char *url)
{
	CURLU *u = curl_url();
	char *host = NULL, *port = NULL;
	bool ok = u != NULL && curl_url_set(u, CURLUPART_URL, url, 0) == CURLUE_OK &&
		  curl_url_get(u, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
		  curl_url_get(u, CURLUPART_PORT, &port, CURLU_DEFAULT_PORT) == CURLUE_OK;
	if (ok) {
		size_t n = strlen(host);
		/* [::1] without its brackets. */
		if (host[0] == '[' && host[n - 1] == ']')
			ok = str_copy_n(c->host, sizeof(c->host), host + 1, n - 2);
		else
			ok = str_copy(c->host, sizeof(c->host), host);
		ok = ok && str_copy(c->port, sizeof(c->port), port);
	}
	if (!ok) {
		const char *login_end = strrchr(url, '@');
		c->host[0] = '\0';
		snprintf(c->error, sizeof(c->error), "URL %.200s is not valid",
			login_end != NULL ? login_end + 1 : url);
	}
	curl_free(host);
	curl_free(port);
	curl_url_cleanup(u);
	return ok;
}

/* libcurl takes a name that begins with "pkcs11:" for a key in a library, and loads that library.
 */
static void set_file(CURL *e, CURLoption option, const char *name)
{
	char path[PATH_MAX];
	snprintf(
		path, sizeof(path), "%s%s", strncasecmp(name, "pkcs11:", 7) == 0 ? "./" : "", name);
	curl_easy_setopt(e, option, root_readable(path));
}

static void set_tls(CURL *e, const struct http_tls *t)
{
	if (t->cacert != NULL && t->cacert[0] != '\0') {
		/* This one and no other: libcurl would go on to trust the directory of the system
		 * too. */
		curl_easy_setopt(e, CURLOPT_CAINFO, root_readable(t->cacert));
		curl_easy_setopt(e, CURLOPT_CAPATH, NULL);
	}
	/* Without a directory it would keep what it has read for a day; a new file must count. */
	curl_easy_setopt(e, CURLOPT_CA_CACHE_TIMEOUT, 0L);
	if (t->cert != NULL && t->cert[0] != '\0') {
		set_file(e, CURLOPT_SSLCERT, t->cert);
		/* The key may be inside the certificate file. */
		set_file(e, CURLOPT_SSLKEY, t->key != NULL && t->key[0] != '\0' ? t->key : t->cert);
		if (t->key_password != NULL && t->key_password[0] != '\0')
			curl_easy_setopt(e, CURLOPT_KEYPASSWD, t->key_password);
	}
	curl_easy_setopt(e, CURLOPT_SSL_VERIFYPEER, t->verify == HTTP_VERIFY_NONE ? 0L : 1L);
	curl_easy_setopt(e, CURLOPT_SSL_VERIFYHOST, t->verify == HTTP_VERIFY_FULL ? 2L : 0L);
}

static void add_header(struct http_call *c, const char *line)
{
	struct curl_slist *more = curl_slist_append(c->headers, line);
	if (more != NULL)
		c->headers = more;
}

static void set_options(struct http_call *c, const struct http_request *req)
{
	CURL *e = c->easy;
	curl_easy_setopt(e, CURLOPT_PRIVATE, (char *)c);
	curl_easy_setopt(e, CURLOPT_URL, req->url);
	curl_easy_setopt(e, CURLOPT_HTTP_VERSION, CURL_HTTP_VERSION_1_1);
	curl_easy_setopt(e, CURLOPT_PROXY, "");
	curl_easy_setopt(e, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(e, CURLOPT_ERRORBUFFER, c->error);
	curl_easy_setopt(e, CURLOPT_USERAGENT, HTTP_USER_AGENT);
	curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_body);
	curl_easy_setopt(e, CURLOPT_WRITEDATA, c);
	curl_easy_setopt(e, CURLOPT_HEADERFUNCTION, on_header);
	curl_easy_setopt(e, CURLOPT_HEADERDATA, c);
	curl_easy_setopt(e, CURLOPT_SOCKOPTFUNCTION, on_socket);
	curl_easy_setopt(e, CURLOPT_SOCKOPTDATA, c);
	curl_easy_setopt(e, CURLOPT_TCP_NODELAY, 1L);
#if CURL_AT_LEAST_VERSION(7, 85, 0)
	curl_easy_setopt(e, CURLOPT_PROTOCOLS_STR, "http,https");
#else
	curl_easy_setopt(e, CURLOPT_PROTOCOLS, (long)(CURLPROTO_HTTP | CURLPROTO_HTTPS));
#endif
	use_pool(c, req->fresh);
	c->uses_tls = str_starts(req->url, "https:");
	c->shakes_hands = req->fresh && c->chunk == NULL && c->uses_tls;
	if (req->once)
		send_only_once(c);
	if (req->unix_socket != NULL)
		curl_easy_setopt(e, CURLOPT_UNIX_SOCKET_PATH, req->unix_socket);
	if (req->connect_to != NULL) {
		c->connect = curl_slist_append(NULL, req->connect_to);
		curl_easy_setopt(e, CURLOPT_CONNECT_TO, c->connect);
	}
	curl_easy_setopt(e, CURLOPT_CUSTOMREQUEST, req->method);
	if (strcmp(req->method, "HEAD") == 0)
		curl_easy_setopt(e, CURLOPT_NOBODY, 1L);
	if (req->body != NULL) {
		buf_add(&c->body, req->body, req->body_len);
		curl_easy_setopt(e, CURLOPT_POSTFIELDS, buf_str(&c->body));
		curl_easy_setopt(e, CURLOPT_POSTFIELDSIZE, (long)c->body.len);
		char type[128];
		if (str_format(type, sizeof(type), "Content-Type: %s",
			    req->content_type != NULL ? req->content_type : "application/json"))
			add_header(c, type);
		/* libcurl would sign it although it is not sent. */
		if (req->aws_sigv4 == NULL)
			add_header(c, "Expect:");
	} else if (plain_expects_body(req->method)) {
		add_header(c, "Content-Length: 0");
	}
	for (unsigned i = 0; i < ARRAY_LEN(req->headers) && req->headers[i] != NULL; i++)
		add_header(c, req->headers[i]);
	if (c->headers != NULL)
		curl_easy_setopt(e, CURLOPT_HTTPHEADER, c->headers);
	if (req->user != NULL && req->user[0] != '\0') {
		curl_easy_setopt(e, CURLOPT_HTTPAUTH, (long)CURLAUTH_BASIC);
		curl_easy_setopt(e, CURLOPT_USERNAME, req->user);
		curl_easy_setopt(e, CURLOPT_PASSWORD, req->password != NULL ? req->password : "");
	}
	if (req->aws_sigv4 != NULL)
		curl_easy_setopt(e, CURLOPT_AWS_SIGV4, req->aws_sigv4);
	if (req->redirects_max > 0) {
		curl_easy_setopt(e, CURLOPT_FOLLOWLOCATION, 1L);
		curl_easy_setopt(e, CURLOPT_MAXREDIRS, (long)req->redirects_max);
		curl_easy_setopt(e, CURLOPT_POSTREDIR, (long)CURL_REDIR_POST_ALL);
	}
	set_tls(e, &req->tls);
}

void http_curl_prepare(struct http_call *c, const struct http_request *req)
{
	if (http_curl_ready(c->h))
		c->easy = curl_easy_init();
	if (c->easy == NULL)
		snprintf(c->error, sizeof(c->error), "no memory");
	else if (parse_url(c, req->url))
		set_options(c, req);
	if (c->body.failed) { /* nothing would be sent in its place */
		snprintf(c->error, sizeof(c->error), "the request is too large");
		c->host[0] = '\0';
	}
}
