/* POST /pgregent/rolling-restart: pgregentctl reserves this member for a rolling restart, and
 * reports its steps. The first member that it reaches takes the lock /operation for it. The lock
 * and the reservation expire unless they are renewed, so a command that was killed leaves nothing
 * behind. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/status/rolling.h"
#include "worker/requests/parts.h"

static void changed(struct requests *rq)
{
	stale_member(rq->g);
	stale_page(rq->g);
	turn_want(rq->g, "rolling restart");
}

static void release(struct requests *rq)
{
	struct rolling_reservation *r = &rq->rolling;
	loop_timer_stop(&rq->g->loop, &r->timer);
	r->owner[0] = r->step[0] = '\0';
	r->nosync = false;
	changed(rq);
}

static void on_expired(struct loop *l, void *arg)
{
	struct requests *rq = arg;
	(void)l;
	event(rq->g, EVENT_ROLLING_RESTART_STOPPED, .process = rq->rolling.owner,
		.reason = "pgregentctl was killed, or can no longer reach this member");
	release(rq);
}

static void reserve(struct requests *rq, const char *owner, const char *text, const char *nosync)
{
	struct rolling_reservation *r = &rq->rolling;
	char step[sizeof(r->step)];
	bool was_nosync = r->nosync;
	utf8_copy(step, sizeof(step), text);
	bool new_step = !str_eq(step, r->step);
	utf8_copy(r->owner, sizeof(r->owner), owner);
	memcpy(r->step, step, sizeof(step));
	r->nosync = str_eq(nosync, rq->g->welcome.name);
	loop_timer_set(
		&rq->g->loop, &r->timer, clock_boot_ms() + ROLLING_RESERVATION_MS, on_expired, rq);
	if (new_step)
		event(rq->g, EVENT_ROLLING_RESTART_STEP, .process = r->owner, .operation = r->step);
	/* A changed tag starts no HA cycle on the leader, which is to replace that standby now. */
	if (new_step || was_nosync != r->nosync ||
		str_eq(rq->store->c->leader, rq->g->welcome.name))
		changed(rq);
}

/* NULL: the body is valid. */
static const char *fault_of(const json_t *body)
{
	const char *owner = json_path_text(body, "owner"), *phase = json_path_str(body, "phase");
	const json_t *nosync = json_object_get(body, "nosync");
	if (owner == NULL || strlen(owner) >= ROLLING_OWNER_BYTES)
		return "owner must be a string of 1 to 127 bytes";
	if (!str_eq(phase, "running") && !str_eq(phase, "finished") && !str_eq(phase, "stopped") &&
		!str_eq(phase, "refused"))
		return "phase must be running, finished, stopped or refused";
	if (json_path_text(body, "text") == NULL)
		return "text must be a string that is not empty";
	return nosync == NULL || json_is_string(nosync) ? NULL : "nosync must be a member's name";
}

struct pending {
	struct requests *rq;
	uint64_t id;
	json_t *body; /* owned */
};

static void accept_step(struct requests *rq, uint64_t id, const json_t *body)
{
	reserve(rq, json_path_str(body, "owner"), json_path_str(body, "text"),
		json_path_str(body, "nosync"));
	requests_answer(rq, id, 200, API_TEXT, "reserved");
}

static void on_taken(void *arg, unsigned status, const char *why)
{
	AUTO_FREE struct pending *p = arg;
	json_auto_t *body = p->body;
	if (status == 200)
		accept_step(p->rq, p->id, body);
	else
		requests_refuse_lock(p->rq, p->id, status, why);
}

/* A lock that could not be released expires. */
static void on_released(void *arg, unsigned status, const char *why)
{
	AUTO_FREE struct pending *p = arg;
	(void)status;
	(void)why;
	requests_answer(p->rq, p->id, 200, API_TEXT, "recorded");
}

static void record_end(struct requests *rq, const char *owner, const char *phase, const char *text)
{
	event(rq->g,
		str_eq(phase, "finished")  ? EVENT_ROLLING_RESTART_FINISHED
		: str_eq(phase, "stopped") ? EVENT_ROLLING_RESTART_STOPPED
					   : EVENT_ROLLING_RESTART_REFUSED,
		.process = owner, .reason = text);
	if (str_eq(owner, rq->rolling.owner))
		release(rq);
}

void requests_rolling(struct requests *rq, uint64_t id, const json_t *body)
{
	const char *owner = json_path_str(body, "owner"), *phase = json_path_str(body, "phase");
	const char *fault = fault_of(body);
	struct lock_holder holder = { .kind = HOLDER_ROLLING };
	if (fault != NULL) {
		requests_answer(rq, id, 400, API_TEXT, fault);
		return;
	}
	utf8_copy(holder.name, sizeof(holder.name), owner);
	bool running = str_eq(phase, "running");
	if (running && lock_keep(rq, &holder)) {
		accept_step(rq, id, body);
		return;
	}
	struct pending *p = malloc(sizeof(*p));
	if (p == NULL) {
		requests_answer(rq, id, 503, API_TEXT, "out of memory");
		return;
	}
	*p = (struct pending){ rq, id, running ? json_incref((json_t *)body) : NULL };
	if (running) {
		lock_take(rq, &holder, on_taken, p);
		return;
	}
	record_end(rq, owner, phase, json_path_str(body, "text"));
	lock_release(rq, &holder, on_released, p);
}
