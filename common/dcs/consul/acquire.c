/* Every write that puts the leader key on a session of mine also puts the key of my node
 * (former_leader.h) on a second one, in one transaction. The first session ends when it is not
 * renewed, and its holder has stopped long before. It also ends at once when the node leaves
 * Consul, while its holder may count on it: then the second one ends, too, and whoever wants to
 * lead waits. Worker. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/dcs/consul/consul.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"

/* Long enough to outlive the search for another leader; what a dead process leaves goes by itself
 * after twice that time. */
#define TTL_MS	   600000
#define RENEWED_MS 120000
#define LOOKS_MAX  3 /* the keys have changed meanwhile */

struct taking {
	struct consul *c;
	struct consul_ask ask; /* of the leader key alone */
	json_t *steps;
	bool absent; /* the key is taken, not moved */
	bool leads;  /* this process may lead right now: nobody else does */
	bool before; /* a write without an answer may have been carried out */
	int64_t lease_ms;
	int64_t version; /* of the key of the node; 0 = there is none */
	unsigned looks;
	char session[DCS_LEASE];
	char node[256]; /* of my lease; "" = that of the agent */
};

static void finish(struct taking *t, const struct consul_answer *a)
{
	struct consul_answer own = *a;
	struct consul *c = t->c;
	consul_done_fn fn = t->ask.fn;
	void *arg = t->ask.arg;
	own.before = t->before;
	json_decref(t->steps);
	free(t);
	fn(c, &own, arg);
}

static void finish_as(struct taking *t, const struct consul_answer *a, enum consul_verdict verdict,
	const char *text, int64_t again_ms)
{
	struct consul_said said = { .verdict = verdict, .undone = true };
	struct consul_answer own = { .said = &said, .sent_at_ms = a->sent_at_ms };
	own.again_ms = again_ms;
	str_copy_or_empty(said.text, sizeof(said.text), text);
	finish(t, &own);
}

static void look(struct taking *t);

static void on_written(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct taking *t = arg;
	(void)c;
	t->before |= a->before;
	if (a->said->verdict == CONSUL_SAYS_NO && t->absent && t->looks < LOOKS_MAX) {
		look(t);
		return;
	}
	finish(t, a);
}

static void add(json_t *steps, const struct consul *c, const char *verb, json_t *take_more)
{
	char path[4 * LIMIT_NAME];
	bool fits = str_format(path, sizeof(path), "%s%s", c->prefix, CONSUL_NODE_KEY);
	INVARIANT(fits);
	json_t *step = json_pack("{s:s,s:s}", "Verb", verb, "Key", path);
	if (take_more != NULL)
		json_object_update(step, take_more);
	json_decref(take_more);
	json_array_append_new(steps, json_pack("{s:o}", "KV", step));
}

static void write_keys(struct taking *t)
{
	struct consul *c = t->c;
	json_t *steps = json_array();
	json_auto_t *value = consul_former_value(c->l.name, t->session, t->lease_ms);
	AUTO_FREE char *text = json_compact(value);
	INVARIANT(text != NULL);
	/* The node that was still there may have left since, or somebody may have led. */
	if (t->absent && t->version != 0)
		add(steps, c, "check-index", json_pack("{s:I}", "Index", (json_int_t)t->version));
	else if (t->absent)
		add(steps, c, "check-not-exists", NULL);
	add(steps, c, "delete", NULL);
	add(steps, c, "lock",
		json_pack("{s:o,s:s}", "Value", b64_json(text), "Session", t->session));
	json_array_extend(steps, t->steps); /* the leader key comes last: its version counts */
	struct consul_ask ask = t->ask;
	ask.take_body = steps;
	ask.fn = on_written;
	ask.arg = t;
	consul_call(c, &ask);
}

/* Nobody leads. May somebody still count on it? */
static void judge(struct taking *t, const struct consul_answer *a)
{
	const struct consul_former *f = &t->c->former;
	char text[2 * LIMIT_NAME];
	bool mine = f->session[0] != '\0' && strcmp(f->session, t->c->node_session) == 0;
	if (f->until_ms <= clock_boot_ms() || mine || t->leads) {
		write_keys(t);
		return;
	}
	if (!str_format(text, sizeof(text),
		    "Consul has lost the node of %.100s, which may remain primary until its lease expires",
		    f->name[0] != '\0' ? f->name : "the last leader"))
		text[0] = '\0';
	finish_as(t, a, CONSUL_SAYS_DELAY, text, f->until_ms);
}

static void on_looked(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct taking *t = arg;
	struct dcs_kv *kvs;
	bool led = false;
	if (a->said->verdict != CONSUL_SAYS_OK && a->said->verdict != CONSUL_SAYS_NONE) {
		finish(t, a);
		return;
	}
	int n = consul_read_kvs(a->body, c->prefix, &kvs);
	if (n < 0) {
		finish_as(t, a, CONSUL_SAYS_AGAIN, "no memory", 0);
		return;
	}
	consul_former_seen(&c->former, kvs, (unsigned)n, c->l.ttl_ms, clock_boot_ms());
	t->version = 0;
	for (int i = 0; i < n; i++) {
		led |= strcmp(kvs[i].key, "leader") == 0;
		if (strcmp(kvs[i].key, CONSUL_NODE_KEY) == 0)
			t->version = kvs[i].version;
	}
	dcs_kvs_free(kvs, (unsigned)n);
	if (led)
		finish_as(t, a, CONSUL_SAYS_NO, "another member holds the leader key", 0);
	else
		judge(t, a);
}

/* Both keys, as of one moment. */
static void look(struct taking *t)
{
	char path[LIMIT_URL], name[4 * LIMIT_NAME];
	bool fits = str_format(name, sizeof(name), "%sleader", t->c->prefix) &&
		    consul_path("/v1/kv/", name, "?recurse=1&consistent=1", path, sizeof(path));
	struct consul_ask ask = { .method = "GET",
		.path = fits ? path : "",
		.what = "reading from Consul",
		.deadline_ms = t->ask.deadline_ms,
		.fresh = t->ask.fresh,
		.fn = on_looked,
		.arg = t };
	t->looks++;
	consul_call(t->c, &ask);
}

static void go_on(struct taking *t)
{
	if (t->absent)
		look(t);
	else
		write_keys(t);
}

static void on_made(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct taking *t = arg;
	const char *id = json_path_str(a->body, "ID");
	if (a->said->verdict != CONSUL_SAYS_OK) {
		finish(t, a);
	} else if (id == NULL || !str_copy(t->session, sizeof(t->session), id)) {
		finish_as(t, a, CONSUL_SAYS_AGAIN, "Consul returned a session without an ID", 0);
	} else {
		memcpy(c->node_session, t->session, sizeof(c->node_session));
		memcpy(c->node, t->node, sizeof(c->node));
		c->node_used_ms = a->sent_at_ms;
		go_on(t);
	}
}

/* It ends with whatever ends my lease before its time. */
static void make_session(struct taking *t)
{
	struct consul *c = t->c;
	char name[3 * LIMIT_NAME], ttl[32];
	int64_t ttl_ms = c->ttl_min_ms > TTL_MS ? c->ttl_min_ms : TTL_MS;
	bool fits = str_format(name, sizeof(name), "%s-%s-node", c->scope, c->l.name) &&
		    str_format(ttl, sizeof(ttl), "%lldms", (long long)ttl_ms);
	INVARIANT(fits);
	json_t *body = json_pack("{s:s,s:O,s:s,s:s,s:s}", "name", name, "checks", c->checks,
		"lockdelay", CONSUL_NO_DELAY, "behavior", "release", "ttl", ttl);
	if (t->node[0] != '\0')
		json_object_set_new(body, "node", json_string(t->node));
	struct consul_ask ask = { .method = "PUT",
		.path = "/v1/session/create",
		.take_body = body,
		.what = "session in Consul",
		.deadline_ms = t->ask.deadline_ms,
		.fresh = t->ask.fresh,
		.fn = on_made,
		.arg = t };
	consul_call(c, &ask);
}

static void on_kept(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct taking *t = arg;
	if (a->said->verdict == CONSUL_SAYS_NONE) {
		make_session(t);
	} else if (a->said->verdict == CONSUL_SAYS_OK) {
		c->node_used_ms = a->sent_at_ms;
		go_on(t);
	} else {
		finish(t, a);
	}
}

void consul_take(struct consul *c, const struct dcs_call *call, const struct consul_ask *ask)
{
	struct taking *t = calloc(1, sizeof(*t));
	INVARIANT(t != NULL);
	*t = (struct taking){ .c = c,
		.ask = *ask,
		.steps = ask->take_body,
		.absent = call->when.is == DCS_WHEN_ABSENT,
		.leads = call->leads,
		.lease_ms = call->lease_ms };
	memcpy(t->session, c->node_session, sizeof(t->session));
	memcpy(t->node, c->lease_node, sizeof(t->node));
	if (t->session[0] == '\0' || strcmp(t->node, c->node) != 0)
		make_session(t);
	else
		consul_renew(c, t->session, ask->fresh, ask->deadline_ms, on_kept, t);
}

json_t *consul_take_back(const struct consul *c)
{
	json_t *steps = json_array();
	add(steps, c, "delete", NULL);
	return steps;
}

/* ---- while I lead ---- */

static void on_renewed(struct consul *c, const struct consul_answer *a, void *arg)
{
	(void)arg;
	c->node_renewing = false;
	if (a->said->verdict == CONSUL_SAYS_OK)
		c->node_used_ms = a->sent_at_ms;
}

void consul_take_keep(struct consul *c)
{
	int64_t now_ms = clock_boot_ms();
	const struct dcs_kv *node = view_peek(&c->l.view, CONSUL_NODE_KEY);
	if (!c->l.view.current || c->node_renewing || c->l.held_until_ms <= now_ms ||
		now_ms - c->node_used_ms < RENEWED_MS)
		return;
	/* Somebody has ended that session: others would wait longer than they have to. The next
	 * renewal moves the leader key, and this one with it. */
	if (node == NULL || node->session[0] == '\0' ||
		strcmp(node->session, c->node_session) != 0) {
		lease_forget(&c->l);
		return;
	}
	c->node_renewing = true;
	consul_renew(c, c->node_session, false, now_ms + c->l.retry_timeout_ms, on_renewed, NULL);
}
