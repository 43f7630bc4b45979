/* A request of the layer under way to ZooKeeper: it waits for its connection, and begins again when
 * that is lost. Worker and ctl. */
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/dcs/zookeeper/zookeeper.h"

#define AGAIN_MS 10

static void drop(struct zk_op *op)
{
	if (op->write != NULL)
		free(op->write);
	free(op);
}

void zk_op_say(struct zk_op *op, struct dcs_said *said)
{
	struct zk_place *place = op->place;
	dcs_said_fn fn = op->fn;
	struct dcs_layer *l = &op->z->l;
	void *arg = op->arg;
	INVARIANT(!op->answered);
	op->answered = true;
	loop_timer_stop(l->loop, &op->timer);
	*op->prev_next = op->next;
	if (op->next != NULL)
		op->next->prev_next = op->prev_next;
	said->sent_at_ms = op->sent_at_ms;
	said->before = op->before;
	said->endpoint = (int)place->server;
	if (said->text == NULL)
		said->text = "";
	if (op->open == 0)
		drop(op);
	fn(l, said, arg);
}

void zk_op_answer(struct zk_op *op, enum dcs_reply reply, const char *text)
{
	zk_op_say(op, &(struct dcs_said){ .reply = reply, .text = text });
}

static void on_time(struct loop *loop, void *arg)
{
	struct zk_op *op = arg;
	if (clock_boot_ms() >= op->deadline_ms) {
		zk_op_answer(op, DCS_REPLY_UNKNOWN,
			op->waits ? "no ZooKeeper server accepts the connection"
				  : "no answer in time");
		return;
	}
	loop_timer_set(loop, &op->timer, op->deadline_ms, on_time, op);
	if (op->waits)
		zk_op_begin(op);
}

struct zk_op *zk_op_new(struct zookeeper *z, struct zk_place *place, const struct dcs_way *way,
	void (*run)(struct zk_op *op))
{
	struct zk_op *op = calloc(1, sizeof(*op));
	INVARIANT(op != NULL);
	op->z = z;
	op->place = place;
	op->run = run;
	op->fn = way->fn;
	op->arg = way->arg;
	op->deadline_ms = way->deadline_ms;
	op->sent_at_ms = clock_boot_ms();
	op->next = z->ops;
	if (op->next != NULL)
		op->next->prev_next = &op->next;
	op->prev_next = &z->ops;
	z->ops = op;
	loop_timer_set(z->l.loop, &op->timer, op->deadline_ms, on_time, op);
	return op;
}

void zk_op_begin(struct zk_op *op)
{
	op->lost = op->passed = false;
	op->waits = !op->place->up;
	if (op->waits)
		zk_place_need(op->place);
	else
		op->run(op);
}

void zk_op_later(struct zk_op *op, int64_t ms)
{
	op->waits = true;
	loop_timer_set(op->z->l.loop, &op->timer, clock_boot_ms() + ms, on_time, op);
}

bool zk_op_goes_on(struct zk_op *op)
{
	if (op->place->up)
		return true;
	op->waits = true;
	zk_place_need(op->place);
	return false;
}

bool zk_is_lost(int rc)
{
	return rc == ZCONNECTIONLOSS || rc == ZOPERATIONTIMEOUT || rc == ZCLOSING ||
	       rc == ZSESSIONMOVED || rc == ZSESSIONEXPIRED || rc == ZINVALIDSTATE;
}

bool zk_op_took(struct zk_op *op, int rc)
{
	op->lost |= zk_is_lost(rc);
	if (--op->open > 0)
		return false;
	if (op->answered) {
		drop(op);
		return false;
	}
	if (op->lost) {
		/* The end of the connection has still to be told: not at once. */
		zk_op_later(op, AGAIN_MS);
		return false;
	}
	return true;
}

/* The list changes with each of them. */
static struct zk_op *find(struct zookeeper *z, const struct zk_place *p, bool waits)
{
	for (struct zk_op *op = z->ops; op != NULL; op = op->next) {
		if (op->place == p && (!waits || op->waits))
			return op;
	}
	return NULL;
}

void zk_ops_resume(struct zk_place *p)
{
	struct zk_op *op;
	while (p->up && (op = find(p->z, p, true)) != NULL)
		zk_op_begin(op);
}

static struct zk_op *find_doomed(struct zookeeper *z)
{
	struct zk_op *op = z->ops;
	while (op != NULL && !op->doomed)
		op = op->next;
	return op;
}

/* Whoever gets the answer may ask again at once, and that is another matter. */
void zk_ops_fail(struct zk_place *p, enum dcs_reply reply, const char *text)
{
	struct zk_op *op;
	for (op = p->z->ops; op != NULL; op = op->next)
		op->doomed |= op->place == p;
	while ((op = find_doomed(p->z)) != NULL)
		zk_op_answer(op, reply, text);
}

bool zk_ops_any(const struct zk_place *p)
{
	return find(p->z, p, false) != NULL;
}

void zk_ops_drop(struct zookeeper *z)
{
	while (z->ops != NULL)
		zk_op_answer(z->ops, DCS_REPLY_UNKNOWN, "closed");
}

struct barrier {
	zk_reply_fn fn;
	void *arg;
	zoo_op_result_t result;
};

static void on_barrier(const struct zk_reply *r, void *arg)
{
	struct barrier b = *(struct barrier *)arg;
	bool passed = r->rc == ZOK || r->rc == ZNONODE || r->rc == ZNOAUTH;
	free(arg);
	b.fn(&(struct zk_reply){ .rc = passed || zk_is_lost(r->rc) ? r->rc : ZOPERATIONTIMEOUT },
		b.arg);
}

/* ZooKeeper's own sync is answered by a leader that has lost its followers and does not know it
 * yet. A transaction is not, even one that only checks, and fails. With any other error there was
 * none: the server was too busy for it, or refused the login. */
void zk_barrier(struct zk_place *p, zk_reply_fn fn, void *arg)
{
	struct barrier *b = calloc(1, sizeof(*b));
	zoo_op_t op;
	INVARIANT(b != NULL);
	b->fn = fn;
	b->arg = arg;
	zk.zoo_check_op_init(&op, p->z->scope, -1);
	zk_multi(p->line, &op, 1, &b->result, on_barrier, b);
}
