/* Polls the other standbys for this member's forecast, and publishes a changed result. It must not
 * touch the polls or the memory of the real HA cycle. Worker process. */
#include "worker/peers/forecaster.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/model/may_lead.h"

#define LAG_AGAIN_MS 400 /* less than the shortest loop_wait */

static bool is_same(const struct forecast *a, const struct forecast *b)
{
	return a->answer == b->answer && str_eq(a->leader, b->leader) &&
	       a->sync_hash == b->sync_hash && a->spare_votes == b->spare_votes &&
	       a->obstacles == b->obstacles && a->holds_back == b->holds_back &&
	       str_eq(a->reason, b->reason);
}

static void take_responses(struct forecast_poll *poll, const struct peer_round *round)
{
	poll->count = round->count;
	memcpy(poll->peers, round->peers, round->count * sizeof(round->peers[0]));
}

static void on_polled(void *arg)
{
	struct forecaster *fc = arg;
	take_responses(&fc->poll, &fc->round);
	fc->poll.asked_ms = clock_boot_ms();
	fc->due = true;
	fc->polled(fc->arg);
}

static void on_lag_timer(struct loop *l, void *arg)
{
	struct forecaster *fc = arg;
	(void)l;
	fc->lag = LAG_ASKED;
	fc->ask_lsn(fc->arg);
}

/* An HA cycle begins just after the leader has written its LSN, when a busy standby is furthest
 * behind it. The member key lasts for a whole cycle, so it gets a lag only after a second look. */
static bool lag_is_unconfirmed(struct forecaster *fc)
{
	if (fc->result.answer != FORECAST_NO || fc->result.obstacles != LEAD_LAG)
		return false;
	if (fc->lag == LAG_UNCHECKED) {
		fc->lag = LAG_WAITS;
		loop_timer_set(&fc->peers->g->loop, &fc->lag_timer, clock_boot_ms() + LAG_AGAIN_MS,
			on_lag_timer, fc);
	}
	return fc->lag != LAG_CHECKED;
}

static void on_settling_timer(struct loop *l, void *arg)
{
	(void)l;
	turn_want(arg, "standby has started");
}

static void settle(struct forecaster *fc, const struct ha_view *view)
{
	struct worker_base *g = fc->peers->g;
	bool was_settled = fc->settling.settled;
	ha_settle(view, g->mem, &fc->result, &fc->settling);
	if (fc->settling.look_ms != 0)
		loop_timer_set(
			&g->loop, &fc->settling_timer, fc->settling.look_ms, on_settling_timer, g);
	else
		loop_timer_stop(&g->loop, &fc->settling_timer);
	if (fc->settling.settled != was_settled)
		stale_page(g);
}

static void run(struct forecaster *fc, bool requested)
{
	struct worker_base *g = fc->peers->g;
	struct ha_view view;
	/* Before the first decision the memory is empty, and would not show how old it is. */
	if (g->mem->started_ms == 0)
		return;
	fc->due = false;
	fc->result = fc->for_key;
	fc->build_view(fc->arg, &view);
	ha_forecast(&view, g->mem, &fc->poll, &fc->work, &fc->result);
	settle(fc, &view);
	if (!fc->round.running && ha_forecast_poll_is_due(&view, &fc->poll, &fc->work, requested)) {
		fc->poll.members_hash = ha_forecast_members_hash(view.c, view.name);
		fc->round.done = on_polled;
		fc->round.arg = fc;
		peers_ask_round(fc->peers, &fc->round, (const char(*)[LIMIT_NAME])fc->work.names,
			fc->work.name_count);
	}
	if (lag_is_unconfirmed(fc) || is_same(&fc->for_key, &fc->result))
		return;
	fc->for_key = fc->result;
	if (fc->result.answer == FORECAST_NO)
		log_debug("this member would not take over from the leader: %s", fc->result.reason);
	/* An agent that shuts down decides itself when its member key is written for the last time.
	 */
	if (!view.request.shutdown)
		stale_member(g);
}

void forecaster_decided(struct forecaster *fc)
{
	/* A second look whose result has not been used yet must not be lost to frequent cycles. */
	if (fc->lag == LAG_CHECKED && !fc->due)
		fc->lag = LAG_UNCHECKED;
	fc->due = true;
}

void forecaster_got_facts(struct forecaster *fc)
{
	if (fc->lag != LAG_ASKED)
		return;
	fc->lag = LAG_CHECKED;
	fc->due = true;
}

void forecaster_follow(struct forecaster *fc)
{
	const struct store *st = fc->peers->store;
	const struct worker_base *g = fc->peers->g;
	/* Another member's key starts no HA cycle, but may show that its vote is gone. */
	if (fc->snapshot_serial != st->serial) {
		uint64_t hash = ha_forecast_members_hash(st->c, g->welcome.name);
		fc->due |= hash != fc->members_hash;
		fc->members_hash = hash;
		fc->snapshot_serial = st->serial;
	}
	if (fc->due && g->mem->cycle.awaiting == AWAIT_NONE)
		run(fc, false);
}

void forecaster_refresh(struct forecaster *fc)
{
	run(fc, true);
}

bool forecaster_update(struct forecaster *fc)
{
	struct forecast so_far = { .answer = FORECAST_UNKNOWN };
	struct ha_view view;
	run(fc, false);
	if (!fc->round.running || fc->result.answer != FORECAST_YES)
		return true;
	take_responses(&fc->so_far, &fc->round);
	fc->build_view(fc->arg, &view);
	ha_forecast(&view, fc->peers->g->mem, &fc->so_far, &fc->work, &so_far);
	bool settled = is_same(&so_far, &fc->result);
	fc->result = so_far;
	if (so_far.answer != FORECAST_YES)
		fc->result.answer = FORECAST_UNKNOWN;
	return settled;
}

bool forecaster_polls(const struct forecaster *fc)
{
	return fc->round.running;
}
