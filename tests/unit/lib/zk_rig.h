/* An ensemble of ZooKeeper in memory, below common/dcs/zookeeper: connections, sessions, nodes and
 * transactions, and faults as a test wants them. It stands in for common/ext/zk and for the
 * library. */
#pragma once
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/zookeeper/zookeeper.h"

#define NODES	 48
#define LINES	 128
#define REQUESTS 256
#define SERVERS	 4 /* by their ports */

enum { OP_CREATE = 1, OP_DELETE = 2, OP_SET = 5, OP_CHECK = 13 };

struct node {
	char path[128], value[64];
	struct Stat stat;
};

struct zk_line {
	struct zk_line_config cfg;
	clientid_t id;
	bool up, muted, closing;
	unsigned inside;
};

struct request {
	struct zk_line *line;
	char kind, path[128]; /* 'e'xists, 'g'et, 'l'ist, 's'ync, 'm'ulti */
	zoo_op_t ops[24];
	char paths[24][128];
	unsigned count;
	zk_reply_fn fn;
	void *arg;
	int64_t due_ms;
};

static struct ensemble {
	struct node nodes[NODES];
	struct zk_line *lines[LINES];
	int64_t promised_ms[LINES];  /* to each session */
	int64_t longest_ms[SERVERS]; /* that a server gives; 0 = what is asked for */
	unsigned cut; /* sessions with the leader key that were given less than before */
	unsigned opened, count;
	struct request requests[REQUESTS];
	int64_t zxid, sessions;
	int64_t slow_ms; /* each answer */
	unsigned transactions;
	/* One kind of request for one path is answered with that error. */
	char refused_kind;
	const char *refused_path;
	int refusal;
	const char *held;   /* a transaction that writes this node last is on its way */
	const char *unseen; /* a node that the server has not heard of before the next transaction
			     */
} zoo;

/* ---- nodes ---- */

static struct node *node_of(const char *path)
{
	for (unsigned i = 0; i < NODES; i++) {
		if (strcmp(zoo.nodes[i].path, path) == 0)
			return &zoo.nodes[i];
	}
	return NULL;
}

static struct node *above(const char *path)
{
	char parent[128];
	size_t n = (size_t)(strrchr(path, '/') - path);
	assert_true(str_copy_n(parent, sizeof(parent), path, n > 0 ? n : 1));
	return node_of(parent);
}

static void put(const char *path, const char *value, int64_t owner)
{
	struct node *n = node_of("");
	struct node *parent = strcmp(path, "/") != 0 ? above(path) : NULL;
	assert_non_null(n);
	assert_true(str_copy(n->path, sizeof(n->path), path) &&
		    str_copy(n->value, sizeof(n->value), value));
	n->stat = (struct Stat){ .mzxid = zoo.zxid, .pzxid = zoo.zxid, .ephemeralOwner = owner };
	if (parent != NULL) {
		parent->stat.cversion++;
		parent->stat.pzxid = zoo.zxid;
	}
}

static int apply(const zoo_op_t *op, int64_t session)
{
	const char *path = op->check_op.path;
	struct node *n = node_of(path);
	if (op->type == OP_CREATE) {
		if (zoo.refused_kind == 'c' && strcmp(path, zoo.refused_path) == 0)
			return zoo.refusal;
		if (above(path) == NULL || n != NULL)
			return n != NULL ? ZNODEEXISTS : ZNONODE;
		put(path, op->create_op.data, op->create_op.flags != 0 ? session : 0);
		return ZOK;
	}
	int version = op->type == OP_SET      ? op->set_op.version
		      : op->type == OP_DELETE ? op->delete_op.version
					      : op->check_op.version;
	if (n == NULL || (version >= 0 && version != n->stat.version))
		return n == NULL ? ZNONODE : ZBADVERSION;
	if (op->type == OP_SET) {
		assert_true(str_copy(n->value, sizeof(n->value), op->set_op.data));
		n->stat.version++;
		n->stat.mzxid = zoo.zxid;
		if (op->set_op.stat != NULL)
			*op->set_op.stat = n->stat;
	} else if (op->type == OP_DELETE) {
		above(path)->stat.cversion++;
		above(path)->stat.pzxid = zoo.zxid;
		memset(n, 0, sizeof(*n));
	}
	return ZOK;
}

static int transact(const struct request *q)
{
	struct node before[NODES];
	int rc = ZOK;
	memcpy(before, zoo.nodes, sizeof(before));
	zoo.zxid++;
	zoo.transactions++;
	zoo.unseen = NULL;
	for (unsigned i = 0; i < q->count && rc == ZOK; i++) {
		zoo_op_t op = q->ops[i];
		op.check_op.path = q->paths[i];
		rc = apply(&op, q->line->id.client_id);
	}
	if (rc != ZOK)
		memcpy(zoo.nodes, before, sizeof(before));
	return rc;
}

/* ---- answers ---- */

static void list(const char *path, struct String_vector *out, char *names[NODES])
{
	size_t n = strlen(path);
	*out = (struct String_vector){ 0, names };
	for (unsigned i = 0; i < NODES; i++) {
		char *p = zoo.nodes[i].path;
		if (str_starts(p, path) && p[n] == '/' && strchr(p + n + 1, '/') == NULL)
			names[out->count++] = p + n + 1;
	}
}

static void serve(const struct request *q)
{
	struct zk_reply r = { .rc = ZOK };
	struct String_vector names;
	char *texts[NODES];
	bool refused = q->kind == zoo.refused_kind && strcmp(q->path, zoo.refused_path) == 0;
	const struct node *n = node_of(q->path);
	if (zoo.unseen != NULL && strcmp(q->path, zoo.unseen) == 0)
		n = NULL;
	if (refused) {
		r.rc = zoo.refusal;
	} else if (q->kind == 'm') {
		r.rc = transact(q);
	} else if (q->kind != 's') {
		r.rc = n != NULL ? ZOK : ZNONODE;
		r.stat = n != NULL ? &n->stat : NULL;
	}
	if (r.rc == ZOK && q->kind == 'g') {
		r.value = n->value;
		r.len = (int)strlen(n->value);
	} else if (r.rc == ZOK && q->kind == 'l') {
		list(q->path, &names, texts);
		r.names = &names;
	}
	q->fn(&r, q->arg);
}

static bool is_held(const struct request *q)
{
	return zoo.held != NULL && q->kind == 'm' && strcmp(q->paths[q->count - 1], zoo.held) == 0;
}

/* The oldest request of that connection, or of any. */
static bool take(const struct zk_line *l, int64_t now_ms, struct request *out)
{
	for (unsigned i = 0; i < zoo.count; i++) {
		if ((l != NULL && zoo.requests[i].line != l) || zoo.requests[i].due_ms > now_ms ||
			(l == NULL && is_held(&zoo.requests[i])))
			continue;
		*out = zoo.requests[i];
		zoo.count--;
		memmove(&zoo.requests[i], &zoo.requests[i + 1],
			(zoo.count - i) * sizeof(zoo.requests[0]));
		return true;
	}
	return false;
}

static void ask(struct zk_line *l, char kind, const char *path, zk_reply_fn fn, void *arg)
{
	assert_non_null(l); /* a connection that is there */
	assert_true(zoo.count < REQUESTS);
	struct request *q = &zoo.requests[zoo.count++];
	*q = (struct request){ .line = l, .kind = kind, .fn = fn, .arg = arg };
	q->due_ms = clock_boot_ms() + zoo.slow_ms;
	assert_true(str_copy(q->path, sizeof(q->path), path));
}

void zk_exists(struct zk_line *l, const char *path, bool watch, zk_reply_fn fn, void *arg)
{
	(void)watch;
	ask(l, 'e', path, fn, arg);
}

void zk_get(struct zk_line *l, const char *path, bool watch, zk_reply_fn fn, void *arg)
{
	(void)watch;
	ask(l, 'g', path, fn, arg);
}

void zk_list(struct zk_line *l, const char *path, bool watch, zk_reply_fn fn, void *arg)
{
	(void)watch;
	ask(l, 'l', path, fn, arg);
}

void zk_sync(struct zk_line *l, zk_reply_fn fn, void *arg)
{
	ask(l, 's', "/", fn, arg);
}

void zk_multi(struct zk_line *l, const zoo_op_t *ops, unsigned count, zoo_op_result_t *results,
	zk_reply_fn fn, void *arg)
{
	(void)results;
	ask(l, 'm', ops[0].check_op.path, fn, arg);
	struct request *q = &zoo.requests[zoo.count - 1];
	assert_true(count <= ARRAY_LEN(q->ops));
	memcpy(q->ops, ops, count * sizeof(ops[0]));
	for (unsigned i = 0; i < count; i++)
		assert_true(str_copy(q->paths[i], sizeof(q->paths[i]), ops[i].check_op.path));
	q->count = count;
}

/* ---- connections ---- */

static bool has_leader_key(int64_t session)
{
	for (unsigned i = 0; i < NODES; i++) {
		if (zoo.nodes[i].stat.ephemeralOwner == session &&
			str_ends(zoo.nodes[i].path, "/leader"))
			return true;
	}
	return false;
}

enum err_code zk_line_open(
	struct zk_line **out, const struct zk_line_config *cfg, struct loop *loop, struct err *err)
{
	struct zk_line *l = calloc(1, sizeof(*l));
	(void)loop;
	(void)err;
	assert_non_null(l);
	assert_true(zoo.opened < LINES && cfg->port < SERVERS);
	l->cfg = *cfg;
	l->id.client_id = cfg->id != NULL ? cfg->id->client_id : ++zoo.sessions;
	int64_t longest_ms = zoo.longest_ms[cfg->port],
		*promised_ms = &zoo.promised_ms[l->id.client_id];
	int64_t gives_ms =
		longest_ms != 0 && longest_ms < cfg->session_ms ? longest_ms : cfg->session_ms;
	zoo.cut += gives_ms < *promised_ms && has_leader_key(l->id.client_id);
	*promised_ms = gives_ms;
	zoo.lines[zoo.opened++] = l;
	*out = l;
	return ERR_OK;
}

/* What has come by then is delivered, as the library does it. */
static void destroy(struct zk_line *l)
{
	struct request q;
	for (unsigned i = 0; i < zoo.opened; i++)
		zoo.lines[i] = zoo.lines[i] == l ? NULL : zoo.lines[i];
	while (take(l, clock_boot_ms(), &q))
		serve(&q);
	while (take(l, INT64_MAX, &q))
		q.fn(&(struct zk_reply){ .rc = ZCLOSING }, q.arg);
	free(l);
}

void zk_line_close(struct zk_line *l)
{
	if (l == NULL || l->closing)
		return;
	l->closing = true;
	if (l->inside == 0)
		destroy(l);
}

void zk_line_finish(struct zk_line *l)
{
	zk_line_close(l);
}

void zk_line_mute(struct zk_line *l)
{
	l->muted = true;
}

const clientid_t *zk_line_session(const struct zk_line *l)
{
	return &l->id;
}

int zk_line_session_ms(const struct zk_line *l)
{
	return (int)zoo.promised_ms[l->id.client_id];
}

static void line_ends(struct zk_line *l, enum zk_end why)
{
	l->inside++;
	l->cfg.ended(why, "as the test wants it", l->cfg.arg);
	l->inside--;
	if (l->closing)
		destroy(l);
}

/* Connections stand, and what is due is answered. */
static void run_ensemble(void)
{
	struct request q;
	for (unsigned i = 0; i < zoo.opened; i++) {
		struct zk_line *l = zoo.lines[i];
		if (l == NULL || l->up)
			continue;
		l->up = true;
		l->cfg.up(l->cfg.arg);
	}
	while (take(NULL, clock_boot_ms(), &q)) {
		struct zk_line *l = q.line;
		l->inside++;
		serve(&q);
		l->inside--;
		if (l->closing)
			destroy(l);
	}
}

/* ---- the library ---- */

struct zk_library zk;

static void init_create(zoo_op_t *op, const char *path, const char *value, int len,
	const struct ACL_vector *acl, int mode, char *buf, int buf_len)
{
	(void)buf;
	(void)buf_len;
	op->type = OP_CREATE;
	op->create_op.path = path;
	op->create_op.data = value;
	op->create_op.datalen = len;
	op->create_op.acl = acl;
	op->create_op.flags = mode;
}

static void init_delete(zoo_op_t *op, const char *path, int version)
{
	op->type = OP_DELETE;
	op->delete_op.path = path;
	op->delete_op.version = version;
}

static void init_set(
	zoo_op_t *op, const char *path, const char *value, int len, int version, struct Stat *stat)
{
	op->type = OP_SET;
	op->set_op.path = path;
	op->set_op.data = value;
	op->set_op.datalen = len;
	op->set_op.version = version;
	op->set_op.stat = stat;
}

static void init_check(zoo_op_t *op, const char *path, int version)
{
	op->type = OP_CHECK;
	op->check_op.path = path;
	op->check_op.version = version;
}

static const char *error_text(int rc)
{
	return rc == ZNOAUTH ? "not authenticated" : "error";
}

enum err_code zk_library_open(struct err *err)
{
	static const int ephemeral = 1, changed = 3, child = 4;
	(void)err;
	zk.zoo_create_op_init = init_create;
	zk.zoo_delete_op_init = init_delete;
	zk.zoo_set_op_init = init_set;
	zk.zoo_check_op_init = init_check;
	zk.zerror = error_text;
	zk.ZOO_EPHEMERAL = &ephemeral;
	zk.ZOO_CHANGED_EVENT = &changed;
	zk.ZOO_CHILD_EVENT = &child;
	return ERR_OK;
}
