/* The etcd v3 transport: each request of the layer as a call of the gateway, each answer as the
 * layer wants it. Worker and ctl. */
#include "common/dcs/etcd/v3/etcd3.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/ext/json.h"

/* ---- bodies ---- */

static json_t *key_json(const struct etcd3 *e, const char *key)
{
	char path[4 * LIMIT_NAME];
	bool fits = str_format(path, sizeof(path), "%s%s", e->l.prefix, key);
	INVARIANT(fits);
	return b64_json(path);
}

static json_t *compare_lease(const struct etcd3 *e, const char *lease)
{
	return json_pack(
		"{s:s,s:s,s:o}", "target", "LEASE", "lease", lease, "key", key_json(e, "leader"));
}

static json_t *compare_mod(const struct etcd3 *e, const char *key, int64_t version)
{
	char text[24];
	snprintf(text, sizeof(text), "%lld", (long long)version);
	return json_pack(
		"{s:s,s:s,s:o}", "target", "MOD", "mod_revision", text, "key", key_json(e, key));
}

static json_t *compare_absent(const struct etcd3 *e, const char *key)
{
	return json_pack("{s:s,s:s,s:o}", "target", "CREATE", "create_revision", "0", "key",
		key_json(e, key));
}

static json_t *txn(json_t *compare, json_t *success)
{
	return json_pack("{s:o,s:o}", "compare", compare, "success", success);
}

json_t *etcd_range_json(const struct etcd3 *e)
{
	char end[3 * LIMIT_NAME];
	memcpy(end, e->l.prefix, sizeof(end));
	end[strlen(end) - 1]++; /* '/' to '0' */
	return json_pack("{s:o,s:o}", "key", b64_json(e->l.prefix), "range_end", b64_json(end));
}

/* ---- answers ---- */

#define LEASE_TTL_MAX_S 9000000000 /* etcd's MaxLeaseTTL */

enum what { WHAT_GRANT, WHAT_KEEP, WHAT_TXN, WHAT_PROOF, WHAT_PLAIN, WHAT_READ };

struct sent {
	enum what what;
	dcs_said_fn fn;
	void *arg;
	char lease[DCS_LEASE]; /* PROOF: that the leader key has to have */
};

static void read_view(struct etcd3 *e, const json_t *body, struct dcs_said *said)
{
	struct dcs_kv *kvs = NULL;
	int n = etcd_read_kvs(e, body, &kvs);
	if (n >= 0)
		said->cluster = decode_cluster_cached(
			kvs, (unsigned)n, said->version, said->sent_at_ms, &e->l.view.history);
	dcs_kvs_free(kvs, n < 0 ? 0 : (unsigned)n);
	if (said->cluster == NULL) {
		said->reply = DCS_REPLY_UNKNOWN;
		said->text = "no memory";
	}
}

static void read_proof(const char *lease, const json_t *body, struct dcs_said *said)
{
	const json_t *key = json_array_get(json_object_get(body, "kvs"), 0);
	const char *held_by = json_string_value(json_object_get(key, "lease"));
	said->version = etcd_int(json_object_get(key, "mod_revision"));
	if (held_by == NULL || strcmp(held_by, lease) != 0)
		said->reply = DCS_REPLY_COMPARE;
}

/* 0 = the lease has expired, or the response has no TTL that etcd would grant. */
static int64_t ttl_ms_of(const json_t *seconds)
{
	int64_t ttl_s = etcd_int(seconds);
	return ttl_s > 0 && ttl_s <= LEASE_TTL_MAX_S ? ttl_s * 1000 : 0;
}

static void read_ok(
	struct etcd3 *e, const struct sent *s, const json_t *body, struct dcs_said *said)
{
	enum what what = s->what;
	said->version = etcd_int(json_path(body, "header.revision"));
	said->reign = etcd_int(json_path(
		body, what == WHAT_KEEP ? "result.header.raft_term" : "header.raft_term"));
	switch (what) {
	case WHAT_GRANT:
		said->lease = json_string_value(json_object_get(body, "ID"));
		said->ttl_ms = ttl_ms_of(json_object_get(body, "TTL"));
		if (said->lease == NULL || said->ttl_ms <= 0)
			said->reply = DCS_REPLY_UNKNOWN;
		break;
	case WHAT_KEEP:
		/* An answer without TTL is how etcd says that it has expired. */
		said->ttl_ms = ttl_ms_of(json_path(body, "result.TTL"));
		if (said->ttl_ms <= 0)
			said->reply = DCS_REPLY_GONE;
		break;
	case WHAT_PROOF: read_proof(s->lease, body, said); break;
	case WHAT_TXN:
		if (!json_is_true(json_object_get(body, "succeeded")))
			said->reply = DCS_REPLY_COMPARE;
		break;
	case WHAT_READ: read_view(e, body, said); break;
	case WHAT_PLAIN: break;
	}
}

static void on_answer(struct etcd3 *e, enum etcd_answer a, const json_t *body, int64_t sent_at_ms,
	const char *text, void *arg)
{
	struct sent s = *(struct sent *)arg;
	struct dcs_said said = { .reply = a == ETCD_ANSWER_OK		? DCS_REPLY_OK
					  : a == ETCD_ANSWER_LEASE_GONE ? DCS_REPLY_GONE
					  : a == ETCD_ANSWER_DENIED	? DCS_REPLY_DENIED
									: DCS_REPLY_UNKNOWN,
		.sent_at_ms = sent_at_ms,
		.before = e->maybe_before,
		.endpoint = (int)e->answered_at,
		.text = text };
	free(arg);
	if (a == ETCD_ANSWER_OK)
		read_ok(e, &s, body, &said);
	s.fn(&e->l, &said, s.arg);
}

static void send_as(struct dcs_layer *l, const char *path, json_t *take_body, const struct sent *as,
	const struct dcs_way *way)
{
	struct sent *s = malloc(sizeof(*s));
	INVARIANT(s != NULL);
	*s = *as;
	etcd_call(
		(struct etcd3 *)l, path, take_body, way->deadline_ms, way->endpoint, on_answer, s);
}

static void send(struct dcs_layer *l, const char *path, json_t *take_body, enum what what,
	const struct dcs_way *way)
{
	send_as(l, path, take_body, &(struct sent){ what, way->fn, way->arg, "" }, way);
}

/* ---- requests ---- */

static void grant(struct dcs_layer *l, const struct dcs_way *way)
{
	send(l, "/lease/grant", json_pack("{s:I}", "TTL", (json_int_t)(l->ttl_ms / 1000)),
		WHAT_GRANT, way);
}

static void keep(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	send(l, ETCD_KEEPALIVE, json_pack("{s:s}", "ID", lease), WHAT_KEEP, way);
}

static void add_condition(const struct etcd3 *e, const struct dcs_call *c, json_t *compare)
{
	if (c->when.is == DCS_WHEN_ABSENT)
		json_array_append_new(compare, compare_absent(e, c->key));
	else if (c->when.is == DCS_WHEN_AT)
		json_array_append_new(compare, compare_mod(e, c->key, c->when.version));
}

static json_t *write_json(const struct etcd3 *e, const struct dcs_call *c, const char *lease)
{
	json_t *what = json_pack("{s:o}", "key", key_json(e, c->key));
	if (c->act != DCS_ACT_DELETE)
		json_object_set_new(what, "value", b64_json(c->value));
	if (lease != NULL)
		json_object_set_new(what, "lease", json_string(lease));
	return what;
}

static const char *request_name(const struct dcs_call *c)
{
	return c->act == DCS_ACT_DELETE ? "request_delete_range" : "request_put";
}

static void write_key(struct dcs_layer *l, const struct dcs_call *c, const char *guard,
	const char *lease, const struct dcs_way *way)
{
	const struct etcd3 *e = (struct etcd3 *)l;
	json_t *compare = json_array(), *what = write_json(e, c, lease);
	bool is_delete = c->act == DCS_ACT_DELETE;
	if (guard != NULL)
		json_array_append_new(compare, compare_lease(e, guard));
	add_condition(e, c, compare);
	if (json_array_size(compare) == 0 && c->also == NULL) {
		json_decref(compare);
		send(l, is_delete ? "/kv/deleterange" : "/kv/put", what, WHAT_PLAIN, way);
		return;
	}
	json_t *writes = json_pack("[{s:o}]", request_name(c), what);
	if (c->also != NULL) {
		add_condition(e, c->also, compare);
		json_array_append_new(writes,
			json_pack("{s:o}", request_name(c->also), write_json(e, c->also, NULL)));
	}
	send(l, "/kv/txn", txn(compare, writes), WHAT_TXN, way);
}

/* By a linearizable read, whose answer names the lease of the key. No transaction: 3.4.0 to 3.4.19
 * and 3.5.0 to 3.5.6 refuse also one that only reads, once their quota is used up. With its
 * value: 3.7 tells no lease of keys alone. */
static void prove(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	struct sent s = { WHAT_PROOF, way->fn, way->arg, "" };
	bool fits = str_copy(s.lease, sizeof(s.lease), lease);
	INVARIANT(fits);
	send_as(l, "/kv/range", json_pack("{s:o}", "key", key_json((struct etcd3 *)l, "leader")),
		&s, way);
}

static void read_all(struct dcs_layer *l, const struct dcs_way *way)
{
	send(l, "/kv/range", etcd_range_json((struct etcd3 *)l), WHAT_READ, way);
}

static void clear(struct dcs_layer *l, const struct dcs_way *way)
{
	send(l, "/kv/deleterange", etcd_range_json((struct etcd3 *)l), WHAT_PLAIN, way);
}

static int route(struct dcs_layer *l, bool other)
{
	return etcd_client_route(&((struct etcd3 *)l)->client, other);
}

static void view_old(struct dcs_layer *l, const char *why)
{
	etcd_stream_restart(&((struct etcd3 *)l)->client, why);
}

static void view_doubt(struct dcs_layer *l, const char *why)
{
	etcd_stream_doubt(&((struct etcd3 *)l)->client, why);
}

static void drop(struct dcs_layer *l)
{
	etcd_tries_drop(&((struct etcd3 *)l)->client);
}

const struct dcs_transport etcd3_transport = {
	.word = "etcd",
	.prove_has_own_time = true,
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

const struct dcs_ops dcs_etcd3 = {
	.name = "etcd3",
	.writes_two = true,
	.open = etcd_open,
	.reconfigure = etcd_reconfigure,
	.submit = layer_submit,
	.watch = etcd_watch,
	.session = layer_session,
	.owns = layer_owns,
	.holding = layer_holding,
	.close = etcd_close,
};
