/* Writes to ZooKeeper: one look at the nodes in question, then one transaction that holds only if
 * they are as they were seen. Worker and ctl.
 *
 * A transaction can compare how often a node was written, not who owns it, and that count begins
 * from 0 with each new node. So whoever takes the leader key also writes the node of the scope, in
 * the same transaction: its count tells one holder of the key from all others. A Patroni member
 * does not do that, so ours write the leader node once more than they make it, and that count tells
 * theirs. Whoever has seen the scope, and after it that the leader node is his, may rely on both in
 * a transaction. Only a scope that was removed begins from 0 again. */
#include <stdlib.h>
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/dcs/zookeeper/zookeeper.h"

#define OPS_MAX	  20 /* in a transaction, and nodes above a key */
#define DEPTH_MAX 6  /* of nodes below a scope */

struct seen {
	bool there;
	struct Stat stat;
};

struct zk_write {
	struct dcs_call call;
	char guard[DCS_LEASE], lease[DCS_LEASE]; /* "" = none */
	char path[ZK_PATH], parent[ZK_PATH], leader_path[ZK_PATH];
	bool is_leader;
	bool fresh;  /* the look is no older than the request: it may say no */
	bool marks;  /* a node that was written no more than made is written once */
	bool hidden; /* a node of the look may not be read */
	int refused; /* why a node above could not be made; 0 = none was refused */
	struct seen parent_node, leader, key;
	struct Stat written;
	zoo_op_result_t results[OPS_MAX];
	unsigned depth; /* of a clearance */
	char below[DEPTH_MAX][ZK_PATH];
	size_t len;
	char value[];
};

struct plan {
	zoo_op_t ops[OPS_MAX];
	unsigned count;
};

static void look(struct zk_op *op);

/* ---- what to do ---- */

static bool owned_by(const struct seen *s, const char *lease)
{
	char owner[DCS_LEASE];
	zk_lease_text(s->stat.ephemeralOwner, owner);
	return s->there && s->stat.ephemeralOwner != 0 && strcmp(owner, lease) == 0;
}

static void add_set(struct plan *p, struct zk_write *w, int version)
{
	zk.zoo_set_op_init(
		&p->ops[p->count++], w->path, w->value, (int)w->len, version, &w->written);
}

static void add_new(struct plan *p, struct zk_op *op)
{
	struct zk_write *w = op->write;
	if (w->key.there)
		zk.zoo_delete_op_init(&p->ops[p->count++], w->path, w->key.stat.version);
	zk.zoo_create_op_init(&p->ops[p->count++], w->path, w->value, (int)w->len, &op->z->acl,
		w->lease[0] != '\0' ? *zk.ZOO_EPHEMERAL : 0, NULL, 0);
	/* Its answer also has the number of the transaction. */
	add_set(p, w, 0);
}

/* The leader key is still with the holder that was seen, or goes from him to the next one. */
static void add_holder(struct plan *p, struct zk_write *w, bool next)
{
	int version = w->parent_node.stat.version;
	if (w->guard[0] != '\0' && !w->is_leader)
		zk.zoo_check_op_init(&p->ops[p->count++], w->leader_path, w->leader.stat.version);
	if (next)
		zk.zoo_set_op_init(&p->ops[p->count++], w->parent, "", 0, version, NULL);
	else if (w->guard[0] != '\0' || w->is_leader)
		zk.zoo_check_op_init(&p->ops[p->count++], w->parent, version);
}

/* The condition of the caller holds, as far as was seen. */
static bool holds(const struct zk_write *w)
{
	if (w->guard[0] != '\0' && !owned_by(&w->leader, w->guard))
		return false;
	switch (w->call.when.is) {
	case DCS_WHEN_ABSENT: return !w->key.there;
	case DCS_WHEN_AT: return w->key.there && w->key.stat.mzxid == w->call.when.version;
	case DCS_WHEN_ANY: break;
	}
	return true;
}

/* ---- steps ---- */

static void again(struct zk_op *op)
{
	op->write->fresh = true;
	look(op);
}

static void done(struct zk_op *op)
{
	/* A node that is gone has no number; the view hears of it. */
	struct dcs_said said = { .reply = DCS_REPLY_OK,
		.version = op->write->call.act == DCS_ACT_PUT ? op->write->written.mzxid : 0 };
	zk_op_say(op, &said);
}

static void on_written(const struct zk_reply *r, void *arg)
{
	struct zk_op *op = arg;
	struct zk_write *w = op->write;
	op->before |= r->rc == ZCONNECTIONLOSS || r->rc == ZOPERATIONTIMEOUT || r->rc == ZCLOSING;
	w->fresh |= op->before;
	if (!zk_op_took(op, r->rc))
		return;
	switch (r->rc) {
	case ZOK:
		if (!w->marks) {
			done(op);
			return;
		}
		/* Now it can be told from any node that comes after it. */
		w->marks = false;
		if (w->call.when.is == DCS_WHEN_AT &&
			w->written.ephemeralOwner == w->key.stat.ephemeralOwner)
			w->call.when.version = w->written.mzxid;
		again(op);
		return;
	case ZNODEEXISTS:
	case ZBADVERSION:
	case ZNONODE: again(op); return;
	case ZNOAUTH:
	case ZINVALIDACL:
	case ZEPHEMERALONLOCALSESSION: zk_op_answer(op, DCS_REPLY_DENIED, zk.zerror(r->rc)); return;
	default: zk_op_answer(op, DCS_REPLY_UNKNOWN, zk.zerror(r->rc));
	}
}

static void on_parent_made(const struct zk_reply *r, void *arg)
{
	struct zk_op *op = arg;
	struct zk_write *w = op->write;
	if (r->rc == ZNOAUTH || r->rc == ZINVALIDACL)
		w->refused = r->rc;
	if (!zk_op_took(op, r->rc))
		return;
	/* The last one counts; that it is there is what was wanted. It cannot be made below one
	 * that was refused. */
	if (w->refused != 0 && r->rc != ZOK && r->rc != ZNODEEXISTS)
		zk_op_answer(op, DCS_REPLY_DENIED, zk.zerror(w->refused));
	else
		again(op);
}

static void make_parents(struct zk_op *op)
{
	struct zk_write *w = op->write;
	char path[ZK_PATH];
	unsigned i = 0;
	w->refused = 0;
	op->open++;
	for (const char *p = strchr(w->parent + 1, '/'); i < OPS_MAX; p = strchr(p + 1, '/')) {
		zoo_op_t one;
		size_t n = p != NULL ? (size_t)(p - w->parent) : strlen(w->parent);
		bool fits = str_copy_n(path, sizeof(path), w->parent, n);
		INVARIANT(fits);
		zk.zoo_create_op_init(&one, path, "", 0, &op->z->acl, 0, NULL, 0);
		op->open++;
		zk_multi(op->place->line, &one, 1, &w->results[i++], on_parent_made, op);
		if (p == NULL)
			break;
	}
	if (zk_op_took(op, ZOK))
		again(op);
}

static void decide(struct zk_op *op)
{
	struct zk_write *w = op->write;
	struct plan plan = { .count = 0 };
	bool gone = w->call.act == DCS_ACT_DELETE && !w->key.there;
	if (!zk_op_goes_on(op))
		return;
	if (!w->fresh && (gone || !holds(w))) {
		again(op);
		return;
	}
	if (!holds(w)) {
		zk_op_answer(op, DCS_REPLY_COMPARE, "");
		return;
	}
	if (gone) {
		done(op);
		return;
	}
	bool leased = w->lease[0] != '\0';
	bool anew = !w->key.there || (leased && !owned_by(&w->key, w->lease));
	if (w->call.act == DCS_ACT_PUT && anew && leased) {
		/* It hangs on the session that makes it. */
		struct zk_place *owner = zk_place_of(op->z, w->lease);
		if (owner == NULL) {
			zk_op_answer(op, DCS_REPLY_GONE, "there is no such session");
			return;
		}
		if (op->place != owner) {
			op->place = owner;
			zk_op_begin(op);
			return;
		}
	}
	if (w->call.act == DCS_ACT_PUT && !w->parent_node.there) {
		make_parents(op);
		return;
	}
	bool puts = w->call.act == DCS_ACT_PUT;
	w->marks = puts && w->is_leader && anew && w->key.there && w->key.stat.version == 0;
	add_holder(&plan, w, puts && w->is_leader && anew);
	if (!puts)
		zk.zoo_delete_op_init(&plan.ops[plan.count++], w->path, w->key.stat.version);
	else if (anew && !w->marks)
		add_new(&plan, op);
	else
		add_set(&plan, w, w->key.stat.version);
	op->open++;
	zk_multi(op->place->line, plan.ops, plan.count, w->results, on_written, op);
}

/* ---- the look ---- */

static void took(struct zk_op *op, struct seen *s, const struct zk_reply *r)
{
	if (s != NULL) {
		s->there = r->rc == ZOK;
		if (s->there)
			s->stat = *r->stat;
		/* Not absent, only not read, by a server that is too busy: asked again. */
		op->lost |= r->rc != ZOK && r->rc != ZNONODE && r->rc != ZNOAUTH;
		op->write->hidden |= r->rc == ZNOAUTH;
	}
	if (!zk_op_took(op, r->rc))
		return;
	if (op->write->hidden)
		zk_op_answer(op, DCS_REPLY_DENIED, zk.zerror(ZNOAUTH));
	else
		decide(op);
}

static void on_barrier(const struct zk_reply *r, void *arg)
{
	took(arg, NULL, r);
}

static void on_parent(const struct zk_reply *r, void *arg)
{
	took(arg, &((struct zk_op *)arg)->write->parent_node, r);
}

static void on_leader(const struct zk_reply *r, void *arg)
{
	took(arg, &((struct zk_op *)arg)->write->leader, r);
}

static void on_key(const struct zk_reply *r, void *arg)
{
	took(arg, &((struct zk_op *)arg)->write->key, r);
}

static void look(struct zk_op *op)
{
	struct zk_write *w = op->write;
	struct zk_line *line = op->place->line;
	if (!zk_op_goes_on(op))
		return;
	w->hidden = false;
	op->open = 1; /* until all is asked */
	if (w->fresh) {
		op->open++;
		zk_barrier(op->place, on_barrier, op);
	}
	/* In this order: a holder that comes between two of them is seen, or fails the transaction.
	 */
	op->open += 3;
	zk_exists(line, w->parent, false, on_parent, op);
	zk_exists(line, w->leader_path, false, on_leader, op);
	zk_exists(line, w->path, false, on_key, op);
	if (zk_op_took(op, ZOK))
		decide(op);
}

static struct zk_op *new_write(struct zookeeper *z, struct zk_place *place,
	const struct dcs_call *call, const struct dcs_way *way, void (*run)(struct zk_op *op))
{
	struct zk_op *op = zk_op_new(z, place, way, run);
	size_t len = strlen(call->value);
	struct zk_write *w = op->write = calloc(1, sizeof(*w) + len + 1);
	INVARIANT(w != NULL);
	w->call = *call;
	w->call.value = NULL;
	w->len = len;
	memcpy(w->value, call->value, len + 1);
	w->is_leader = strcmp(call->key, "leader") == 0;
	bool fits = str_format(w->path, sizeof(w->path), "%s/%s", z->scope, call->key) &&
		    str_format(w->leader_path, sizeof(w->leader_path), "%s/leader", z->scope) &&
		    str_copy_n(w->parent, sizeof(w->parent), w->path,
			    (size_t)(strrchr(w->path, '/') - w->path));
	INVARIANT(fits);
	return op;
}

void zk_write(struct dcs_layer *l, const struct dcs_call *call, const char *guard,
	const char *lease, const struct dcs_way *way)
{
	struct zookeeper *z = (struct zookeeper *)l;
	bool is_leader = strcmp(call->key, "leader") == 0;
	struct zk_place *owner = lease != NULL && is_leader ? zk_place_of(z, lease) : NULL;
	struct zk_op *op = new_write(z, owner != NULL ? owner : &z->main, call, way, look);
	bool fits = str_copy(op->write->guard, DCS_LEASE, guard != NULL ? guard : "") &&
		    str_copy(op->write->lease, DCS_LEASE, lease != NULL ? lease : "");
	/* What a holder is told by is the count of the node above. */
	INVARIANT(fits && (guard == NULL || strcmp(op->write->parent, z->scope) == 0));
	op->write->fresh = is_leader && call->act == DCS_ACT_PUT;
	zk_op_begin(op);
}

/* ---- all of a scope: leaves first, one by one ---- */

static void clear_next(struct zk_op *op);

static void on_removed(const struct zk_reply *r, void *arg)
{
	struct zk_op *op = arg;
	op->before |= r->rc != ZNOAUTH;
	if (!zk_op_took(op, r->rc))
		return;
	if (r->rc == ZNOAUTH) {
		zk_op_answer(op, DCS_REPLY_DENIED, zk.zerror(r->rc));
		return;
	}
	/* Not empty: a member has come back to life in between. */
	if (r->rc == ZOK || r->rc == ZNONODE)
		op->write->depth--;
	clear_next(op);
}

static void on_children(const struct zk_reply *r, void *arg)
{
	struct zk_op *op = arg;
	struct zk_write *w = op->write;
	char child[ZK_PATH] = "";
	zoo_op_t one;
	int rc = r->rc;
	if (rc == ZOK && r->names->count > 0 &&
		!str_format(
			child, sizeof(child), "%s/%s", w->below[w->depth - 1], r->names->data[0]))
		rc = ZBADARGUMENTS;
	if (!zk_op_took(op, r->rc))
		return;
	if (rc == ZNONODE) {
		w->depth--;
		clear_next(op);
	} else if (rc != ZOK || (child[0] != '\0' && w->depth == DEPTH_MAX)) {
		zk_op_answer(op, rc == ZNOAUTH ? DCS_REPLY_DENIED : DCS_REPLY_UNKNOWN,
			rc != ZOK ? zk.zerror(rc) : "there are nodes too deep below the scope");
	} else if (child[0] != '\0') {
		memcpy(w->below[w->depth++], child, sizeof(child));
		clear_next(op);
	} else if (zk_op_goes_on(op)) {
		zk.zoo_delete_op_init(&one, w->below[w->depth - 1], -1);
		op->open++;
		zk_multi(op->place->line, &one, 1, w->results, on_removed, op);
	}
}

static void clear_next(struct zk_op *op)
{
	struct zk_write *w = op->write;
	if (w->depth == 0) {
		zk_op_answer(op, DCS_REPLY_OK, "");
		return;
	}
	if (!zk_op_goes_on(op))
		return;
	op->open++;
	zk_list(op->place->line, w->below[w->depth - 1], false, on_children, op);
}

static void clear_begin(struct zk_op *op)
{
	struct zk_write *w = op->write;
	w->depth = 1;
	memcpy(w->below[0], op->z->scope, sizeof(w->below[0]));
	clear_next(op);
}

void zk_clear(struct dcs_layer *l, const struct dcs_way *way)
{
	struct zookeeper *z = (struct zookeeper *)l;
	struct dcs_call all = { .act = DCS_ACT_CLEAR, .value = "" };
	zk_op_begin(new_write(z, &z->main, &all, way, clear_begin));
}
