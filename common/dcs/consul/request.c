/* One request to the local agent of Consul: its budget, and what is repeated. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/dcs/consul/consul.h"
#include "common/ext/json.h"

#define BACKOFF_FIRST_MS 100
#define BACKOFF_LAST_MS	 1000
#define ATTEMPT_MIN_MS	 1000

struct consul_call {
	struct consul_call *next, **prev_next;
	struct consul *c;
	struct consul_ask ask;
	char url[LIMIT_URL * 2];
	char *body;
	int64_t sent_at_ms, backoff_ms;
	bool may_be_done; /* by an attempt that has no clear answer */
	struct http_call *http;
	struct loop_timer timer;
	struct consul_said last;
};

static void attempt(struct consul_call *k);

void consul_cancel(struct consul_call *k)
{
	if (k == NULL)
		return;
	http_cancel(k->http);
	loop_timer_stop(k->c->l.loop, &k->timer);
	*k->prev_next = k->next;
	if (k->next != NULL)
		k->next->prev_next = k->prev_next;
	free(k->body);
	free(k);
}

static void finish(struct consul_call *k, const json_t *body, int64_t index)
{
	struct consul *c = k->c;
	struct consul_ask ask = k->ask;
	struct consul_said said = k->last;
	struct consul_answer a = { .said = &said,
		.body = body,
		.index = index,
		.sent_at_ms = k->sent_at_ms,
		.before = k->may_be_done };
	consul_cancel(k);
	ask.fn(c, &a, ask.arg);
}

void consul_calls_drop(struct consul *c)
{
	while (c->calls != NULL) {
		c->calls->last =
			(struct consul_said){ .verdict = CONSUL_SAYS_AGAIN, .text = "closed" };
		finish(c->calls, NULL, 0);
	}
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	attempt(arg);
}

static void retry(struct consul_call *k)
{
	int64_t now_ms = clock_boot_ms();
	int64_t pause_ms = k->backoff_ms + (int64_t)rng_below(&k->c->rng, 100);
	k->may_be_done |= !k->last.undone;
	if (k->ask.fresh || now_ms + pause_ms >= k->ask.deadline_ms) {
		finish(k, NULL, 0);
		return;
	}
	k->backoff_ms = k->backoff_ms * 2 < BACKOFF_LAST_MS ? k->backoff_ms * 2 : BACKOFF_LAST_MS;
	loop_timer_set(k->c->l.loop, &k->timer, now_ms + pause_ms, on_timer, k);
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct consul_call *k = arg;
	struct consul *c = k->c;
	int64_t now_ms = clock_boot_ms();
	k->http = NULL;
	json_auto_t *body = r->status != 0 ? json_read(r->body, r->len, NULL) : NULL;
	consul_read_answer(k->url, r, body, &k->last);
	if (r->status == 0 && !k->ask.fresh)
		http_unanswered(c->http, r);
	if (k->last.hint != NULL)
		trouble_begins(&c->troubles, k->ask.what, k->last.text, k->last.hint, now_ms);
	else if (k->last.verdict == CONSUL_SAYS_OK)
		trouble_ends(&c->troubles, k->ask.what, now_ms);
	if (k->last.verdict == CONSUL_SAYS_AGAIN && !r->too_large)
		retry(k);
	else
		finish(k, body, consul_index(r));
}

/* A third of the budget for each attempt, as Patroni has it. The connection may take all of that:
 * there is no other agent to turn to. */
static int64_t share_ms(const struct consul_call *k)
{
	int64_t ms = k->c->l.retry_timeout_ms / 3;
	return ms > ATTEMPT_MIN_MS ? ms : ATTEMPT_MIN_MS;
}

static void attempt(struct consul_call *k)
{
	struct consul *c = k->c;
	int64_t now_ms = clock_boot_ms(), left_ms = k->ask.deadline_ms - now_ms;
	char token[CONSUL_TOKEN_MAX + 24];
	if (left_ms <= 0) {
		if (k->last.text[0] == '\0')
			k->last = (struct consul_said){
				.verdict = CONSUL_SAYS_AGAIN, .undone = true, .text = "no time left"
			};
		finish(k, NULL, 0);
		return;
	}
	int64_t limit_ms = share_ms(k) + k->ask.waits_ms;
	struct http_request req = { .method = k->ask.method,
		.url = k->url,
		.body = k->body,
		.body_len = k->body != NULL ? strlen(k->body) : 0,
		.deadline_ms = now_ms + (limit_ms < left_ms ? limit_ms : left_ms),
		.connect_ms = share_ms(k),
		.fresh = k->ask.fresh,
		.once = strcmp(k->ask.method, "GET") != 0,
		.tls = { .cacert = c->cacert, .cert = c->cert, .key = c->key, .verify = c->verify },
		.keepalive_ttl_ms = c->l.ttl_ms,
		.keepalive_idle_ms = c->l.loop_wait_ms + c->l.retry_timeout_ms };
	if (c->token[0] != '\0' && str_format(token, sizeof(token), "X-Consul-Token: %s", c->token))
		req.headers[0] = token;
	k->sent_at_ms = now_ms;
	k->http = http_send(c->http, &req, on_reply, NULL, k);
}

/* What is not plain is written as %XX. */
static bool add_escaped(char *out, size_t len, const char *text)
{
	static const char plain[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
				    "0123456789-._~/";
	size_t n = strlen(out);
	for (; *text != '\0'; text++) {
		if (n + 4 > len)
			return false;
		if (strchr(plain, *text) != NULL) {
			out[n++] = *text;
			continue;
		}
		out[n++] = '%';
		out[n++] = "0123456789ABCDEF"[(unsigned char)*text >> 4];
		out[n++] = "0123456789ABCDEF"[(unsigned char)*text & 15];
	}
	out[n] = '\0';
	return true;
}

bool consul_path(const char *first, const char *name, const char *query, char *out, size_t len)
{
	size_t n;
	if (!str_copy(out, len, first) || !add_escaped(out, len, name))
		return false;
	n = strlen(out);
	return str_copy(out + n, len - n, query);
}

static bool set_url(struct consul_call *k, const char *path)
{
	const struct consul *c = k->c;
	if (!str_format(k->url, sizeof(k->url), "%s%s", c->base, path))
		return false;
	if (c->dc[0] == '\0')
		return true;
	size_t n = strlen(k->url);
	return str_copy(k->url + n, sizeof(k->url) - n,
		       strchr(path, '?') != NULL ? "&dc=" : "?dc=") &&
	       add_escaped(k->url, sizeof(k->url), c->dc);
}

static void on_bad(struct loop *l, void *arg)
{
	(void)l;
	finish(arg, NULL, 0);
}

struct consul_call *consul_call(struct consul *c, const struct consul_ask *ask)
{
	struct consul_call *k = calloc(1, sizeof(*k));
	INVARIANT(k != NULL);
	k->c = c;
	k->ask = *ask;
	k->backoff_ms = BACKOFF_FIRST_MS;
	k->next = c->calls;
	if (k->next != NULL)
		k->next->prev_next = &k->next;
	k->prev_next = &c->calls;
	c->calls = k;
	bool fits = set_url(k, ask->path);
	if (ask->take_body != NULL) {
		k->body = json_compact(ask->take_body);
		INVARIANT(k->body != NULL);
		json_decref(ask->take_body);
	}
	if (!fits)
		k->last = (struct consul_said){
			.verdict = CONSUL_SAYS_REFUSED, .undone = true, .text = "URL is too long"
		};
	loop_timer_set(c->l.loop, &k->timer, clock_boot_ms(), fits ? on_timer : on_bad, k);
	return k;
}
