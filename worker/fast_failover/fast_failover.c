/* See fast_failover.h. Worker process. */
#include "worker/fast_failover/fast_failover.h"

#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/ipc/heartbeat_contract.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/tuning_key.h"
#include "common/ext/json.h"
#include "worker/ha/lease/keeper_state.h"
#include "worker/store/keeper.h"

#define DELETE_TIMEOUT_MS 1000

bool fast_failover_is_set(const struct fast_failover *ff)
{
	const struct settings *set = &ff->g->set;
	return set->fast_failover_ms != 0 || set->fast_failover_observes || set->fast_failover_auto;
}

bool fast_failover_is_known(const struct fast_failover *ff)
{
	return (ff->g->welcome.poolers & WELCOME_HEARTBEAT_KNOWN) != 0;
}

struct short_lease_facts fast_failover_facts(const struct fast_failover *ff)
{
	return (struct short_lease_facts){ .name = ff->g->welcome.name,
		.set = &ff->g->set,
		.c = ff->store->c,
		.keeper = &ff->store->keeper,
		.heartbeat = &ff->link.report,
		.dcs_can_revoke = dcs_writes_two(ff->store->dcs),
		.agent_upgrades = ff->agent_upgrades,
		.primary_serves = ff->primary_serves };
}

/* ---- as the leader ---- */

static void on_supervisor_answer(struct host *h, const struct host_reply *r, void *arg)
{
	struct fast_failover *ff = arg;
	(void)h;
	ff->order_id = 0;
	if (r->code != ANSWER_OK)
		log_warning("the supervisor has not accepted the short lease: %s", r->text);
	arming_take_answer(&ff->arming, r->code == ANSWER_OK);
}

static void tell_supervisor(struct fast_failover *ff)
{
	const struct short_lease *lease = &ff->arming.lease;
	keeper_event(ff->store,
		&(struct keeper_event){ .kind = KEEPER_ARMED, .armed = lease->epoch != 0 });
	host_forget(ff->host, ff->order_id);
	ff->order_id = host_short_lease(ff->host, lease->epoch, lease->lease_ms,
		lease->epoch != 0 ? on_supervisor_answer : NULL, ff);
}

static void log_change(
	struct fast_failover *ff, enum arming_phase before, const struct arming_plan *plan)
{
	const struct arming *a = &ff->arming;
	if (plan->voters_are_silent)
		event(ff->g, EVENT_SHORT_LEASE_UNGRANTED,
			.limit_ms = short_lease_doubt_ms(a->lease.lease_ms),
			.duration_ms = a->rest_until_ms - clock_boot_ms());
	if (a->phase == ARMING_ARMED && before != ARMING_ARMED)
		log_info("short lease begins lease_ms=%lld epoch=%lld",
			(long long)a->lease.lease_ms, (long long)a->lease.epoch);
	if (a->phase == ARMING_OFF && before >= ARMING_ARMED)
		log_info("short lease ends");
}

static int64_t follow_arming(
	struct fast_failover *ff, const struct short_lease_facts *f, int64_t now_ms)
{
	enum arming_phase before = ff->arming.phase;
	struct arming_plan plan = arming_step(&ff->arming, f, now_ms);
	if (plan.tells_supervisor)
		tell_supervisor(ff);
	if (plan.tells_heartbeat)
		heartbeat_link_send(
			ff, MSG_HEARTBEAT_LEASE, &ff->arming.lease, sizeof(ff->arming.lease));
	if (plan.rewrites_key)
		keeper_event(ff->store, &(struct keeper_event){ .kind = KEEPER_REWRITE });
	if (plan.expired_lease_ms != 0)
		tuner_take_expiry(&ff->tuner, plan.expired_lease_ms, plan.stall_ms);
	log_change(ff, before, &plan);
	return plan.wake_ms;
}

/* ---- as another member ---- */

static void tell_revoked(struct fast_failover *ff, int64_t epoch)
{
	if (ff->revoked_epoch != epoch)
		ff->on_revoked(epoch, ff->arg);
	ff->revoked_epoch = epoch;
}

/* The watch may show the next leader before the response comes. */
struct deletion {
	struct fast_failover *ff;
	struct revocation of;
};

static void on_deleted(const struct dcs_event *e, void *arg)
{
	AUTO_FREE struct deletion *d = arg;
	if (e->outcome == DCS_DENIED || e->outcome == DCS_OK)
		store_complain(d->ff->store, e);
	if (e->outcome != DCS_OK) {
		log_debug("the leader key of %s was not deleted: %s", d->of.leader, e->text);
		return;
	}
	event(d->ff->g, EVENT_LEADER_KEY_REVOKED, .previous = d->of.leader);
	tell_revoked(d->ff, d->of.version);
}

static int64_t follow_revocation(
	struct fast_failover *ff, const struct short_lease_facts *f, int64_t now_ms)
{
	int64_t wake_ms;
	const struct revocation *r = &ff->revocation;
	bool was_sent = r->delete_at_ms != 0 && r->freed_ms == 0;
	bool is_due = revocation_step(&ff->revocation, f, now_ms, &wake_ms);
	/* The response to the deletion may be lost, as in an election of etcd. */
	if (was_sent && r->freed_ms != 0)
		tell_revoked(ff, r->version);
	if (!is_due)
		return wake_ms;
	if (!was_sent) {
		log_info("all voters have voted that the short lease of %s has expired epoch=%lld",
			r->leader, (long long)r->version);
		ff->on_expired(r->leader, ff->arg);
	}
	struct dcs_op op = { .kind = DCS_REVOKE,
		.value = ff->revocation.leader,
		.when = dcs_at(ff->revocation.version),
		.other_endpoint = was_sent,
		.deadline_ms = now_ms + DELETE_TIMEOUT_MS };
	struct deletion *d = malloc(sizeof(*d));
	if (d != NULL) {
		*d = (struct deletion){ ff, ff->revocation };
		dcs_submit(ff->store->dcs, &op, on_deleted, d);
	}
	return wake_ms;
}

/* ---- auto ---- */

/* Another member may have written the key first. The tuner then sees a new version, and tries
 * again. */
static void on_tuning_written(const struct dcs_event *e, void *arg)
{
	if (e->outcome == DCS_DENIED || e->outcome == DCS_OK)
		store_complain(arg, e);
}

static int64_t follow_tuner(
	struct fast_failover *ff, const struct short_lease_facts *f, int64_t now_ms)
{
	struct tuner_plan plan;
	if (!ff->store->fresh)
		return INT64_MAX;
	tuner_step(&ff->tuner, f, &ff->arming, now_ms, clock_wall_us() / 1000000, &plan);
	if (!plan.writes)
		return plan.wake_ms;
	json_auto_t *value = lease_tuning_encode(&plan.key);
	AUTO_FREE char *text = value != NULL ? json_compact(value) : NULL;
	struct dcs_op op = { .kind = DCS_SET_TUNING,
		.value = text,
		.when = plan.key.version != 0 ? dcs_at(plan.key.version) : DCS_ABSENT };
	if (text != NULL)
		dcs_submit(ff->store->dcs, &op, on_tuning_written, ff->store);
	return plan.wake_ms;
}

/* ---- each turn ---- */

/* The loop calls fast_failover_follow after each of its turns. */
static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
}

void fast_failover_follow(struct fast_failover *ff, bool primary_serves, bool agent_upgrades)
{
	if (!fast_failover_is_known(ff) || ff->store->dcs == NULL ||
		(!fast_failover_is_set(ff) && ff->link.stopped && ff->arming.phase == ARMING_OFF)) {
		ff->revocation = (struct revocation){ .version = 0 };
		return;
	}
	ff->primary_serves = primary_serves;
	ff->agent_upgrades = agent_upgrades;
	/* After a long turn, reports that are waiting must not count as silence. */
	int64_t now_ms = clock_boot_ms();
	heartbeat_link_read(ff);
	struct short_lease_facts f = fast_failover_facts(ff);
	/* A voter grants only growing epochs, so it must forget those of a DCS that was restored.
	 */
	if (ff->store->watch_current && ff->link.report.past_epoch > f.c->revision)
		heartbeat_link_replace(ff, "the DCS has returned to an earlier revision");
	int64_t wake_ms = min64(follow_arming(ff, &f, now_ms), follow_revocation(ff, &f, now_ms));
	wake_ms = min64(wake_ms, follow_tuner(ff, &f, now_ms));
	if (fast_failover_is_set(ff) || ff->arming.phase == ARMING_OFF)
		wake_ms =
			min64(wake_ms, heartbeat_link_follow(ff, fast_failover_is_set(ff), now_ms));
	wake_ms = min64(wake_ms, heartbeat_roster_follow(ff, arming_pace_ms(&f, now_ms), now_ms));
	if (wake_ms != INT64_MAX)
		loop_timer_set(&ff->g->loop, &ff->timer, wake_ms, on_timer, ff);
}
