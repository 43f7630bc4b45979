/* POST /pgregent/rolling-restart: pgregentctl reserves this member for one rolling restart at a
 * time, and reports its steps. The reservation is kept in memory and expires unless it is renewed,
 * so a command that was killed leaves nothing behind. Worker process. */
#include <stdio.h>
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

void requests_rolling(struct requests *rq, uint64_t id, const json_t *body)
{
	struct rolling_reservation *r = &rq->rolling;
	const char *owner = json_path_str(body, "owner"), *phase = json_path_str(body, "phase");
	const char *text = json_path_str(body, "text"), *fault = fault_of(body);
	char busy[sizeof(r->owner) + sizeof(r->step) + 64];
	if (fault != NULL) {
		requests_answer(rq, id, 400, API_TEXT, fault);
		return;
	}
	bool running = str_eq(phase, "running"), held = str_eq(owner, r->owner);
	if (running && !held && r->owner[0] != '\0') {
		snprintf(busy, sizeof(busy), "a rolling restart by %s is in progress: %s", r->owner,
			r->step);
		requests_answer(rq, id, 409, API_TEXT, busy);
		return;
	}
	if (running)
		reserve(rq, owner, text, json_path_str(body, "nosync"));
	else
		event(rq->g,
			str_eq(phase, "finished")  ? EVENT_ROLLING_RESTART_FINISHED
			: str_eq(phase, "stopped") ? EVENT_ROLLING_RESTART_STOPPED
						   : EVENT_ROLLING_RESTART_REFUSED,
			.process = owner, .reason = text);
	if (!running && held)
		release(rq);
	requests_answer(rq, id, 200, API_TEXT, running ? "reserved" : "recorded");
}
