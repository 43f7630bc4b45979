/* One request to etcd: its version, the login, error classes. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v3/request.h"
#include "common/ext/json.h"

#define DOUBTFUL_MS 20000 /* a server that just stops gives some answers, too */
#define CONNECT_MS  2000  /* to an endpoint that then may think for long */

void etcd_http_request(struct etcd3 *e, struct http_request *req)
{
	/* A worker must not be silent while it decodes an answer: what is larger comes in pages. */
	req->reply_max = e->paged || e->l.is_ctl ? 0 : ETCD_AT_ONCE_MAX;
	etcd_client_http(&e->client, req);
}

void etcd_call_finish(struct etcd_call *c, enum etcd_answer a, const json_t *body, const char *text)
{
	struct etcd3 *e = c->e;
	etcd_done_fn fn = c->fn;
	void *arg = c->arg;
	int64_t sent_at_ms = c->t.sent_at_ms;
	e->answered_at = c->t.endpoint;
	e->maybe_before = c->t.maybe_done;
	char keep[200];
	if (!str_copy_n(keep, sizeof(keep), text, sizeof(keep) - 1))
		keep[0] = '\0';
	etcd_login_unwait(c);
	etcd_tries_end(&c->t);
	free(c->body);
	free(c);
	fn(e, a, body, sent_at_ms, keep, arg);
}

void etcd_call_give_up(struct etcd_tries *t, const char *why)
{
	etcd_call_finish((struct etcd_call *)t, ETCD_ANSWER_UNKNOWN, NULL, why);
}

struct etcd_call *etcd_call_new(struct etcd3 *e, const char *path, int64_t deadline_ms,
	int endpoint, etcd_done_fn fn, void *arg)
{
	struct etcd_call *c = calloc(1, sizeof(*c));
	INVARIANT(c != NULL);
	c->e = e;
	bool fits = str_copy(c->path, sizeof(c->path), path);
	INVARIANT(fits);
	c->fn = fn;
	c->arg = arg;
	etcd_tries_begin(&e->client, &c->t, deadline_ms, endpoint);
	return c;
}

/* Only a member with a quorum can answer these. */
static bool needs_quorum(const struct etcd_call *c)
{
	return !c->is_version &&
	       (str_starts(c->path, "/kv/") || strcmp(c->path, "/lease/grant") == 0);
}

const char *etcd_call_what(const struct etcd_call *c)
{
	return c->writes ? "writing to etcd" : "reading from etcd";
}

/* The version decides the prefix of the gateway. */
static void take_version(struct etcd_call *c, const json_t *body)
{
	struct etcd3 *e = c->e;
	const char *v = json_string_value(json_object_get(body, "etcdcluster"));
	if (v == NULL) {
		static const char why[] = "the response to GET /version is not from etcd";
		trouble_begins(&e->troubles, etcd_tries_endpoint(&c->t), why,
			"another service listens there", clock_boot_ms());
		etcd_tries_again(&c->t, true, why);
		return;
	}
	if (v[0] < '0' || v[0] > '9') {
		etcd_tries_again(&c->t, true, "etcd cluster version is not decided yet");
		return;
	}
	char *end;
	long major = strtol(v, &end, 10), minor = *end == '.' ? strtol(end + 1, NULL, 10) : 0;
	const char *api = major < 3		    ? NULL
			  : major > 3 || minor >= 4 ? "/v3"
			  : minor == 3		    ? "/v3beta"
						    : "/v3alpha";
	if (api == NULL) {
		log_error("etcd %s is too old: 3.0 or later is needed", v);
		etcd_call_finish(c, ETCD_ANSWER_DENIED, NULL, "etcd is too old");
		return;
	}
	c->is_version = false;
	str_copy_or_empty(e->api, sizeof(e->api), api);
	etcd_tries_go(&c->t);
}

/* Not an answer that the caller can use. */
static void on_error(struct etcd_call *c, const struct etcd_said *said)
{
	struct etcd3 *e = c->e;
	char text[sizeof(c->t.last_error)];
	int64_t now_ms = clock_boot_ms();
	unsigned at = c->t.endpoint % e->hosts.count;
	etcd_said_text(said, text, sizeof(text));
	if (!said->undone && !c->is_version)
		c->t.maybe_done = true;
	switch (said->verdict) {
	case ETCD_SAYS_OK:
	case ETCD_SAYS_ELSEWHERE:
		/* An upgraded server does not know the old prefix any more: ask again for its
		 * version. */
		if (said->wrong_path && strcmp(e->api, "/v3") != 0)
			e->api[0] = '\0';
		else if (said->hint != NULL)
			trouble_begins(&e->troubles, etcd_tries_endpoint(&c->t), said->text,
				said->hint, now_ms);
		etcd_history_silent(&e->history, at);
		etcd_tries_elsewhere(&c->t, said->hint != NULL, text);
		break;
	case ETCD_SAYS_LEASE_GONE:
		etcd_call_finish(c, ETCD_ANSWER_LEASE_GONE, NULL, said->text);
		break;
	case ETCD_SAYS_LOGIN:
	case ETCD_SAYS_FORBIDDEN:
		if (c->is_auth)
			etcd_tries_again(&c->t, true, text);
		else
			etcd_login_again(c, said);
		break;
	case ETCD_SAYS_LOGIN_OFF:
		etcd_call_finish(c, c->is_auth ? ETCD_ANSWER_LOGIN_OFF : ETCD_ANSWER_DENIED, NULL,
			said->text);
		break;
	case ETCD_SAYS_REFUSED:
		if (said->hint != NULL && !c->is_auth)
			trouble_begins(
				&e->troubles, etcd_call_what(c), said->text, said->hint, now_ms);
		etcd_call_finish(c, ETCD_ANSWER_DENIED, NULL, text);
		break;
	}
}

/* An answer counts when it is from the etcd that we know; false: the call goes on without it. */
static bool counts(struct etcd_call *c, const json_t *body)
{
	struct etcd3 *e = c->e;
	unsigned at = c->t.endpoint % e->hosts.count;
	static const char stale[] = "response from an etcd member that is behind the others";
	static const char other[] =
		"etcd returned an older state: checking whether it was restored or wiped";
	enum etcd_source from = etcd_history_take(&e->history, body, needs_quorum(c),
		c->t.sent_at_ms, clock_boot_ms(), e->l.ttl_ms, at, e->hosts.count);
	/* "Your lease is gone" from a member that has not seen it, or from another history. */
	if (from == ETCD_FROM_KNOWN && strcmp(c->path, ETCD_KEEPALIVE) == 0 &&
		json_path(body, "result.TTL") == NULL &&
		etcd_history_behind(&e->history, body, c->t.sent_at_ms))
		from = ETCD_FROM_STALE;
	switch (from) {
	case ETCD_FROM_KNOWN: return true;
	case ETCD_FROM_STALE:
		c->t.maybe_done |= c->writes;
		etcd_tries_again(&c->t, true, stale);
		return false;
	case ETCD_FROM_OTHER:
		if (e->history.other_count == 1)
			log_warning("%s", other);
		c->t.maybe_done = true;
		etcd_tries_again(&c->t, true, other);
		return false;
	case ETCD_FROM_NEW: break;
	}
	etcd_client_anew(&e->client);
	if (!c->writes)
		return true;
	/* It was meant for what was there before. */
	c->t.maybe_done = true;
	etcd_tries_again(&c->t, false, other);
	return false;
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct etcd_call *c = arg;
	struct etcd3 *e = c->e;
	struct etcd_said said;
	c->t.http = NULL;
	if (r->too_large) {
		etcd_call_finish(c, ETCD_ANSWER_TOO_LARGE, NULL, r->text);
		return;
	}
	json_auto_t *body = r->status != 0 ? json_read(r->body, r->len, NULL) : NULL;
	if (c->is_version)
		etcd_read_answer(r, body, &said);
	else
		etcd_read_call_answer(r, body, &said);
	if (!e->l.is_ctl && etcd_said_doubtful(&said)) {
		int64_t now_ms = clock_boot_ms();
		e->doubtful_ms = e->doubtful_ms != 0 ? e->doubtful_ms : now_ms;
		if (now_ms - e->doubtful_ms < DOUBTFUL_MS)
			said.hint = NULL;
	}
	if (r->status == 0) {
		if (!c->t.fresh)
			http_unanswered(e->http, r);
		/* Some builds close the connection without a byte when the token is bad. */
		if (r->got_nothing && e->token[0] != '\0' && c->t.failed_over && !c->is_auth)
			said.verdict = ETCD_SAYS_LOGIN;
	}
	if (said.verdict != ETCD_SAYS_OK) {
		on_error(c, &said);
		return;
	}
	if (c->is_version) {
		take_version(c, body);
		return;
	}
	if (!c->is_auth && !counts(c, body))
		return;
	e->doubtful_ms = 0;
	if (needs_quorum(c)) {
		trouble_ends(&e->troubles, etcd_tries_endpoint(&c->t), clock_boot_ms());
		trouble_ends(&e->troubles, etcd_call_what(c), clock_boot_ms());
	}
	etcd_tries_answered(&c->t);
	etcd_call_finish(c, ETCD_ANSWER_OK, body, "");
}

void etcd_call_attempt(struct etcd_tries *t)
{
	struct etcd_call *c = (struct etcd_call *)t;
	struct etcd3 *e = c->e;
	int64_t now_ms = clock_boot_ms(), left_ms = t->deadline_ms - now_ms;
	if (etcd_login_first(c, now_ms))
		return;
	c->is_version = e->api[0] == '\0';
	char url[LIMIT_URL + 64], auth[ETCD_TOKEN_MAX + 24];
	if (!str_format(url, sizeof(url), "%s%s%s", etcd_tries_endpoint(t),
		    c->is_version ? "/version" : e->api, c->is_version ? "" : c->path)) {
		etcd_call_finish(c, ETCD_ANSWER_DENIED, NULL, "URL is too long");
		return;
	}
	struct http_request req = { .method = c->is_version ? "GET" : "POST",
		.url = url,
		.body = c->is_version ? NULL : c->body,
		.body_len = c->is_version ? 0 : strlen(c->body),
		.once = c->writes && !c->is_version };
	if (c->is_auth && !c->is_version) {
		req.deadline_ms = now_ms + (e->login_ms < left_ms ? e->login_ms : left_ms);
		req.connect_ms = CONNECT_MS;
	}
	etcd_http_request(e, &req);
	if (e->token[0] != '\0' && !c->is_auth &&
		str_format(auth, sizeof(auth), "authorization: %s", e->token))
		req.headers[0] = auth;
	etcd_tries_send(t, &req, on_reply);
}

void etcd_call(struct etcd3 *e, const char *path, json_t *take_body, int64_t deadline_ms,
	int endpoint, etcd_done_fn fn, void *arg)
{
	struct etcd_call *c = etcd_call_new(e, path, deadline_ms, endpoint, fn, arg);
	c->body = json_compact(take_body);
	INVARIANT(c->body != NULL);
	json_decref(take_body);
	c->writes = strcmp(path, "/kv/range") != 0 && strcmp(path, ETCD_KEEPALIVE) != 0 &&
		    strcmp(path, ETCD_MEMBERS) != 0;
	etcd_tries_at(&c->t, clock_boot_ms());
}
