/* The worker's reads and compare-and-swaps of /operation. No HA rule waits for any of them. */
#include "worker/requests/lock.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/dcs/operation_key.h"
#include "common/ext/json.h"
#include "worker/requests/parts.h"
#include "worker/server/backup/backup.h"

#define TRIES	 8 /* each conflict means that another writer has succeeded */
#define RENEW_MS (OPERATION_LEASE_MS / 3)
#define AGAIN_MS 1000

void requests_operations(const struct requests *rq, struct operations *out)
{
	operations_of(rq->store->c, rq->g->set.pause, 0, out);
	/* Only the reservation has the step. */
	if (rq->rolling.owner[0] != '\0')
		operations_add(out, PHASE_ROLLING, rq->rolling.owner, rq->rolling.step);
	if (restore_kept_peek(rq->server) != NULL)
		operations_add(out, PHASE_RESTORE_UNFINISHED, rq->g->welcome.name, NULL);
}

static void write_lock(
	struct requests *rq, const struct operation_lock *l, dcs_done_fn fn, void *arg)
{
	json_auto_t *value = operation_lock_encode(l);
	AUTO_FREE char *text = value != NULL ? json_compact(value) : NULL;
	struct dcs_op op = { .kind = DCS_SET_OPERATION,
		.value = text,
		.when = l->version != 0 ? dcs_at(l->version) : DCS_ABSENT };
	struct dcs_event failed = {
		.kind = op.kind, .outcome = DCS_DENIED, .text = "out of memory"
	};
	if (text != NULL)
		dcs_submit(rq->store->dcs, &op, fn, arg);
	else
		fn(&failed, arg);
}

/* ---- taking and releasing ---- */

struct change {
	struct requests *rq;
	struct lock_holder holder;
	bool takes;
	unsigned tries;
	lock_done_fn fn;
	void *arg;
};

static void end(struct change *c, unsigned status, const char *why)
{
	if (c->fn != NULL)
		c->fn(c->arg, status, why);
	free(c);
}

static void end_unconfirmed(struct change *c, const struct dcs_event *e)
{
	char text[sizeof(e->text) + 80];
	snprintf(text, sizeof(text), "could not %s the lock of cluster operations in the DCS: %s",
		c->takes ? "take" : "release",
		e->outcome == DCS_CONFLICT ? "other commands keep changing it" : e->text);
	end(c, 503, text);
}

static void read_first(struct change *c);

static void on_written(const struct dcs_event *e, void *arg)
{
	struct change *c = arg;
	store_answered(c->rq->store, e->outcome);
	if (e->outcome == DCS_OK)
		end(c, 200, "");
	else if (e->outcome == DCS_CONFLICT && ++c->tries < TRIES)
		read_first(c);
	else
		end_unconfirmed(c, e);
}

static bool may_take(const struct change *c, struct ruling *out)
{
	const struct lock_holder *h = &c->holder;
	struct operations ops;
	struct intent intent = { .command = h->kind == HOLDER_RESTORE	   ? CMD_RESTORE
					    : h->kind == HOLDER_PG_UPGRADE ? CMD_PG_UPGRADE
									   : CMD_ROLLING,
		.run = h->kind == HOLDER_ROLLING ? h->name : NULL };
	requests_operations(c->rq, &ops);
	return operations_allow(&ops, intent, out);
}

static void on_read(const struct dcs_event *e, void *arg)
{
	struct change *c = arg;
	struct ruling ruling;
	if (!requests_take_read(c->rq, e)) {
		end_unconfirmed(c, e);
		return;
	}
	struct operation_lock l = c->rq->store->c->operation;
	if (!c->takes && !operation_lock_drop(&l, &c->holder))
		end(c, 200, "");
	else if (c->takes && !may_take(c, &ruling))
		end(c, 409, ruling.text);
	else if (c->takes && !operation_lock_put(&l, &c->holder, clock_wall_us() / 1000))
		end(c, 409, "too many operations have started at once: try again in 30 s");
	else
		write_lock(c->rq, &l, on_written, c);
}

static void read_first(struct change *c)
{
	dcs_submit(c->rq->store->dcs, &(struct dcs_op){ .kind = DCS_READ }, on_read, c);
}

static void begin(struct change change)
{
	struct change *c = malloc(sizeof(*c));
	if (c != NULL) {
		*c = change;
		read_first(c);
	} else if (change.fn != NULL) {
		change.fn(change.arg, 503, "out of memory");
	}
}

void lock_take(struct requests *rq, const struct lock_holder *h, lock_done_fn fn, void *arg)
{
	begin((struct change){ .rq = rq, .holder = *h, .takes = true, .fn = fn, .arg = arg });
}

void lock_release(struct requests *rq, const struct lock_holder *h, lock_done_fn fn, void *arg)
{
	begin((struct change){ .rq = rq, .holder = *h, .fn = fn, .arg = arg });
}

/* ---- the leases ---- */

static void on_timer(struct loop *loop, void *arg);

static void arm(struct requests *rq, int64_t earliest_ms)
{
	struct lock_watch *w = &rq->lock;
	int64_t at_ms = INT64_MAX;
	for (unsigned i = 0; i < w->seen.count; i++) {
		if (w->since_ms[i] + OPERATION_LEASE_MS < at_ms)
			at_ms = w->since_ms[i] + OPERATION_LEASE_MS;
	}
	if (w->seen.count == 0)
		loop_timer_stop(&rq->g->loop, &w->timer);
	else
		loop_timer_set(&rq->g->loop, &w->timer, at_ms > earliest_ms ? at_ms : earliest_ms,
			on_timer, rq);
}

/* After a conflict another member has done the same, or the next snapshot shows what is left. */
static void on_maintained(const struct dcs_event *e, void *arg)
{
	struct requests *rq = arg;
	rq->lock.writing = false;
	store_answered(rq->store, e->outcome);
	if (e->outcome != DCS_CONFLICT)
		store_complain(rq->store, e);
}

static void maintain(struct requests *rq, const struct operation_lock *l)
{
	if (rq->lock.writing)
		return;
	rq->lock.writing = true;
	write_lock(rq, l, on_maintained, rq);
}

static void on_timer(struct loop *loop, void *arg)
{
	struct requests *rq = arg;
	struct lock_watch *w = &rq->lock;
	struct operation_lock l = w->seen;
	int64_t now_ms = clock_boot_ms();
	(void)loop;
	for (unsigned i = 0; i < w->seen.count; i++) {
		if (now_ms - w->since_ms[i] >= OPERATION_LEASE_MS)
			operation_lock_drop(&l, &w->seen.holders[i]);
	}
	if (l.count < w->seen.count && !store_failing(rq->store, now_ms))
		maintain(rq, &l);
	arm(rq, now_ms + AGAIN_MS);
}

void lock_snapshot(struct requests *rq)
{
	struct lock_watch *w = &rq->lock;
	const struct operation_lock *l = &rq->store->c->operation;
	int64_t since_ms[OPERATION_HOLDERS_MAX] = { 0 };
	if (l->version == w->seen.version && l->count == w->seen.count)
		return;
	for (unsigned i = 0; i < l->count; i++) {
		const struct lock_holder *old = operation_lock_find(&w->seen, &l->holders[i]);
		bool same = old != NULL && old->renewed_wall_ms == l->holders[i].renewed_wall_ms;
		since_ms[i] = same ? w->since_ms[old - w->seen.holders] : clock_boot_ms();
	}
	w->seen = *l;
	memcpy(w->since_ms, since_ms, sizeof(since_ms));
	arm(rq, 0);
}

bool lock_keep(struct requests *rq, const struct lock_holder *h)
{
	struct lock_watch *w = &rq->lock;
	const struct lock_holder *held = operation_lock_find(&w->seen, h);
	struct operation_lock l = w->seen;
	if (held != NULL && clock_boot_ms() - w->since_ms[held - w->seen.holders] >= RENEW_MS &&
		operation_lock_put(&l, h, clock_wall_us() / 1000))
		maintain(rq, &l);
	return held != NULL;
}
