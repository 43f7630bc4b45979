/* Writes of /status: the ordinary ones, the number of a new timeline, and the last position of a
 * leader. Worker process. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "worker/store/store.h"

#define POSITION_TRIES 5

static void send_position(struct store *st);

static void heard(struct store *st, const struct dcs_event *e)
{
	store_answered(st, e->outcome);
	store_complain(st, e);
}

static void write_status(struct store *st, const char *value);
static void send_claim(struct store *st);

static void on_status_written(const struct dcs_event *e, void *arg)
{
	struct store *st = arg;
	AUTO_FREE char *next = st->status_next;
	st->status_next = NULL;
	st->status_running = false;
	heard(st, e);
	if (st->claim.waits)
		send_claim(st);
	else if (next != NULL)
		write_status(st, next);
}

/* One that arrives late must not take away the number of a timeline that was claimed since (X80).
 */
static void submit_status(struct store *st, const char *value, dcs_done_fn fn)
{
	struct dcs_op op = {
		.kind = DCS_SET_STATUS, .value = value, .if_unchanged = true, .leader_only = true
	};
	dcs_submit(st->dcs, &op, fn, st);
}

static void write_status(struct store *st, const char *value)
{
	st->status_running = true;
	submit_status(st, value, on_status_written);
}

/* Two at once would take each other for somebody else's. */
void store_status(struct store *st, const char *value)
{
	if (!st->status_running) {
		write_status(st, value);
		return;
	}
	free(st->status_next);
	st->status_next = strdup(value);
}

/* ---- the last position of a leader ---- */

static void position_ended(struct store *st)
{
	void (*fn)(void *) = st->on_position;
	free(st->position);
	st->position = NULL;
	st->position_waits = false;
	st->on_position = NULL;
	if (fn != NULL)
		fn(st->on_position_arg);
}

static void on_position_written(const struct dcs_event *e, void *arg)
{
	struct store *st = arg;
	heard(st, e);
	if (st->position == NULL)
		return;
	/* An earlier write of ours was carried out meanwhile: once more, when it is known. */
	st->position_waits = e->outcome == DCS_CONFLICT && st->position_tries < POSITION_TRIES &&
			     keeper_lock(&st->keeper, clock_boot_ms()) == LOCK_HELD;
	if (!st->position_waits)
		position_ended(st);
	else if (st->serial != st->position_serial)
		send_position(st);
}

static void send_position(struct store *st)
{
	st->position_waits = false;
	st->position_tries++;
	st->position_serial = st->serial;
	submit_status(st, st->position, on_position_written);
}

/* At once, beside a write that may hang: what is written there decides who waits for whom after an
 * outage (X81). */
void store_position(struct store *st, const char *value)
{
	free(st->status_next);
	free(st->position);
	st->status_next = NULL;
	st->position = strdup(value);
	st->position_tries = 0;
	if (st->position != NULL)
		send_position(st);
}

void store_on_position(struct store *st, void (*fn)(void *arg), void *arg)
{
	st->on_position = fn;
	st->on_position_arg = arg;
}

/* ---- the number of a new timeline ---- */

static void on_claim_answered(const struct dcs_event *e, void *arg)
{
	struct store *st = arg;
	struct store_claim *c = &st->claim;
	/* That an earlier number was taken says nothing of this one. */
	if (e->id != c->id)
		return;
	/* It may have been our own write that was in its way. */
	bool again =
		e->outcome == DCS_CONFLICT && c->beside_a_write && clock_boot_ms() < c->deadline_ms;
	if (again && st->status_running) {
		c->waits = true;
	} else if (again) {
		send_claim(st);
	} else {
		free(c->value);
		c->value = NULL;
		c->fn(e, c->arg);
	}
}

/* Another leader may have taken the same number, which we have not seen yet. */
static void send_claim(struct store *st)
{
	struct store_claim *c = &st->claim;
	if (c->waits && clock_boot_ms() >= c->deadline_ms) {
		struct dcs_event late = {
			.id = c->id, .kind = DCS_SET_STATUS, .outcome = DCS_UNKNOWN
		};
		c->waits = false;
		on_claim_answered(&late, st);
		return;
	}
	struct dcs_op op = { .kind = DCS_SET_STATUS,
		.value = c->value,
		.if_unchanged = true,
		.leader_only = true,
		.deadline_ms = c->deadline_ms };
	c->beside_a_write = st->status_running;
	c->waits = false;
	c->id = dcs_submit(st->dcs, &op, on_claim_answered, st);
}

void store_claim(
	struct store *st, const char *value, int64_t deadline_ms, dcs_done_fn fn, void *arg)
{
	/* What still waits was made before, and lacks the number. */
	free(st->status_next);
	free(st->position);
	st->status_next = st->position = NULL;
	st->position_waits = false;
	free(st->claim.value);
	st->claim = (struct store_claim){
		.value = strdup(value), .deadline_ms = deadline_ms, .fn = fn, .arg = arg
	};
	send_claim(st);
}

void store_position_again(struct store *st)
{
	if (st->position_waits)
		send_position(st);
}

/* ---- together with the leader key ---- */

void store_key_status_drop(struct store *st)
{
	free(st->key_status.value);
	st->key_status = (struct store_key_status){ 0 };
}

/* The release names the version of the leader key, so a late copy changes nothing. */
void store_position_with_release(struct store *st, const char *value)
{
	free(st->status_next);
	st->status_next = NULL;
	store_key_status_drop(st);
	st->key_status = (struct store_key_status){
		.value = strdup(value), .when = DCS_ANY, .op = KEEPER_OP_RELEASE
	};
}

/* Another leader may come, take the same number and go while the request is on its way. */
void store_claim_with_acquire(
	struct store *st, const char *value, void (*written)(void *arg), void *arg)
{
	store_key_status_drop(st);
	st->key_status = (struct store_key_status){ .value = strdup(value),
		.when = st->c->status_version != 0 ? dcs_at(st->c->status_version) : DCS_ABSENT,
		.op = KEEPER_OP_ACQUIRE,
		.written = written,
		.arg = arg };
}
