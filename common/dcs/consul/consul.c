/* The Consul transport: each request of the layer as a call of the local agent, each answer as the
 * layer wants it. Every write is one transaction with its conditions: that of the KV interface
 * says "false" alike when somebody holds the key and when nobody may hold it for a while.
 * Worker and ctl. */
#include "common/dcs/consul/consul.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"

#define DELAY_MS	  500	/* Consul does not say how long a key stays refused */
#define LOCK_DELAY_MAX_MS 60000 /* Consul silently cuts a longer lock delay to this */

/* ---- answers ---- */

struct sent {
	dcs_said_fn fn;
	void *arg;
	int64_t deadline_ms;
	bool deletes;
	char lease[DCS_LEASE]; /* that is kept alive */
	bool proven;	       /* the server knows every session */
	/* a member key that waits until its service is gone */
	struct consul *c;
	struct consul_ask ask;
};

static struct sent *sent_new(struct dcs_layer *l, const struct dcs_way *way)
{
	struct sent *s = calloc(1, sizeof(*s));
	INVARIANT(s != NULL);
	*s = (struct sent){ .fn = way->fn,
		.arg = way->arg,
		.deadline_ms = way->deadline_ms,
		.c = (struct consul *)l };
	return s;
}

static struct dcs_said said_of(const struct consul_answer *a)
{
	static const enum dcs_reply replies[] = { [CONSUL_SAYS_OK] = DCS_REPLY_OK,
		[CONSUL_SAYS_NONE] = DCS_REPLY_UNKNOWN,
		[CONSUL_SAYS_NO] = DCS_REPLY_COMPARE,
		[CONSUL_SAYS_GONE] = DCS_REPLY_GONE,
		[CONSUL_SAYS_DELAY] = DCS_REPLY_DENIED,
		[CONSUL_SAYS_SHORT] = DCS_REPLY_DENIED,
		[CONSUL_SAYS_REFUSED] = DCS_REPLY_DENIED,
		[CONSUL_SAYS_AGAIN] = DCS_REPLY_UNKNOWN };
	int64_t again_ms = a->again_ms != 0 ? a->again_ms : clock_boot_ms() + DELAY_MS;
	return (struct dcs_said){ .reply = replies[a->said->verdict],
		.sent_at_ms = a->sent_at_ms,
		.before = a->before,
		.again_ms = a->said->verdict == CONSUL_SAYS_DELAY ? again_ms : 0,
		.text = a->said->text };
}

static void answer(struct consul *c, struct sent *s, const struct dcs_said *said)
{
	dcs_said_fn fn = s->fn;
	void *arg = s->arg;
	free(s);
	fn(&c->l, said, arg);
}

/* ---- sessions ---- */

/* When a health check ends the session, only the lock delay keeps a Patroni member from taking the
 * leader key. So the lease must not be longer than that delay can be. */
static int64_t promise_ms(const struct consul *c, int64_t session_ms)
{
	bool checked = json_array_size(c->checks) > 0;
	return checked && session_ms > LOCK_DELAY_MAX_MS ? LOCK_DELAY_MAX_MS : session_ms;
}

/* a: of a renewal. Something between us and Consul may lead to several agents. */
static void note_node(struct consul *c, const struct consul_answer *a)
{
	str_copy_or_empty(c->lease_node, sizeof(c->lease_node),
		json_path_str(json_array_get(a->body, 0), "Node"));
}

static void on_granted(struct consul *c, const struct consul_session *session,
	const struct consul_answer *a, void *arg)
{
	struct dcs_said said = said_of(a);
	if (session != NULL) {
		said.lease = session->id;
		said.ttl_ms = promise_ms(c, session->ttl_ms);
		said.sent_at_ms = session->sent_at_ms;
		note_node(c, a);
		consul_service_again(c);
	} else if (said.reply == DCS_REPLY_OK) {
		said.reply = DCS_REPLY_UNKNOWN;
	}
	answer(c, arg, &said);
}

static void grant(struct dcs_layer *l, const struct dcs_way *way)
{
	consul_session_take((struct consul *)l, way->deadline_ms, on_granted, sent_new(l, way));
}

static void on_kept(struct consul *c, const struct consul_answer *a, void *arg);

static void on_proof(struct consul *c, const struct consul_session *session,
	const struct consul_answer *a, void *arg)
{
	struct sent *s = arg;
	if (session != NULL) {
		c->spare = *session;
		s->proven = true;
		consul_renew(c, s->lease, false, s->deadline_ms, on_kept, s);
		return;
	}
	struct dcs_said said = said_of(a);
	if (said.reply == DCS_REPLY_OK)
		said.reply = DCS_REPLY_UNKNOWN;
	answer(c, s, &said);
}

/* A server that has just begun to lead may not know yet what was written before: "no such session"
 * counts when it has written a new one. An agent that has just started cannot have any for a
 * moment; so when the loss is told the key can be taken again at once. */
static void on_kept(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct sent *s = arg;
	struct dcs_said said = said_of(a);
	if (a->said->verdict == CONSUL_SAYS_NONE && !s->proven) {
		consul_session_make(c, s->deadline_ms, on_proof, s);
		return;
	}
	if (said.reply == DCS_REPLY_OK)
		note_node(c, a);
	const char *ttl = json_path_str(json_array_get(a->body, 0), "TTL");
	said.ttl_ms = ttl != NULL ? promise_ms(c, consul_duration_ms(ttl)) : 0;
	if (a->said->verdict == CONSUL_SAYS_NONE)
		said.reply = DCS_REPLY_GONE;
	else if (said.reply == DCS_REPLY_OK && said.ttl_ms <= 0)
		said.reply = DCS_REPLY_UNKNOWN;
	answer(c, s, &said);
}

static void keep(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	struct sent *s = sent_new(l, way);
	consul_take_keep((struct consul *)l);
	bool fits = str_copy(s->lease, sizeof(s->lease), lease);
	INVARIANT(fits);
	consul_renew((struct consul *)l, lease, way->endpoint != DCS_ANYWHERE, way->deadline_ms,
		on_kept, s);
}

/* ---- keys ---- */

static json_t *step(const struct consul *c, const char *verb, const char *key)
{
	char path[4 * LIMIT_NAME];
	bool fits = str_format(path, sizeof(path), "%s%s", c->prefix, key);
	INVARIANT(fits);
	return json_pack("{s:s,s:s}", "Verb", verb, "Key", path);
}

static void add(json_t *steps, json_t *take_step)
{
	json_array_append_new(steps, json_pack("{s:o}", "KV", take_step));
}

static void add_session(json_t *steps, json_t *take_step, const char *session)
{
	json_object_set_new(take_step, "Session", json_string(session));
	add(steps, take_step);
}

static void on_written(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct sent *s = arg;
	struct dcs_said said = said_of(a);
	if (said.reply == DCS_REPLY_OK && !s->deletes)
		said.version = consul_txn_version(a->body);
	if (said.version > c->newest)
		c->newest = said.version;
	answer(c, s, &said);
}

static struct consul_ask txn(json_t *take_steps, const struct dcs_way *way, struct sent *s)
{
	return (struct consul_ask){ .method = "PUT",
		.path = "/v1/txn?consistent=1",
		.take_body = take_steps,
		.what = "writing to Consul",
		.deadline_ms = way->deadline_ms,
		.fresh = way->endpoint != DCS_ANYWHERE,
		.fn = on_written,
		.arg = s };
}

static void send_later(void *arg)
{
	struct sent *s = arg;
	consul_call(s->c, &s->ask);
}

static void write_key(struct dcs_layer *l, const struct dcs_call *call, const char *guard,
	const char *lease, const struct dcs_way *way)
{
	struct consul *c = (struct consul *)l;
	json_t *steps = json_array(), *put;
	struct sent *s = sent_new(l, way);
	s->deletes = call->act == DCS_ACT_DELETE;
	if (guard != NULL)
		add_session(steps, step(c, "check-session", "leader"), guard);
	if (call->when.is == DCS_WHEN_ABSENT) {
		add(steps, step(c, "check-not-exists", call->key));
	} else if (call->when.is == DCS_WHEN_AT) {
		put = step(c, "check-index", call->key);
		json_object_set_new(put, "Index", json_integer(call->when.version));
		add(steps, put);
	}
	/* A key that a session holds is not given to another one: it is made anew, in the same
	 * step. */
	if (s->deletes || (lease != NULL && call->when.is != DCS_WHEN_ABSENT))
		add(steps, step(c, "delete", call->key));
	if (!s->deletes) {
		put = step(c, lease != NULL ? "lock" : "set", call->key);
		json_object_set_new(put, "Value", b64_json(call->value));
		if (lease != NULL)
			add_session(steps, put, lease);
		else
			add(steps, put);
	}
	bool leader = strcmp(call->key, "leader") == 0;
	if (leader && s->deletes) {
		json_auto_t *more = consul_take_back(c);
		json_array_extend(steps, more);
	}
	s->ask = txn(steps, way, s);
	if (leader && lease != NULL) {
		consul_take(c, call, &s->ask);
		return;
	}
	if (!str_starts(call->key, "members/") ||
		!consul_service_member(c, call->value, send_later, s))
		consul_call(c, &s->ask);
}

static void prove(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	json_t *steps = json_array();
	add_session(steps, step((struct consul *)l, "check-session", "leader"), lease);
	struct consul_ask ask = txn(steps, way, sent_new(l, way));
	ask.what = "reading from Consul";
	consul_call((struct consul *)l, &ask);
}

static void clear(struct dcs_layer *l, const struct dcs_way *way)
{
	json_t *steps = json_array();
	struct sent *s = sent_new(l, way);
	s->deletes = true;
	add(steps, step((struct consul *)l, "delete-tree", ""));
	struct consul_ask ask = txn(steps, way, s);
	consul_call((struct consul *)l, &ask);
}

static void on_read(
	struct consul *c, struct consul_view *v, const struct consul_said *said, void *arg)
{
	struct consul_answer a = { .said = said };
	struct dcs_said out = said_of(&a);
	if (v != NULL) {
		out.sent_at_ms = v->sent_at_ms;
		out.version = v->revision;
		out.cluster = decode_cluster(v->kvs, v->count, v->revision, v->sent_at_ms);
		dcs_kvs_free(v->kvs, v->count);
		if (out.cluster == NULL) {
			out.reply = DCS_REPLY_UNKNOWN;
			out.text = "no memory";
		}
	}
	answer(c, arg, &out);
}

static void read_all(struct dcs_layer *l, const struct dcs_way *way)
{
	consul_read((struct consul *)l, 0, 0, way->deadline_ms, on_read, sent_new(l, way));
}

/* There is one agent: another way is another connection to it. */
static int route(struct dcs_layer *l, bool other)
{
	(void)l;
	return other ? 0 : DCS_ANYWHERE;
}

static void drop(struct dcs_layer *l)
{
	consul_calls_drop((struct consul *)l);
}

static void view_old(struct dcs_layer *l, const char *why)
{
	consul_watch_restart((struct consul *)l, why);
}

static void view_doubt(struct dcs_layer *l, const char *why)
{
	consul_watch_doubt((struct consul *)l, why);
}

const struct dcs_transport consul_transport = {
	.word = "Consul",
	.grant = grant,
	.keep = keep,
	.write = write_key,
	.prove = prove,
	.read = read_all,
	.clear = clear,
	.route = route,
	.drop = drop,
	.view_old = view_old,
	.view_doubt = view_doubt,
};

const struct dcs_ops dcs_consul = {
	.name = "consul",
	.open = consul_open,
	.reconfigure = consul_reconfigure,
	.submit = layer_submit,
	.watch = consul_watch,
	.session = layer_session,
	.owns = layer_owns,
	.holding = layer_holding,
	.close = consul_close,
};
