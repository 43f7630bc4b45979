/* Plain HTTP/1.1 (RFC 9110, 9112). See http_plain.h. */
#include "common/ext/http_plain.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/http_head.h"

#define CONNECT_MS  5000
#define HEADERS_MAX 16384
#define INTERIM_MAX 16

static const char not_http[] = "the response is not HTTP/1";
static const char cut_off[] = "the connection was closed in the middle of the response";

struct plain {
	struct loop *loop;
	struct loop_timer timer;
	struct dns_answer addrs;
	unsigned tried;
	char host[256], port[8];
	struct sockaddr_un path; /* sun_path empty: TCP */
	int fd;			 /* -1 = none */
	struct http_idle *idle;	 /* NULL: no connection is kept */
	char place[300];	 /* the key of its connection there */
	int64_t idle_since_ms;	 /* one from before that is not used */
	bool connected;
	bool reused;		    /* the connection has served another one */
	bool fresh, once, headless; /* of the request; the latter: its answer has no body */
	bool left;		    /* bytes of it over a connection that was given up */
	int64_t began_ms, connect_ms, connect_by_ms, deadline_ms; /* 0 = none */
	int64_t keepalive_ttl_ms, keepalive_idle_ms;
	struct buf out, in;
	size_t sent, body_at; /* 0 = the headers still come */
	struct http_head head;
	unsigned interim; /* 1xx responses so far */
	http_done_fn done;
	void *arg;
};

bool plain_url(const char *url, char *host, size_t host_len, char *port, size_t port_len)
{
	char place[LIMIT_URL];
	if (!str_starts(url, "http://"))
		return false;
	/* Somebody may have written it into the store: a line of its own would be a header. */
	for (const char *p = url; *p != '\0'; p++)
		if ((unsigned char)*p <= ' ' || *p == 0x7f)
			return false;
	url += strlen("http://");
	size_t len = strcspn(url, "/?#");
	/* A login in it, and whatever else is unusual. */
	if (url[len] == '#' || !str_copy_n(place, sizeof(place), url, len) ||
		strpbrk(place, "@%\\ ") != NULL)
		return false;
	char *name = place, *end = strchr(place, ']'), *colon = strrchr(place, ':');
	if (colon != NULL && end != NULL && colon < end)
		colon = NULL;
	if (colon != NULL)
		*colon++ = '\0';
	if (name[0] == '[' && end != NULL) {
		*end = '\0';
		name++;
	}
	if (colon == NULL)
		colon = (char *)"80";
	return name[0] != '\0' && colon[0] != '\0' &&
	       strspn(colon, "0123456789") == strlen(colon) && str_copy(host, host_len, name) &&
	       str_copy(port, port_len, colon);
}

/* ---- the end ---- */

static void close_socket(struct plain *p)
{
	if (p->fd >= 0) {
		loop_fd_remove(p->loop, p->fd);
		close(p->fd);
	}
	p->fd = -1;
}

void plain_cancel(struct plain *p)
{
	close_socket(p);
	loop_timer_stop(p->loop, &p->timer);
	buf_done(&p->out);
	buf_done(&p->in);
	free(p);
}

bool plain_unsent(const struct plain *p)
{
	return p->sent == 0 && !p->left;
}

static void finish(struct plain *p, struct http_reply *r)
{
	close_socket(p);
	loop_timer_stop(p->loop, &p->timer);
	if (r->status == 0) {
		r->body = r->headers = "";
		r->len = 0;
		r->unsent = plain_unsent(p);
	}
	p->done(r, p->arg);
}

static void fail(struct plain *p, const char *text)
{
	finish(p, &(struct http_reply){ .text = text });
}

static void fail_too_large(struct plain *p)
{
	finish(p, &(struct http_reply){ .text = "the response is too large", .too_large = true });
}

enum answer { ANSWER_MORE, ANSWER_WHOLE, ANSWER_BAD, ANSWER_TOO_LARGE };

/* The headers of the final response become a string of their own; 1xx responses are skipped. */
static enum answer read_head(struct plain *p)
{
	while (p->body_at == 0) {
		char *end = p->in.len > 0 ? strstr(p->in.data, "\r\n\r\n") : NULL;
		if (end == NULL)
			return ANSWER_MORE;
		end[2] = '\0';
		size_t len = (size_t)(end + 4 - p->in.data);
		if (!http_head_read(p->in.data, &p->head))
			return ANSWER_BAD;
		if (p->head.status >= 200)
			p->body_at = len;
		else if (p->head.status == 101 || ++p->interim > INTERIM_MAX)
			return ANSWER_BAD;
		else
			buf_consume(&p->in, len);
	}
	return ANSWER_WHOLE;
}

/* Behind the last piece: more headers, as etcd's gateway has them with a refusal, and an empty
 * line. Nobody asks for them. */
static enum answer pass_trailer(const struct plain *p, size_t at)
{
	for (;;) {
		const char *line = p->in.data + at, *end = memmem(line, p->in.len - at, "\r\n", 2);
		if (end == NULL)
			return ANSWER_MORE;
		at = (size_t)(end + 2 - p->in.data);
		if (end == line)
			return at == p->in.len ? ANSWER_WHOLE : ANSWER_BAD;
	}
}

/* The body comes in pieces, each behind its length. They are joined when all are there. */
static enum answer join_pieces(struct plain *p, size_t *out_len)
{
	char *data = p->in.data, *end;
	for (int joining = 0; joining < 2; joining++) {
		size_t at = p->body_at, to = at;
		for (;;) {
			const char *line = memmem(data + at, p->in.len - at, "\r\n", 2);
			if (line == NULL)
				return ANSWER_MORE;
			size_t size = strtoul(data + at, &end, 16);
			size_t digits = strspn(data + at, "0123456789abcdefABCDEF");
			const char *rest = end + strspn(end, " \t");
			if (digits == 0 || end != data + at + digits ||
				(rest != line && *rest != ';'))
				return ANSWER_BAD;
			if (size > p->in.max)
				return ANSWER_TOO_LARGE;
			at = (size_t)(line + 2 - data);
			if (size == 0)
				break;
			if (p->in.len - at < size + 2)
				return ANSWER_MORE;
			if (memcmp(data + at + size, "\r\n", 2) != 0)
				return ANSWER_BAD;
			if (joining)
				memmove(data + to, data + at, size);
			to += size;
			at += size + 2;
		}
		enum answer rest = pass_trailer(p, at);
		if (rest != ANSWER_WHOLE)
			return rest;
		*out_len = to - p->body_at;
	}
	data[p->body_at + *out_len] = '\0';
	return ANSWER_WHOLE;
}

/* What the headers say of the body. out_clean: nothing but it has come, and its end is known. */
static enum answer take_body(struct plain *p, struct http_reply *r, bool ended, bool *out_clean)
{
	bool bodiless = p->headless || r->status == 204 || r->status == 304;
	*out_clean = true;
	if (!bodiless && p->head.chunked)
		return join_pieces(p, &r->len);
	bool sized = bodiless || p->head.sized;
	uint64_t announced = bodiless ? 0 : p->head.length;
	*out_clean = sized && r->len == announced;
	if (sized ? r->len < announced : !ended)
		return ANSWER_MORE;
	r->len = sized ? (size_t)announced : r->len;
	return ANSWER_WHOLE;
}

/* Nothing of this exchange is left on the connection, and the server does not end it. */
static void keep_connection(struct plain *p)
{
	if (p->fresh || p->head.closes)
		return;
	loop_fd_remove(p->loop, p->fd);
	http_idle_keep(p->idle, p->place, p->fd, clock_boot_ms());
	p->fd = -1;
}

/* ended: nothing more comes. */
static void read_answer(struct plain *p, bool ended)
{
	enum answer head = read_head(p);
	if (head == ANSWER_BAD) {
		fail(p, not_http);
		return;
	}
	if (head == ANSWER_MORE) {
		if (p->in.len > HEADERS_MAX)
			fail(p, "the response headers are too large");
		else if (ended && (p->in.len > 0 || p->interim > 0))
			fail(p, cut_off);
		else if (ended)
			finish(p, &(struct http_reply){
					  .text = "Empty reply from server", .got_nothing = true });
		return;
	}
	struct http_reply r = { .status = p->head.status,
		.text = "",
		.headers = p->in.data,
		.body = p->in.data + p->body_at,
		.len = p->in.len - p->body_at };
	bool clean;
	switch (take_body(p, &r, ended, &clean)) {
	case ANSWER_BAD: fail(p, not_http); return;
	case ANSWER_TOO_LARGE: fail_too_large(p); return;
	case ANSWER_MORE:
		if (ended)
			fail(p, cut_off);
		return;
	case ANSWER_WHOLE: break;
	}
	if (p->idle != NULL && !ended && clean)
		keep_connection(p);
	finish(p, &r);
}

/* ---- the connection ---- */

static void connect_next(struct plain *p, int error);
static void begin_connecting(struct plain *p);

static void on_time(struct loop *l, void *arg)
{
	struct plain *p = arg;
	char text[80];
	int64_t now_ms = clock_boot_ms();
	(void)l;
	if (!p->connected && now_ms < p->connect_by_ms) {
		connect_next(p, ETIMEDOUT);
		return;
	}
	(void)snprintf(text, sizeof(text), "%s timed out after %lld milliseconds",
		p->connected ? "Operation" : "Connection", (long long)(now_ms - p->began_ms));
	finish(p, &(struct http_reply){ .text = text, .timed_out = true });
}

/* Each address has its share of the time for all of them. */
static void arm(struct plain *p)
{
	int64_t now_ms = clock_boot_ms(), at_ms = p->deadline_ms;
	if (!p->connected && p->tried < p->addrs.count)
		at_ms = now_ms +
			(p->connect_by_ms - now_ms) / (int64_t)(p->addrs.count - p->tried + 1);
	else if (!p->connected)
		at_ms = p->connect_by_ms;
	if (at_ms != 0)
		loop_timer_set(p->loop, &p->timer, at_ms, on_time, p);
	else
		loop_timer_stop(p->loop, &p->timer);
}

static void on_socket(struct loop *l, int fd, short revents, void *arg);

/* Last in a callback: the exchange may be over. */
static void watch(struct plain *p, short events)
{
	struct err err = ERR_INIT;
	if (loop_fd_set(p->loop, p->fd, events, on_socket, p, &err) != ERR_OK)
		fail(p, err.text);
}

/* A server may end a connection that was idle just when it is used again. What may be sent once is
 * not sent again after that: nobody knows whether it was carried out. */
static bool goes_on_anew(struct plain *p)
{
	if (!p->reused || p->in.len > 0 || p->interim > 0 || (p->once && p->sent > 0))
		return false;
	p->left = p->left || p->sent > 0;
	p->sent = 0;
	p->reused = p->connected = false;
	begin_connecting(p);
	return true;
}

static void send_request(struct plain *p)
{
	ssize_t n = send(
		p->fd, p->out.data + p->sent, p->out.len - p->sent, MSG_NOSIGNAL | MSG_DONTWAIT);
	if (n < 0 && errno != EAGAIN && errno != EINTR) {
		int error = errno;
		if (!goes_on_anew(p))
			fail(p, strerror(error));
		return;
	}
	p->sent += n > 0 ? (size_t)n : 0;
	watch(p, p->sent == p->out.len ? POLLIN : POLLOUT);
}

static void receive(struct plain *p)
{
	char bytes[16384];
	ssize_t n = recv(p->fd, bytes, sizeof(bytes), MSG_DONTWAIT);
	if (n < 0 && (errno == EAGAIN || errno == EINTR))
		return;
	if (n < 0 && p->in.len > 0) {
		fail(p, strerror(errno));
		return;
	}
	if (n <= 0 && goes_on_anew(p))
		return;
	buf_add(&p->in, bytes, n > 0 ? (size_t)n : 0);
	if (p->in.failed)
		fail_too_large(p);
	else
		read_answer(p, n <= 0);
}

static void on_socket(struct loop *l, int fd, short revents, void *arg)
{
	struct plain *p = arg;
	int error = 0;
	socklen_t len = sizeof(error);
	(void)l;
	(void)revents;
	if (!p->connected) {
		if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &len) < 0 || error != 0) {
			connect_next(p, error);
			return;
		}
		p->connected = true;
		arm(p);
	}
	if (p->sent < p->out.len)
		send_request(p);
	else
		receive(p);
}

void plain_keepalive(int fd, int64_t ttl_ms, int64_t idle_ms)
{
	if (ttl_ms <= 0)
		return;
	unsigned user = (unsigned)ttl_ms;
	int on = 1, cnt = 3, idle = (int)(idle_ms / 1000);
	int64_t gap = (ttl_ms - idle_ms) / 3000;
	int intvl = gap > 1 ? (int)gap : 1;
	setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
	setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &user, sizeof(user));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof(idle));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &intvl, sizeof(intvl));
	setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &cnt, sizeof(cnt));
}

static int open_socket(struct plain *p, const struct sockaddr *to, socklen_t len)
{
	p->fd = socket(to->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (p->fd >= 0 && to->sa_family != AF_UNIX)
		plain_keepalive(p->fd, p->keepalive_ttl_ms, p->keepalive_idle_ms);
	return p->fd >= 0 && connect(p->fd, to, len) == 0 ? 0 : errno;
}

static int open_tcp(struct plain *p, const char *addr)
{
	int64_t port = 0;
	struct sockaddr_in v4 = { .sin_family = AF_INET };
	struct sockaddr_in6 v6 = { .sin6_family = AF_INET6 };
	if (!str_to_i64(p->port, &port) || port < 1 || port > 65535)
		return EINVAL;
	v4.sin_port = v6.sin6_port = htons((uint16_t)port);
	if (inet_pton(AF_INET, addr, &v4.sin_addr) == 1)
		return open_socket(p, (struct sockaddr *)&v4, sizeof(v4));
	if (inet_pton(AF_INET6, addr, &v6.sin6_addr) == 1)
		return open_socket(p, (struct sockaddr *)&v6, sizeof(v6));
	return EINVAL;
}

/* The next address; error: why the one before is none. */
static void connect_next(struct plain *p, int error)
{
	char text[400];
	bool local = p->path.sun_path[0] != '\0';
	while (p->tried < (local ? 1 : p->addrs.count)) {
		const char *addr = p->addrs.addrs[p->tried++];
		close_socket(p);
		error = local ? open_socket(p, (struct sockaddr *)&p->path, sizeof(p->path))
			      : open_tcp(p, addr);
		if (error == 0 || error == EINPROGRESS) {
			arm(p);
			watch(p, POLLOUT);
			return;
		}
	}
	(void)snprintf(text, sizeof(text), "Failed to connect to %s%s%s: %s",
		local ? p->path.sun_path : p->host, local ? "" : " port ", local ? "" : p->port,
		strerror(error));
	fail(p, text);
}

static void begin_connecting(struct plain *p)
{
	p->tried = 0;
	p->connect_by_ms = clock_boot_ms() + p->connect_ms;
	if (p->deadline_ms != 0 && p->deadline_ms < p->connect_by_ms)
		p->connect_by_ms = p->deadline_ms;
	connect_next(p, EHOSTUNREACH);
}

void plain_start(struct plain *p, const struct dns_answer *addrs)
{
	close_socket(p);
	p->connected = p->reused = false;
	p->addrs = *addrs;
	p->began_ms = clock_boot_ms();
	if (p->idle != NULL && !p->fresh)
		p->fd = http_idle_take(p->idle, p->place, p->idle_since_ms, p->began_ms);
	if (p->fd < 0) {
		begin_connecting(p);
		return;
	}
	p->connected = p->reused = true;
	arm(p);
	send_request(p);
}

bool plain_expects_body(const char *method)
{
	return str_eq(method, "PUT") || str_eq(method, "POST") || str_eq(method, "PATCH");
}

static void write_request(struct plain *p, const struct http_request *req)
{
	const char *target = req->url + strlen("http://");
	size_t place = strcspn(target, "/?");
	buf_addf(&p->out, "%s %s%s HTTP/1.1\r\nHost: %.*s\r\n%s", req->method,
		target[place] == '/' ? "" : "/", target + place, (int)place, target,
		"User-Agent: " HTTP_USER_AGENT "\r\nAccept: */*\r\n");
	if (req->body != NULL)
		buf_addf(&p->out, "Content-Type: %s\r\nContent-Length: %zu\r\n",
			req->content_type != NULL ? req->content_type : "application/json",
			req->body_len);
	else if (plain_expects_body(req->method))
		buf_adds(&p->out, "Content-Length: 0\r\n");
	if (p->idle == NULL || p->fresh)
		buf_adds(&p->out, "Connection: close\r\n");
	for (unsigned i = 0; i < ARRAY_LEN(req->headers) && req->headers[i] != NULL; i++)
		buf_addf(&p->out, "%s\r\n", req->headers[i]);
	buf_adds(&p->out, "\r\n");
	buf_add(&p->out, req->body, req->body != NULL ? req->body_len : 0);
}

struct plain *plain_new(struct loop *loop, const struct http_request *req, struct http_idle *idle,
	int64_t idle_since_ms, http_done_fn done, void *arg)
{
	struct plain *p = calloc(1, sizeof(*p));
	if (p == NULL)
		return NULL;
	size_t max = req->reply_max != 0 ? req->reply_max : LIMIT_DCS_TREE;
	int64_t now_ms = clock_boot_ms(), connect_ms = req->connect_ms;
	/* As for libcurl: http_curl_start. */
	if (connect_ms == 0 && req->deadline_ms != 0)
		connect_ms = (req->deadline_ms - now_ms) / 2 > 1000
				     ? (req->deadline_ms - now_ms) / 2
				     : 1000;
	*p = (struct plain){ .loop = loop,
		.path = { .sun_family = AF_UNIX },
		.fd = -1,
		.began_ms = now_ms,
		.connect_ms = connect_ms != 0 ? connect_ms : CONNECT_MS,
		.idle = idle,
		.idle_since_ms = idle_since_ms,
		.fresh = req->fresh,
		.once = req->once,
		.headless = strcmp(req->method, "HEAD") == 0,
		.deadline_ms = req->deadline_ms,
		.keepalive_ttl_ms = req->keepalive_ttl_ms,
		.keepalive_idle_ms = req->keepalive_idle_ms,
		.out = BUF_INIT(LIMIT_HTTP_BODY + HEADERS_MAX),
		.in = BUF_INIT(max + HEADERS_MAX),
		.done = done,
		.arg = arg };
	const char *path = req->unix_socket != NULL ? req->unix_socket : "";
	if (plain_url(req->url, p->host, sizeof(p->host), p->port, sizeof(p->port)) &&
		str_copy(p->path.sun_path, sizeof(p->path.sun_path), path) &&
		str_format(p->place, sizeof(p->place), "%s%s:%s", path, p->host, p->port)) {
		p->fresh |= req->resolve_first && !dns_is_address(p->host);
		write_request(p, req);
		if (!p->out.failed)
			return p;
	}
	plain_cancel(p);
	return NULL;
}
