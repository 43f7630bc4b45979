/* One request to etcd's API v2, and whether the answer counts. Worker and ctl. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v2/etcd2.h"
#include "common/ext/json.h"

#define URL_MAX 8192
#define FORM	"application/x-www-form-urlencoded"

struct etcd2_call {
	struct etcd_tries t;
	struct etcd2 *e;
	const char *method;
	char *key, *query, *body;
	unsigned without_api;
	etcd2_done_fn fn;
	void *arg;
};

void etcd2_http_request(struct etcd2 *e, struct http_request *req)
{
	etcd_client_http(&e->client, req);
	if (e->username[0] != '\0') {
		req->user = e->username;
		req->password = e->password;
	}
}

bool etcd2_url(const struct etcd2 *e, const char *endpoint, const char *key, const char *query,
	struct buf *out)
{
	buf_adds(out, endpoint);
	if (!str_starts(key, "/v2")) {
		buf_adds(out, "/v2/keys");
		buf_add_percent_encoded(out, e->l.prefix, "/");
	}
	buf_add_percent_encoded(out, key, "/");
	/* A directory is named without its slash. */
	if (out->len > 0 && out->data[out->len - 1] == '/')
		out->data[--out->len] = '\0';
	if (query != NULL)
		buf_addf(out, "?%s", query);
	return !out->failed;
}

static void finish(struct etcd2_call *c, enum etcd2_verdict verdict, const json_t *body,
	int64_t index, const char *text)
{
	struct etcd2 *e = c->e;
	etcd2_done_fn fn = c->fn;
	void *arg = c->arg;
	char keep[200];
	if (!str_copy_n(keep, sizeof(keep), text, sizeof(keep) - 1))
		keep[0] = '\0';
	struct etcd2_reply r = { .verdict = verdict,
		.body = body,
		.sent_at_ms = c->t.sent_at_ms,
		.index = index,
		.before = c->t.maybe_done,
		.endpoint = (int)c->t.endpoint,
		.text = keep };
	etcd_tries_end(&c->t);
	free(c->key);
	free(c->query);
	free(c->body);
	free(c);
	fn(e, &r, arg);
}

void etcd2_call_give_up(struct etcd_tries *t, const char *why)
{
	finish((struct etcd2_call *)t, ETCD2_ELSEWHERE, NULL, 0, why);
}

/* ---- does the answer count? ---- */

/* An error has no term: it speaks for the one that is known. */
static enum etcd_source source_of(struct etcd2_call *c, const struct http_reply *r, int64_t *index)
{
	struct etcd2 *e = c->e;
	char id[32], term[24], at[24];
	struct etcd_header h = { .term = e->history.term };
	*index = 0;
	if (!http_header(r, "X-Etcd-Cluster-Id", id, sizeof(id)) ||
		!http_header(r, "X-Etcd-Index", at, sizeof(at)) || !str_to_i64(at, &h.revision))
		return ETCD_FROM_KNOWN;
	if (http_header(r, "X-Raft-Term", term, sizeof(term)) && !str_to_i64(term, &h.term))
		return ETCD_FROM_KNOWN;
	h.cluster_id = id;
	*index = h.revision;
	return etcd_history_hear(&e->history, &h, true, c->t.sent_at_ms, clock_boot_ms(),
		e->l.ttl_ms, c->t.endpoint, e->hosts.count);
}

/* False: the call goes on without it. */
static bool counts(struct etcd2_call *c, const struct http_reply *r, int64_t *index)
{
	struct etcd2 *e = c->e;
	static const char other[] =
		"etcd returned an older state: checking whether it was restored or wiped";
	bool writes = strcmp(c->method, "GET") != 0;
	enum etcd_source from = source_of(c, r, index);
	if (from == ETCD_FROM_KNOWN)
		return true;
	if (from == ETCD_FROM_NEW) {
		e->held.index = 0; /* it may count from lower */
		etcd_client_anew(&e->client);
		if (!writes)
			return true;
	} else if (from == ETCD_FROM_OTHER && e->history.other_count == 1) {
		log_warning("%s", other);
	}
	/* It was meant for what was there before. */
	c->t.maybe_done |= writes;
	etcd_tries_again(&c->t, from != ETCD_FROM_NEW, other);
	return false;
}

static void on_elsewhere(struct etcd2_call *c, const struct etcd2_said *said)
{
	struct etcd2 *e = c->e;
	char text[sizeof(c->t.last_error)];
	c->t.maybe_done |= !said->undone;
	(void)snprintf(text, sizeof(text), "%s%s%s", said->text, said->hint != NULL ? ": " : "",
		said->hint != NULL ? said->hint : "");
	if (said->hint != NULL)
		trouble_begins(&e->troubles, etcd_tries_endpoint(&c->t), said->text, said->hint,
			clock_boot_ms());
	etcd_history_silent(&e->history, c->t.endpoint % e->hosts.count);
	if (said->verdict == ETCD2_NO_API && ++c->without_api >= e->hosts.count) {
		finish(c, c->t.maybe_done ? ETCD2_ELSEWHERE : ETCD2_DENIED, NULL, 0, said->hint);
		return;
	}
	etcd_tries_elsewhere(&c->t, said->hint != NULL, text);
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct etcd2_call *c = arg;
	struct etcd2 *e = c->e;
	struct etcd2_said said;
	int64_t index;
	c->t.http = NULL;
	if (r->too_large) {
		finish(c, ETCD2_ELSEWHERE, NULL, 0, r->text);
		return;
	}
	json_auto_t *body = r->status != 0 ? json_read(r->body, r->len, NULL) : NULL;
	etcd2_read_answer(r, body, &said);
	if (r->status == 0 && !c->t.fresh)
		http_unanswered(e->http, r);
	if (said.verdict == ETCD2_ELSEWHERE || said.verdict == ETCD2_NO_API) {
		on_elsewhere(c, &said);
		return;
	}
	if (said.verdict == ETCD2_DENIED) {
		trouble_begins(&e->troubles, "etcd refused the request", said.text, said.hint,
			clock_boot_ms());
		finish(c, ETCD2_DENIED, NULL, 0, said.text);
		return;
	}
	if (!counts(c, r, &index))
		return;
	trouble_ends(&e->troubles, etcd_tries_endpoint(&c->t), clock_boot_ms());
	trouble_ends(&e->troubles, "etcd refused the request", clock_boot_ms());
	etcd_tries_answered(&c->t);
	finish(c, said.verdict, body, index, said.text);
}

/* ---- sending ---- */

void etcd2_call_attempt(struct etcd_tries *t)
{
	struct etcd2_call *c = (struct etcd2_call *)t;
	AUTO(buf) url = BUF_INIT(URL_MAX);
	if (!etcd2_url(c->e, etcd_tries_endpoint(t), c->key, c->query, &url)) {
		finish(c, ETCD2_DENIED, NULL, 0, "URL is too long");
		return;
	}
	struct http_request req = { .method = c->method,
		.url = buf_str(&url),
		.body = c->body,
		.body_len = c->body != NULL ? strlen(c->body) : 0,
		.content_type = FORM,
		.once = strcmp(c->method, "GET") != 0 };
	etcd2_http_request(c->e, &req);
	etcd_tries_send(t, &req, on_reply);
}

static char *copy_of(const char *text)
{
	char *copy = text != NULL ? strdup(text) : NULL;
	INVARIANT(text == NULL || copy != NULL);
	return copy;
}

void etcd2_call(struct etcd2 *e, const struct etcd2_request *req)
{
	struct etcd2_call *c = calloc(1, sizeof(*c));
	INVARIANT(c != NULL);
	c->e = e;
	c->method = req->method;
	c->key = copy_of(req->key);
	c->query = copy_of(req->query);
	c->body = copy_of(req->body);
	c->fn = req->fn;
	c->arg = req->arg;
	etcd_tries_begin(&e->client, &c->t, req->deadline_ms, req->endpoint);
	etcd_tries_at(&c->t, clock_boot_ms());
}
