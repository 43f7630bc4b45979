/* Reads every key of the scope from Consul. What a token may not read is left out of a listing
 * without a word: so a scope that looks empty, or without a leader, is taken for such only when the
 * server has said that the missing keys could be read if they were there. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/dcs/consul/consul.h"

#define AGAIN_MAX 3 /* a key that was missing has come meanwhile */

struct consul_reading {
	struct consul *c;
	struct consul_call *call;
	struct consul_view v;
	int64_t wait_ms, deadline_ms, asked_index, seen_index, known;
	unsigned epoch, again;
	bool cancelled; /* a session is being made, and frees it */
	consul_read_fn fn;
	void *arg;
};

static const char reading[] = "reading from Consul";

static void ask_list(struct consul_reading *r);

static void free_reading(struct consul_reading *r)
{
	consul_cancel(r->call);
	dcs_kvs_free(r->v.kvs, r->v.count);
	free(r);
}

static void fail(struct consul_reading *r, const struct consul_said *said)
{
	struct consul_said keep = *said;
	struct consul *c = r->c;
	consul_read_fn fn = r->fn;
	void *arg = r->arg;
	free_reading(r);
	fn(c, NULL, &keep, arg);
}

static void done(struct consul_reading *r)
{
	static const struct consul_said ok = { .verdict = CONSUL_SAYS_OK };
	struct consul *c = r->c;
	struct consul_view v = r->v;
	consul_read_fn fn = r->fn;
	void *arg = r->arg;
	/* Consistent: all that was known when it was asked for is in it. The index itself may be
	 * lower, when Consul has forgotten what was deleted long ago. */
	int64_t known = r->epoch == c->l.view.epoch ? r->known : 0;
	v.known = known;
	v.revision = v.index > known ? v.index : known;
	r->v.kvs = NULL;
	r->v.count = 0;
	free_reading(r);
	fn(c, &v, &ok, arg);
}

static bool has(const struct consul_reading *r, const char *key)
{
	for (unsigned i = 0; i < r->v.count; i++) {
		if (strcmp(r->v.kvs[i].key, key) == 0)
			return true;
	}
	return false;
}

static void on_rights(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct consul_reading *r = arg;
	r->call = NULL;
	if (consul_txn_absent(a->body)) {
		c->rights_proven = true;
		done(r);
	} else if (a->said->verdict == CONSUL_SAYS_NO && r->again++ < AGAIN_MAX) {
		dcs_kvs_free(r->v.kvs, r->v.count);
		r->v.kvs = NULL;
		r->v.count = 0;
		r->asked_index = 0;
		ask_list(r);
	} else {
		c->rights_proven = false;
		fail(r, a->said);
	}
}

/* Would the keys that are not there be shown? The right is looked at before the key is. */
static void ask_rights(struct consul_reading *r)
{
	static const char *const keys[] = { "leader", "initialize", "config", "sync", "status",
		"failover", "failsafe", "history", "members/" };
	const struct consul *c = r->c;
	json_t *steps = json_array();
	for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
		char path[4 * LIMIT_NAME];
		bool fits = str_format(path, sizeof(path), "%s%s", c->prefix, keys[i]);
		INVARIANT(fits);
		if (!has(r, keys[i]))
			json_array_append_new(
				steps, json_pack("{s:{s:s,s:s,s:i}}", "KV", "Verb", "check-index",
					       "Key", path, "Index", 1));
	}
	struct consul_ask ask = { .method = "PUT",
		.path = "/v1/txn?consistent=1",
		.take_body = steps,
		.what = reading,
		.deadline_ms = r->deadline_ms,
		.fn = on_rights,
		.arg = r };
	r->call = consul_call(r->c, &ask);
}

static void judge(struct consul_reading *r)
{
	bool usual = has(r, "leader") && has(r, "initialize");
	if (!r->c->rights_proven || !usual)
		ask_rights(r);
	else
		done(r);
}

static void on_session(
	struct consul *c, const struct consul_session *s, const struct consul_answer *a, void *arg)
{
	struct consul_reading *r = arg;
	if (s != NULL)
		c->spare = *s;
	if (r->cancelled)
		free_reading(r);
	else if (s == NULL)
		fail(r, a->said);
	else
		judge(r);
}

static void on_list(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct consul_reading *r = arg;
	r->call = NULL;
	if (a->said->verdict != CONSUL_SAYS_OK && a->said->verdict != CONSUL_SAYS_NONE) {
		fail(r, a->said);
		return;
	}
	int n = consul_read_kvs(a->body, c->prefix, &r->v.kvs);
	if (n < 0 || a->index == 0) {
		static const struct consul_said no_memory = { .verdict = CONSUL_SAYS_AGAIN,
			.text = "no memory" };
		static const struct consul_said no_index = { .verdict = CONSUL_SAYS_AGAIN,
			.text = "the response has no index" };
		if (n >= 0)
			r->v.count = (unsigned)n;
		fail(r, n < 0 ? &no_memory : &no_index);
		return;
	}
	r->v.count = (unsigned)n;
	r->v.index = a->index;
	r->v.sent_at_ms = a->sent_at_ms;
	c->seen_index = a->index;
	if (a->index > c->newest)
		c->newest = a->index;
	/* Either Consul has forgotten what was deleted, or it is not the one that we know. */
	if (a->index < r->seen_index && !c->l.is_ctl)
		consul_session_make(c, r->deadline_ms, on_session, r);
	else
		judge(r);
}

static void ask_list(struct consul_reading *r)
{
	struct consul *c = r->c;
	char path[LIMIT_URL], query[96];
	bool fits = r->asked_index > 0 ? str_format(query, sizeof(query),
						 "?recurse=1&consistent=1&index=%lld&wait=%lldms",
						 (long long)r->asked_index, (long long)r->wait_ms)
				       : str_copy(query, sizeof(query), "?recurse=1&consistent=1");
	fits = fits && consul_path("/v1/kv/", c->prefix, query, path, sizeof(path));
	struct consul_ask ask = { .method = "GET",
		.path = fits ? path : "",
		.what = reading,
		.deadline_ms = r->deadline_ms,
		.waits_ms = r->asked_index > 0 ? r->wait_ms + r->wait_ms / 15 : 0,
		.fn = on_list,
		.arg = r };
	const struct dcs_view *view = &c->l.view;
	r->known = view->written > view->revision ? view->written : view->revision;
	r->seen_index = c->seen_index;
	r->epoch = view->epoch;
	r->call = consul_call(c, &ask);
}

struct consul_reading *consul_read(struct consul *c, int64_t index, int64_t wait_ms,
	int64_t deadline_ms, consul_read_fn fn, void *arg)
{
	struct consul_reading *r = calloc(1, sizeof(*r));
	INVARIANT(r != NULL);
	r->c = c;
	r->asked_index = index;
	r->wait_ms = wait_ms;
	r->deadline_ms = deadline_ms;
	r->fn = fn;
	r->arg = arg;
	ask_list(r);
	return r;
}

void consul_read_cancel(struct consul_reading *r)
{
	if (r == NULL)
		return;
	if (r->call == NULL)
		r->cancelled = true; /* a session is being made */
	else
		free_reading(r);
}
