/* Asynchronous HTTP client: its calls, from the look-up of the name to the answer. See http.h. */
#include "common/ext/http.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/limits.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/http_call.h"

#define HEADERS_MAX 16384
#define PATIENT_MS  15000 /* longer than from one renewal to the next */
#define RECHECK_MS  200	  /* without a connection to a cached address: the name is resolved again */
#define NAME_SHARE  4	  /* a name server gets at most this fraction of a request's time */

enum err_code http_new_plain(struct http **out, struct loop *loop, struct err *err)
{
	struct http *h = calloc(1, sizeof(*h));
	if (h == NULL)
		return err_set(err, ERR_NOMEM, 0, "http");
	h->loop = loop;
	h->plain = true;
	enum err_code rc = dns_new(&h->dns, loop, err);
	if (rc != ERR_OK) {
		free(h);
		return rc;
	}
	*out = h;
	return ERR_OK;
}

enum err_code http_new(struct http **out, struct loop *loop, struct err *err)
{
	struct http *h = NULL;
	enum err_code rc = http_new_plain(&h, loop, err);
	if (rc != ERR_OK)
		return rc;
	h->plain = false;
	if (!http_curl_ready(h)) {
		http_free(h);
		return err_set(err, ERR_NOMEM, 0, "libcurl");
	}
	*out = h;
	return ERR_OK;
}

void http_call_free(struct http_call *c)
{
	loop_timer_stop(c->h->loop, &c->timer);
	dns_cancel(c->h->dns, c);
	*c->prev_next = c->next;
	if (c->next != NULL)
		c->next->prev_next = c->prev_next;
	if (c->plain != NULL)
		plain_cancel(c->plain);
	http_curl_call_done(c);
	buf_done(&c->body);
	buf_done(&c->reply);
	buf_done(&c->reply_headers);
	free(c);
}

void http_free(struct http *h)
{
	if (h == NULL)
		return;
	while (h->calls != NULL)
		http_call_free(h->calls);
	dns_free(h->dns);
	http_idle_done(&h->idle);
	http_curl_done(h);
	free(h);
}

struct dns *http_dns(struct http *h)
{
	return h->dns;
}

static void answer(struct http_call *c, const struct http_reply *r)
{
	if (!c->cancelled)
		c->done(r, c->arg);
	http_call_free(c);
}

void http_call_fail(struct http_call *c, const char *text, bool timed_out)
{
	struct http_reply r = {
		.text = text, .timed_out = timed_out, .unsent = true, .body = "", .headers = ""
	};
	answer(c, &r);
}

static void start(struct http_call *c, const struct dns_answer *addrs);

static void on_held(struct loop *l, void *arg)
{
	(void)l;
	struct http_call *c = arg;
	http_call_fail(c, c->error, c->held_timed_out);
}

static bool is_unsent(const struct http_call *c)
{
	return c->plain != NULL ? plain_unsent(c->plain) : http_curl_unsent(c);
}

/* A request of which nothing has left yet goes to the addresses that the name has now. */
static void on_rechecked(const struct dns_answer *a, void *arg)
{
	struct http_call *c = arg;
	c->recheck = RECHECK_DONE;
	if (c->cancelled)
		return;
	if (a->count > 0 && !dns_same(a, &c->addrs) && is_unsent(c)) {
		log_info("could not connect to %s at its cached address %s: trying its new address "
			 "%s",
			c->host, c->addrs.addrs[0], a->addrs[0]);
		c->held = false;
		c->error[0] = '\0';
		http_curl_stop(c);
		start(c, a);
	} else if (c->held) {
		on_held(c->h->loop, c);
	}
}

static void on_recheck(struct loop *l, void *arg)
{
	(void)l;
	struct http_call *c = arg;
	if (c->cancelled || c->recheck != RECHECK_NONE || !is_unsent(c))
		return;
	c->recheck = RECHECK_ASKED;
	dns_lookup_anew(c->h->dns, c->host, on_rechecked, c);
}

/* A member is asked only once, so its failure waits for the name server, up to the deadline. A DCS
 * request must not wait: it fails at once, and its next attempt gets the new address. */
void http_call_ended(struct http_call *c, const struct http_reply *r)
{
	if (r->unsent && c->resolve_first && c->addrs.stale && c->recheck != RECHECK_DONE &&
		!c->cancelled) {
		if (r->text != c->error)
			(void)snprintf(c->error, sizeof(c->error), "%s", r->text);
		c->held = true;
		c->held_timed_out = r->timed_out;
		http_curl_stop(c);
		if (c->deadline_ms != 0)
			loop_timer_set(c->h->loop, &c->timer, c->deadline_ms, on_held, c);
		on_recheck(c->h->loop, c);
		return;
	}
	/* A host that accepts and does not answer may be one that the name has left. */
	if ((r->unsent || r->timed_out) && c->addrs.count > 0)
		dns_doubt(c->h->dns, c->host);
	answer(c, r);
}

static void on_plain(const struct http_reply *r, void *arg)
{
	http_call_ended(arg, r);
}

/* addrs: of its name; NULL when the host is an address. */
static void start(struct http_call *c, const struct dns_answer *addrs)
{
	int64_t now_ms = clock_boot_ms();
	loop_timer_stop(c->h->loop, &c->timer);
	if (addrs != NULL)
		c->addrs = *addrs;
	if (c->addrs.stale)
		loop_timer_set(c->h->loop, &c->timer, now_ms + RECHECK_MS, on_recheck, c);
	if (c->plain == NULL) {
		http_curl_start(c, addrs);
		return;
	}
	/* This process may have been stopped since it decided to ask. */
	if (c->deadline_ms != 0 && now_ms >= c->deadline_ms) {
		http_call_fail(c, "no time left", true);
		return;
	}
	struct dns_answer itself = { .count = 1 };
	if (addrs == NULL && !str_copy(itself.addrs[0], sizeof(itself.addrs[0]), c->host))
		itself.count = 0;
	plain_start(c->plain, addrs != NULL ? addrs : &itself);
}

static void on_name_late(struct loop *l, void *arg)
{
	(void)l;
	http_call_fail(arg, "no response from the name server", true);
}

static void on_resolved(const struct dns_answer *a, void *arg)
{
	if (a->count == 0)
		http_call_fail(arg, "name cannot be resolved", false);
	else
		start(arg, a);
}

static void on_early(struct loop *l, void *arg)
{
	(void)l;
	struct http_call *c = arg;
	if (c->host[0] == '\0') {
		http_call_fail(c, c->error[0] != '\0' ? c->error : "bad request", false);
		return;
	}
	if (dns_is_address(c->host) || c->connect != NULL) {
		start(c, NULL);
		return;
	}
	if (c->deadline_ms != 0)
		loop_timer_set(c->h->loop, &c->timer, c->deadline_ms, on_name_late, c);
	int64_t wait_ms = (c->deadline_ms - clock_boot_ms()) / NAME_SHARE;
	if (c->deadline_ms == 0 || wait_ms > DNS_WAIT_MS)
		wait_ms = DNS_WAIT_MS;
	if (c->resolve_first)
		dns_lookup_within(c->h->dns, c->host, wait_ms, on_resolved, c);
	else
		dns_lookup_cached(c->h->dns, c->host, on_resolved, c);
}

static void prepare(struct http_call *c, const struct http_request *req)
{
	bool more = (req->user != NULL && req->user[0] != '\0') || req->aws_sigv4 != NULL ||
		    req->redirects_max > 0 || c->chunk != NULL || req->connect_to != NULL ||
		    req->body_len > LIMIT_HTTP_BODY;
	if (!more && plain_url(req->url, c->host, sizeof(c->host), c->port, sizeof(c->port)) &&
		(c->plain = plain_new(c->h->loop, req, c->h->plain ? NULL : &c->h->idle,
			 c->h->dropped_at_ms, on_plain, c)) != NULL)
		return;
	c->host[0] = '\0';
	http_curl_prepare(c, req);
}

struct http_call *http_send(struct http *h, const struct http_request *req, http_done_fn done,
	http_chunk_fn chunk, void *arg)
{
	struct http_call *c = calloc(1, sizeof(*c));
	INVARIANT(c != NULL); /* a process that cannot remember a request must not go on as if it
				 had made it */
	c->h = h;
	c->next = h->calls;
	if (c->next != NULL)
		c->next->prev_next = &c->next;
	c->prev_next = &h->calls;
	h->calls = c;
	c->done = done;
	c->chunk = chunk;
	c->arg = arg;
	c->deadline_ms = req->deadline_ms;
	c->connect_ms = req->connect_ms;
	c->resolve_first = req->resolve_first;
	c->user_ms = req->keepalive_ttl_ms;
	c->idle_ms = req->keepalive_idle_ms;
	c->body.max = LIMIT_HTTP_BODY;
	c->reply.max = req->reply_max != 0 ? req->reply_max : LIMIT_DCS_TREE;
	c->reply_headers.max = HEADERS_MAX;
	prepare(c, req);
	/* From the loop: done is never called from within http_send. */
	loop_timer_set(h->loop, &c->timer, clock_boot_ms(), on_early, c);
	return c;
}

void http_cancel(struct http_call *c)
{
	if (c == NULL || c->cancelled)
		return;
	c->cancelled = true;
	if (c->started)
		http_curl_soon(c->h);
	else
		http_call_free(c);
}

bool http_header(const struct http_reply *r, const char *name, char *out, size_t len)
{
	size_t n = strlen(name);
	for (const char *p = r->headers; *p != '\0';) {
		size_t line = strcspn(p, "\r\n");
		if (line > n && p[n] == ':' && strncasecmp(p, name, n) == 0) {
			const char *v = p + n + 1;
			size_t left = line - n - 1;
			while (left > 0 && (*v == ' ' || *v == '\t')) {
				v++;
				left--;
			}
			while (left > 0 && (v[left - 1] == ' ' || v[left - 1] == '\t'))
				left--;
			return str_copy_n(out, len, v, left);
		}
		p += line;
		p += strspn(p, "\r\n");
	}
	return false;
}

bool http_stream_header(const struct http_call *c, const char *name, char *out, size_t len)
{
	struct http_reply r = { .headers = buf_str(&c->reply_headers) };
	return http_header(&r, name, out, len);
}

void http_unanswered(struct http *h, const struct http_reply *r)
{
	if (r->unsent && r->timed_out) {
		h->patient_until_ms = clock_boot_ms() + PATIENT_MS;
		return;
	}
	h->dropped_at_ms = clock_boot_ms();
	http_curl_drop_pool(h);
}

bool http_needs_patience(const struct http *h, const char *url)
{
	return str_starts(url, "https:") && clock_boot_ms() < h->patient_until_ms;
}
