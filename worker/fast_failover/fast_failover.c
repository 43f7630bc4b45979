/* See fast_failover.h. Worker process. */
#include "worker/fast_failover/fast_failover.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/ipc/heartbeat_contract.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/b64.h"
#include "worker/ha/lease/keeper_state.h"
#include "worker/store/keeper.h"

#define DELETE_TIMEOUT_MS 1000

static bool is_set(const struct fast_failover *ff)
{
	return ff->g->set.fast_failover_ms != 0 || ff->g->set.fast_failover_observes;
}

static bool supervisor_knows_it(const struct fast_failover *ff)
{
	return (ff->g->welcome.poolers & WELCOME_HEARTBEAT_KNOWN) != 0;
}

static struct short_lease_facts facts_of(const struct fast_failover *ff)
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

static json_t *voter_names(const struct fast_failover *ff)
{
	const struct cluster *c = ff->store->c;
	json_t *names = json_array();
	for (const struct member *m = c->members; m < c->members + c->member_count; m++) {
		for (unsigned i = 0; m->has_heartbeat && i < SHORT_LEASE_VOTERS; i++) {
			if (ff->arming.lease.voters[i] == heartbeat_id(m->heartbeat_key))
				json_array_append_new(names, json_string(m->name));
		}
	}
	return names;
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

/* ---- each turn ---- */

/* The loop calls fast_failover_follow after each of its turns. */
static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
}

void fast_failover_follow(struct fast_failover *ff, bool primary_serves, bool agent_upgrades)
{
	if (!supervisor_knows_it(ff) || ff->store->dcs == NULL ||
		(!is_set(ff) && ff->link.stopped && ff->arming.phase == ARMING_OFF)) {
		ff->revocation = (struct revocation){ .version = 0 };
		return;
	}
	ff->primary_serves = primary_serves;
	ff->agent_upgrades = agent_upgrades;
	/* After a long turn, reports that are waiting must not count as silence. */
	int64_t now_ms = clock_boot_ms();
	heartbeat_link_read(ff);
	struct short_lease_facts f = facts_of(ff);
	/* A voter grants only growing epochs, so it must forget those of a DCS that was restored.
	 */
	if (ff->store->watch_current && ff->link.report.past_epoch > f.c->revision)
		heartbeat_link_replace(ff, "the DCS has returned to an earlier revision");
	int64_t wake_ms = min64(follow_arming(ff, &f, now_ms), follow_revocation(ff, &f, now_ms));
	if (is_set(ff) || ff->arming.phase == ARMING_OFF)
		wake_ms = min64(wake_ms, heartbeat_link_follow(ff, is_set(ff), now_ms));
	wake_ms = min64(wake_ms, heartbeat_roster_follow(ff, arming_pace_ms(&f, now_ms), now_ms));
	if (wake_ms != INT64_MAX)
		loop_timer_set(&ff->g->loop, &ff->timer, wake_ms, on_timer, ff);
}

/* ---- for people and other members ---- */

static bool leads(const struct fast_failover *ff)
{
	return keeper_lock(&ff->store->keeper, clock_boot_ms()) == LOCK_HELD;
}

bool fast_failover_is_suspended(const struct fast_failover *ff, char *out_why, size_t size)
{
	const char *member = "";
	if (ff->g->set.fast_failover_ms == 0 || ff->arming.phase == ARMING_ARMED || !leads(ff))
		return false;
	struct short_lease_facts f = facts_of(ff);
	const char *why = supervisor_knows_it(ff)
				  ? arming_obstacle(&f, &member)
				  : "the leader's supervisor is of an earlier release";
	if (why == NULL && clock_boot_ms() < ff->arming.rest_until_ms)
		why = "the short lease was recently not renewed in time";
	else if (why == NULL && !ff->primary_serves)
		why = "the leader's PostgreSQL is not running as a primary";
	else if (why == NULL)
		why = "no other member answers steadily on the UDP port that has the number of its "
		      "REST API's port";
	snprintf(out_why, size, "%s%s%s", member, member[0] != '\0' ? " " : "", why);
	return true;
}

void fast_failover_describe_in_key(const struct fast_failover *ff, json_t *member)
{
	if (ff->link.report.id == 0)
		return;
	AUTO_FREE char *key = b64_encode(ff->link.report.key, sizeof(ff->link.report.key));
	json_object_set_new(member, "heartbeat", json_string(key));
}

/* A voter that has never granted the lease would not vote. */
static bool is_active(const struct fast_failover *ff)
{
	const struct heartbeat_report *r = &ff->link.report;
	bool active = ff->arming.phase == ARMING_ARMED && r->epoch == ff->arming.lease.epoch;
	for (unsigned i = 0; i < SHORT_LEASE_VOTERS; i++)
		active &= ff->arming.lease.voters[i] == 0 || r->granted_ms[i] != 0;
	return active;
}

json_t *fast_failover_describe(const struct fast_failover *ff)
{
	const struct heartbeat_report *r = &ff->link.report;
	if (!is_set(ff))
		return json_null();
	json_t *expiries = json_array();
	for (unsigned i = 0; i < OBSERVED_LEASES; i++)
		json_array_append_new(expiries,
			json_pack("{s:I,s:I}", "lease_ms", (json_int_t)observed_leases_ms[i],
				"count", (json_int_t)r->expiries[i]));
	return json_pack("{s:o?,s:b,s:o,s:I,s:o}", "lease_ms",
		ff->g->set.fast_failover_ms != 0 ? json_integer(ff->g->set.fast_failover_ms) : NULL,
		"active", is_active(ff), "voters", voter_names(ff), "observed_ms",
		(json_int_t)r->observed_ms, "expiries", expiries);
}
