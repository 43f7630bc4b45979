/* A member that is going to stop PostgreSQL announces it to every pooler (hold.c). A notice names
 * one postmaster by its start time, and expires unless it is renewed. So a pool resumes by itself
 * as soon as it finds any other postmaster usable, and no further message has to arrive. Worker
 * process. */

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/pooler/parts.h"

#define WAIT_MAX_MS 1000

const struct stop_notice *notices_find(const struct pooler *pl, const struct pool_server *server)
{
	const struct stop_notice *found = NULL;
	int64_t now_ms = clock_boot_ms();
	for (unsigned i = 0; server->member[0] != '\0' && i < NOTICES_MAX; i++) {
		const struct stop_notice *notice = &pl->notices[i];
		bool same = server->started_us != 0 && notice->started_us != 0
				    ? server->started_us == notice->started_us
				    : str_eq(server->member, notice->member);
		if (same && now_ms < notice->until_ms &&
			(found == NULL || notice->until_ms > found->until_ms))
			found = notice;
	}
	return found;
}

bool notices_any(const struct pooler *pl)
{
	int64_t now_ms = clock_boot_ms();
	for (unsigned i = 0; i < NOTICES_MAX; i++) {
		if (now_ms < pl->notices[i].until_ms)
			return true;
	}
	return false;
}

json_t *notices_state(const struct pooler *pl)
{
	json_t *backends = json_array();
	bool ready = true;
	for (enum pool_kind kind = 0; pl->active && kind < POOL_COUNT; kind++) {
		const struct pool *pool = &pl->pools[kind];
		if (pool->process_known && pool->process.pid == 0)
			continue;
		if (pool->sampled_serial == pl->notice_serial)
			json_array_extend(backends, pool->backends);
		else
			ready = false;
	}
	return json_pack("{s:b,s:o}", "ready", ready, "backends", backends);
}

static void on_time(struct loop *l, void *arg);

void notices_progress(struct pooler *pl)
{
	json_auto_t *state = notices_state(pl);
	AUTO_FREE char *text = json_compact(state);
	bool drained = json_is_true(json_object_get(state, "ready")) &&
		       json_array_size(json_object_get(state, "backends")) == 0;
	int64_t now_ms = clock_boot_ms(), next_ms = INT64_MAX;
	for (unsigned i = 0; i < NOTICES_MAX; i++) {
		struct notice_waiter *waiter = &pl->waiters[i];
		if (waiter->id != 0 && (drained || now_ms >= waiter->until_ms)) {
			pl->respond(waiter->id, text != NULL ? 200 : 503,
				text != NULL ? text : "{}", pl->arg);
			waiter->id = 0;
		}
		if (waiter->id != 0 && waiter->until_ms < next_ms)
			next_ms = waiter->until_ms;
		if (now_ms < pl->notices[i].until_ms && pl->notices[i].until_ms < next_ms)
			next_ms = pl->notices[i].until_ms;
	}
	if (next_ms != INT64_MAX)
		loop_timer_set(&pl->g->loop, &pl->notice_timer, next_ms, on_time, pl);
}

static void tell_pools(struct pooler *pl)
{
	for (enum pool_kind kind = 0; pl->active && kind < POOL_COUNT; kind++) {
		route_choose(&pl->pools[kind]);
		pool_wake(&pl->pools[kind]);
	}
	notices_progress(pl);
}

static void on_time(struct loop *l, void *arg)
{
	(void)l;
	tell_pools(arg);
}

/* The place of a stop that is known already, else the one that has been free for longest. A notice
 * with id 0 was inherited from the previous worker. */
static struct stop_notice *place_of(struct pooler *pl, const struct stop_notice *notice)
{
	struct stop_notice *oldest = &pl->notices[0];
	for (unsigned i = 0; i < NOTICES_MAX; i++) {
		struct stop_notice *known = &pl->notices[i];
		if (known->until_ms != 0 && known->started_us == notice->started_us &&
			(known->id == notice->id || known->id == 0))
			return known;
		if (known->until_ms < oldest->until_ms)
			oldest = known;
	}
	*oldest = (struct stop_notice){ 0 };
	return oldest;
}

void notices_take(struct pooler *pl, const struct stop_notice *notice)
{
	struct stop_notice *place = place_of(pl, notice);
	int64_t now_ms = clock_boot_ms();
	/* A renewal that was sent before the withdrawal may arrive after it. */
	if (place->withdrawn)
		return;
	if (now_ms >= place->until_ms && !notice->withdrawn)
		pl->notice_serial++;
	*place = *notice;
	if (notice->withdrawn)
		place->until_ms = now_ms;
	tell_pools(pl);
}

static void refuse(struct pooler *pl, uint64_t id, unsigned status, const char *why)
{
	json_auto_t *doc = json_pack("{s:s}", "error", why);
	AUTO_FREE char *text = json_compact(doc);
	pl->respond(id, status, text != NULL ? text : "{}", pl->arg);
}

static void respond_within(struct pooler *pl, uint64_t id, int64_t wait_ms)
{
	for (unsigned i = 0; i < NOTICES_MAX; i++) {
		if (pl->waiters[i].id != 0)
			continue;
		pl->waiters[i] = (struct notice_waiter){ id, clock_boot_ms() + wait_ms };
		notices_progress(pl);
		return;
	}
	refuse(pl, id, 503, "too many requests are waiting");
}

void pooler_request(struct pooler *pl, uint64_t id, const json_t *body)
{
	const char *action = json_path_str(body, "action"), *member = json_path_str(body, "member");
	const json_t *started = json_object_get(body, "postmaster_start_us");
	int64_t wait_ms = json_path_int(body, "wait_ms");
	struct stop_notice notice = { .id = json_path_int(body, "id"),
		.started_us = json_integer_value(started),
		.until_ms = clock_boot_ms() + PAUSE_MS,
		.withdrawn = str_eq(action, "resume") };
	if (str_eq(action, "check")) {
		respond_within(pl, id, 0);
	} else if (!str_eq(action, "pause") && !notice.withdrawn) {
		refuse(pl, id, 400, "action must be check, pause or resume");
	} else if (notice.id <= 0 || !json_is_integer(started) || member == NULL ||
		   !str_copy(notice.member, sizeof(notice.member), member) || wait_ms < 0 ||
		   wait_ms > WAIT_MAX_MS) {
		refuse(pl, id, 400,
			"id must be a positive number, member a name, postmaster_start_us a number, and wait_ms a number from 0 to 1000");
	} else {
		notices_take(pl, &notice);
		respond_within(pl, id, wait_ms);
	}
}
