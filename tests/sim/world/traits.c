/* The store layer over stores that are not etcd: what a worker makes of their versions, records and
 * promises. What such a store does is in sim_dcs. */
#include "tests/sim/world/traits.h"

#include <string.h>

#include "tests/sim/sim.h"

#define TRAITS_FROM 110000000 /* those before keep their meaning */
#define TRAITS_TO   1000000000
#define NEVER	    INT64_MAX /* a version that no key has */

#define BY_SEED UINT32_MAX

static unsigned chosen = BY_SEED;

static const struct {
	const char *name;
	enum sim_trait trait;
} names[] = { { "versions", TRAIT_VERSIONS }, { "half", TRAIT_HALF }, { "delay", TRAIT_DELAY },
	{ "no_session", TRAIT_NO_SESSION }, { "no_txn", TRAIT_NO_TXN },
	{ "readers", TRAIT_READERS }, { "all", TRAITS_ALL } };

bool traits_read(const char *words, unsigned *out)
{
	*out = 0;
	if (strcmp(words, "etcd") == 0)
		return true;
	while (*words != '\0') {
		size_t n = strcspn(words, ",");
		unsigned was = *out;
		for (unsigned i = 0; i < ARRAY_LEN(names); i++)
			if (strlen(names[i].name) == n && strncmp(names[i].name, words, n) == 0)
				*out |= names[i].trait;
		if (*out == was)
			return false;
		words += n + (words[n] == ',');
	}
	return true;
}

bool traits_choose(const char *words)
{
	return traits_read(words, &chosen);
}

/* One store in four is like etcd, one in four has everything at once. */
void traits_draw(struct sim *s, uint64_t seed)
{
	struct rng r;
	s->cfg.store_traits = chosen;
	if (chosen != BY_SEED)
		return;
	s->cfg.store_traits = 0;
	if (seed < TRAITS_FROM || seed >= TRAITS_TO)
		return;
	rng_seed(&r, seed ^ 0x6a09e667f3bcc908u);
	uint64_t kind = rng_below(&r, 4);
	s->cfg.store_traits = kind == 0	  ? 0
			      : kind == 1 ? TRAITS_ALL
					  : (unsigned)rng_below(&r, TRAITS_ALL + 1);
}

void traits_print(const struct sim *s)
{
	const char *sep = "  store traits: ";
	for (unsigned i = 0; i + 1 < ARRAY_LEN(names); i++)
		if (traits_has(s, names[i].trait)) {
			printf("%s%s", sep, names[i].name);
			sep = ",";
		}
	if (s->cfg.store_traits)
		printf("\n");
}

static const char *const key_names[KEY_COUNT] = { "", "leader", "sync", "failover", "failsafe",
	"initialize", "status", "history", "restore", "pg_upgrade", "members/a", "members/b",
	"members/c", "members/d", "members/e", "members/f", "members/g" };

enum sim_key traits_key(const struct sim_op *op)
{
	switch (op->kind) {
	case DCS_ACQUIRE:
	case DCS_RENEW:
	case DCS_ADOPT:
	case DCS_RELEASE: return KEY_LEADER;
	case DCS_SET_SYNC:
	case DCS_DELETE_SYNC: return KEY_SYNC;
	case DCS_SET_FAILOVER: return KEY_FAILOVER;
	case DCS_SET_FAILSAFE: return KEY_FAILSAFE;
	case DCS_INIT_RACE:
	case DCS_INIT_SET:
	case DCS_INIT_CANCEL: return KEY_INIT;
	case DCS_SET_STATUS: return KEY_STATUS;
	case DCS_SET_HISTORY: return KEY_HISTORY;
	case DCS_SET_RESTORE: return KEY_RESTORE;
	case DCS_SET_PG_UPGRADE: return KEY_PG_UPGRADE;
	case DCS_TOUCH_MEMBER: return KEY_MEMBERS + (enum sim_key)op->node;
	default: return KEY_NONE;
	}
}

/* ---- versions ---- */

/* As this store says it: each key counts from its own beginning. */
static int64_t stamp_of(struct sim *s, enum sim_key key, int64_t version)
{
	if (!s->dcs.first[key])
		s->dcs.first[key] = version;
	return version - s->dcs.first[key];
}

static void number(
	struct sim *s, struct sim_layer *l, int64_t asked, enum sim_key key, int64_t *version)
{
	if (*version)
		*version = versions_seen(
			&l->versions, asked, key_names[key], stamp_of(s, key, *version));
}

static void translate(struct sim *s, struct sim_layer *l, struct sim_op *op)
{
	enum sim_key key = traits_key(op);
	int64_t stamp;
	op->version = versions_stamp(&l->versions, key_names[key], op->version, &stamp)
			      ? stamp + s->dcs.first[key]
			      : NEVER;
}

/* ---- the leader's record, where it never ends by itself ---- */

static bool leader_ended(const struct sim *s, int node)
{
	return record_ended(&s->nodes[node].w.layer.leader, node_clock(s, node));
}

static void judge(struct sim *s, int node, struct sim_snapshot *snap)
{
	struct sim_layer *l = &s->nodes[node].w.layer;
	struct cluster *c = &snap->c;
	bool news = snap->record != l->leader.stamp;
	record_seen(&l->leader, snap->record, snap->record_ttl_ms, node_clock(s, node));
	if (news && c->leader_present)
		sim_at_proc(s, node_when(s, node, record_ends_ms(&l->leader)) + 1, EV_WATCH, node,
			PROC_WORKER, 0, 0, NULL);
	if (c->leader_present && strcmp(c->leader, sim_name(node)) != 0 && leader_ended(s, node)) {
		c->leader_present = false;
		c->leader[0] = c->leader_session[0] = '\0';
	}
}

/* ---- the way out and back ---- */

/* The version of a key that this worker read or wrote last. */
static int64_t known(const struct sim_worker *w, enum sim_key key)
{
	int64_t seen = w->snap ? w->snap->raw[key] : 0;
	return w->layer.wrote[key] > seen ? w->layer.wrote[key] : seen;
}

void traits_send(struct sim *s, int node, struct sim_op *op, struct sim_request *req)
{
	struct sim_worker *w = &s->nodes[node].w;
	struct sim_layer *l = &w->layer;
	enum sim_key key = traits_key(op);
	if (op->if_known)
		op->guard = known(w, key);
	if (!s->cfg.store_traits)
		return;
	if (traits_has(s, TRAIT_VERSIONS) && op->kind == DCS_READ)
		req->asked = versions_ask(&l->versions);
	else if (traits_has(s, TRAIT_VERSIONS) && op->version > 0)
		translate(s, l, op);
	if (traits_has(s, TRAIT_NO_SESSION) && op->kind == DCS_TOUCH_MEMBER) {
		if (!l->member_session)
			l->member_session = dcs_session_new(s, node);
		op->session = l->member_session;
		op->old_session = 0;
	}
	if (traits_has(s, TRAIT_NO_TXN) && op->leader_only) {
		op->guard = known(w, key);
		op->unled = keeper_lease_until_ms(&w->keeper) <= node_clock(s, node);
	}
	if (traits_has(s, TRAIT_READERS) && op->kind == DCS_ACQUIRE && leader_ended(s, node))
		op->record = l->leader.stamp;
}

/* A session that is shorter than the ttl must be kept alive more often than the rules write. */
static void keep_from(struct sim *s, int node, int64_t local_ms)
{
	struct sim_layer *l = &s->nodes[node].w.layer;
	l->kept_ms = local_ms;
	sim_at_proc(s, node_when(s, node, local_ms + l->keep_every_ms), EV_KEEP_SESSION, node,
		PROC_WORKER, local_ms, 0, NULL);
}

void traits_keep(struct sim *s, int node, int64_t since_ms)
{
	int64_t now = node_clock(s, node);
	if (since_ms != s->nodes[node].w.layer.kept_ms)
		return;
	struct sim_op *op = store_op(s, node, DCS_TOUCH_MEMBER);
	op->keep_only = true;
	store_submit(s, node, op, (struct sim_request){ .use = REQ_FIRE },
		now + worker_settings(s, node)->retry_timeout_ms, false);
	keep_from(s, node, now);
}

void traits_answer(struct sim *s, int node, struct sim_op *op, const struct sim_request *req)
{
	struct sim_layer *l = &s->nodes[node].w.layer;
	enum sim_key key = traits_key(op);
	if (key != KEY_NONE && op->outcome == DCS_OK && op->new_version)
		l->wrote[key] = op->new_version;
	if (!s->cfg.store_traits)
		return;
	if (op->snapshot) {
		struct sim_snapshot *own = traits_view(s, node, op->snapshot, req->asked);
		snapshot_drop(s, op->snapshot);
		op->snapshot = own;
	}
	if (traits_has(s, TRAIT_HALF) && op->kind == DCS_TOUCH_MEMBER && op->lease_ttl_ms &&
		!op->keep_only) {
		l->keep_every_ms = op->lease_ttl_ms / 3;
		keep_from(s, node, req->sent_local_ms);
	}
	if (key == KEY_NONE || op->outcome != DCS_OK || !op->new_version ||
		!traits_has(s, TRAIT_VERSIONS))
		return;
	op->new_version =
		versions_wrote(&l->versions, key_names[key], stamp_of(s, key, op->new_version));
}

struct sim_snapshot *traits_view(struct sim *s, int node, struct sim_snapshot *snap, int64_t asked)
{
	struct sim_layer *l = &s->nodes[node].w.layer;
	if (!traits_has(s, TRAIT_VERSIONS | TRAIT_READERS)) {
		snap->refs++;
		return snap;
	}
	struct sim_snapshot *own = snapshot_new(s, &snap->c);
	struct cluster *c = &own->c;
	memcpy(own->members, snap->members, c->member_count * sizeof(own->members[0]));
	memcpy(own->raw, snap->raw, sizeof(own->raw));
	own->record = snap->record;
	own->record_ttl_ms = snap->record_ttl_ms;
	own->refs = 1;
	if (traits_has(s, TRAIT_READERS))
		judge(s, node, own);
	if (!traits_has(s, TRAIT_VERSIONS))
		return own;
	c->revision = c->whole_to = asked;
	number(s, l, asked, KEY_LEADER, &c->leader_version);
	number(s, l, asked, KEY_SYNC, &c->sync_version);
	number(s, l, asked, KEY_FAILOVER, &c->failover_version);
	number(s, l, asked, KEY_FAILSAFE, &c->failsafe_version);
	number(s, l, asked, KEY_INIT, &c->init_version);
	number(s, l, asked, KEY_RESTORE, &c->restore.version);
	number(s, l, asked, KEY_PG_UPGRADE, &c->pg_upgrade.version);
	for (unsigned i = 0; i < c->member_count; i++) {
		int member = sim_index(c->members[i].name);
		number(s, l, asked, KEY_MEMBERS + (enum sim_key)member, &c->members[i].version_no);
	}
	return own;
}
