#include "worker/ha/lease/arming.h"

#include "common/core/str.h"
#include "worker/ha/lease/keeper_state.h"

/* The leader chooses up to two other members, the voters, to extend its short lease. It chooses
 * only members that have been responding to its heartbeats for this long. */
#define STEADY_MS 3000
/* A short lease fails if the supervisor does not accept it, or if no member extends it. The leader
 * then waits REST_LEASES * lease_ms before it begins a new short lease. With auto the stall has
 * raised the length by then, so one lease is enough. */
#define REST_LEASES 20
#define REWRITE_MS  200
/* The interval between rewrites of the leader key once the short lease has expired. */
#define LATE_REWRITE_MS 1000

static bool operation_runs(const struct short_lease_facts *f)
{
	const struct pg_upgrade *upgrade = pgu_peek(f->c);
	return f->set->stopped_cluster || restore_runs(restore_peek(f->c)) ||
	       (upgrade != NULL && !pgu_ended(upgrade));
}

static const char *member_obstacle(const struct short_lease_facts *f, const char **out_member)
{
	if (f->c->member_count > HEARTBEAT_PEERS + 1)
		return "the cluster has more than 16 members";
	for (unsigned i = 0; i < f->c->member_count; i++) {
		const struct member *m = &f->c->members[i];
		if (m->has_heartbeat)
			continue;
		*out_member = m->name;
		return m->is_patroni
			       ? "runs Patroni"
			       : "has no heartbeat: it runs an earlier release, or cannot open its UDP port";
	}
	return NULL;
}

static const char *cluster_obstacle(const struct short_lease_facts *f, const char **out_member)
{
	if (!f->dcs_can_revoke)
		return "it needs etcd's v3 API or the embedded etcd as the DCS";
	if (settings_short_lease_obstacle(f->set) != NULL)
		return settings_short_lease_obstacle(f->set);
	if (operation_runs(f))
		return "a restore, a major upgrade or a stop of the cluster is in progress";
	if (f->agent_upgrades)
		return "the leader's agent is being upgraded";
	const char *why = member_obstacle(f, out_member);
	if (why == NULL && (!str_eq(f->c->sync_leader, f->name) || f->c->sync_voter_count == 0))
		return "there is no synchronous standby";
	return why;
}

const char *arming_obstacle(const struct short_lease_facts *f, const char **out_member)
{
	*out_member = "";
	if (f->set->fast_failover_ms == 0 && !f->set->fast_failover_auto)
		return "it is not turned on";
	const char *why = cluster_obstacle(f, out_member);
	if (why == NULL && f->set->fast_failover_ms == 0)
		why = "it has turned itself off, because stalls outlast its longest lease";
	return why;
}

/* A cluster that has turned the short lease off watches for stalls at the slowest pace. */
static int64_t length_ms(const struct settings *set)
{
	if (set->fast_failover_auto && set->fast_failover_ms == 0)
		return tuned_leases_ms[TUNED_LEASES - 1];
	return set->fast_failover_observes ? OBSERVED_LEASE_MS : set->fast_failover_ms;
}

int64_t arming_pace_ms(const struct short_lease_facts *f, int64_t now_ms)
{
	const struct vip_key *vip = &f->c->vip;
	if (f->set->fast_failover_auto && settings_sync_mode(f->set) == SYNC_OFF)
		return 0;
	if (keeper_lock(f->keeper, now_ms) != LOCK_NONE)
		return length_ms(f->set);
	return !vip->released && str_eq(vip->member, f->name) ? settings_silence_ms(f->set) : 0;
}

/* ---- the voters ---- */

static bool is_steady(const struct short_lease_facts *f, uint64_t id, int64_t now_ms)
{
	int i = heartbeat_peer_index(f->heartbeat, id);
	if (i < 0)
		return false;
	const struct heartbeat_peer *p = &f->heartbeat->peers[i];
	return p->answered_ms != 0 && now_ms - p->steady_since_ms >= STEADY_MS &&
	       now_ms - p->answered_ms < short_lease_doubt_ms(length_ms(f->set));
}

/* Chooses the members that will extend the short lease, and returns their number. Synchronous
 * standbys are preferred. */
static unsigned choose_voters(
	const struct short_lease_facts *f, int64_t now_ms, uint64_t out[static SHORT_LEASE_VOTERS])
{
	unsigned count = 0;
	for (int synchronous = 1; synchronous >= 0; synchronous--) {
		for (unsigned i = 0; i < f->c->member_count && count < SHORT_LEASE_VOTERS; i++) {
			const struct member *m = &f->c->members[i];
			uint64_t id = heartbeat_id(m->heartbeat_key);
			if (cluster_sync_is_voter(f->c, m->name) == synchronous &&
				is_steady(f, id, now_ms))
				out[count++] = id;
		}
	}
	return count;
}

bool arming_has_voters(const struct short_lease_facts *f, int64_t now_ms)
{
	const char *member;
	uint64_t voters[SHORT_LEASE_VOTERS];
	return cluster_obstacle(f, &member) == NULL && choose_voters(f, now_ms, voters) > 0;
}

bool arming_is_granted(const struct arming *a, const struct heartbeat_report *report)
{
	bool is_granted = a->phase == ARMING_ARMED && report->epoch == a->lease.epoch;
	for (unsigned i = 0; i < SHORT_LEASE_VOTERS; i++)
		is_granted &= a->lease.voters[i] == 0 || report->granted_ms[i] != 0;
	return is_granted;
}

static unsigned voter_count(const struct short_lease *lease)
{
	unsigned count = 0;
	while (count < SHORT_LEASE_VOTERS && lease->voters[count] != 0)
		count++;
	return count;
}

/* Returns the earliest time in a->granted_ms if `oldest` is set, and otherwise the latest. */
static int64_t granted_ms(const struct arming *a, bool oldest)
{
	int64_t at_ms = a->granted_ms[0];
	for (unsigned i = 1; i < voter_count(&a->lease); i++)
		at_ms = oldest ? min64(at_ms, a->granted_ms[i]) : max64(at_ms, a->granted_ms[i]);
	return at_ms;
}

static int64_t doubt_at_ms(const struct arming *a, bool oldest)
{
	return granted_ms(a, oldest) + short_lease_doubt_ms(a->lease.lease_ms);
}

int64_t arming_fence_ms(const struct arming *a)
{
	return a->lease.epoch != 0 ? granted_ms(a, false) + short_lease_usable_ms(a->lease.lease_ms)
				   : INT64_MAX;
}

/* ---- the phases ---- */

static int64_t held_version(const struct short_lease_facts *f, int64_t now_ms)
{
	return keeper_lock(f->keeper, now_ms) == LOCK_HELD ? f->keeper->key_version : 0;
}

/* Whether the supervisor can safely stop enforcing the short lease. Once that lease expires, the
 * other members may delete the leader key, but only at version lease.epoch. So this member must
 * never again run a primary under that version of the key. */
static bool votes_are_void(
	const struct arming *a, const struct short_lease_facts *f, int64_t now_ms)
{
	const struct keeper *k = f->keeper;
	int64_t held = held_version(f, now_ms), epoch = a->lease.epoch;
	/* A write of the key raises its version, unless the DCS was restored from a backup. So a
	 * lower version counts as new too, but only after a confirmed rewrite. */
	if (held != 0)
		return held > epoch || (held != epoch && k->rewrites != a->rewrites);
	/* Without a DCS lease, this member must get the key again before it leads. That key has a
	 * new version if it has changed already, or if this worker is new (ARMING_INHERITED) and so
	 * must write the key to move it to its own lease. */
	bool has_no_lease = k->phase == KEEPER_IDLE && k->supervisor_has_none;
	bool key_changed = (!f->c->leader_present || f->c->leader_version != epoch) &&
			   (f->c->whole_to > epoch || f->c->epoch != a->dcs_epoch);
	return has_no_lease && (a->phase == ARMING_INHERITED || key_changed);
}

static void disarm(struct arming *a, struct arming_plan *plan)
{
	*a = (struct arming){ .phase = ARMING_OFF, .rest_until_ms = a->rest_until_ms };
	plan->tells_supervisor = plan->tells_heartbeat = true;
}

static void arm(struct arming *a, const struct short_lease_facts *f, int64_t now_ms,
	struct arming_plan *plan)
{
	const char *member;
	struct short_lease lease = { .epoch = held_version(f, now_ms),
		.lease_ms = f->set->fast_failover_ms };
	if (lease.epoch == 0 || lease.epoch != f->c->leader_version || now_ms < a->rest_until_ms ||
		!f->primary_serves || f->heartbeat->id == 0 ||
		arming_obstacle(f, &member) != NULL || choose_voters(f, now_ms, lease.voters) == 0)
		return;
	*a = (struct arming){ .phase = ARMING_FENCING,
		.lease = lease,
		.heartbeat_id = f->heartbeat->id,
		.dcs_epoch = f->c->epoch,
		.rewrites = f->keeper->rewrites };
	for (unsigned i = 0; i < SHORT_LEASE_VOTERS; i++)
		a->granted_ms[i] = now_ms;
	plan->tells_supervisor = true;
	plan->wake_ms = doubt_at_ms(a, true);
}

/* Whether every voter, a heartbeat process chosen to extend the short lease, is still published in
 * a member key. If one is not, the leader no longer asks it for extensions. */
static bool voters_are_members(const struct short_lease *lease, const struct cluster *c)
{
	unsigned found = 0;
	for (const struct member *m = c->members; m < c->members + c->member_count; m++) {
		for (unsigned i = 0; m->has_heartbeat && i < SHORT_LEASE_VOTERS; i++)
			found += lease->voters[i] == heartbeat_id(m->heartbeat_key);
	}
	return found >= voter_count(lease);
}

static bool is_outdated(const struct arming *a, const struct short_lease_facts *f, int64_t now_ms)
{
	const char *member;
	uint64_t voters[SHORT_LEASE_VOTERS];
	return f->heartbeat->id != a->heartbeat_id ||
	       f->set->fast_failover_ms != a->lease.lease_ms ||
	       arming_obstacle(f, &member) != NULL || !voters_are_members(&a->lease, f->c) ||
	       choose_voters(f, now_ms, voters) > voter_count(&a->lease);
}

static void rest(struct arming *a, const struct short_lease_facts *f, int64_t now_ms)
{
	a->rest_until_ms =
		now_ms + (f->set->fast_failover_auto ? 1 : REST_LEASES) * a->lease.lease_ms;
}

/* Waits for the supervisor to accept the short lease. No other member knows of this lease yet, so
 * the leader can abandon it without rewriting the leader key. */
static void step_fencing(struct arming *a, const struct short_lease_facts *f, int64_t now_ms,
	struct arming_plan *plan)
{
	if (a->refused || now_ms >= doubt_at_ms(a, true)) {
		rest(a, f, now_ms);
		disarm(a, plan);
	} else if (f->heartbeat->id != a->heartbeat_id) {
		disarm(a, plan);
	} else {
		a->phase = a->confirmed ? ARMING_ARMED : ARMING_FENCING;
		plan->tells_heartbeat = a->confirmed;
		plan->wake_ms = doubt_at_ms(a, true);
	}
}

static void step_armed(struct arming *a, const struct short_lease_facts *f, int64_t now_ms,
	struct arming_plan *plan)
{
	plan->wake_ms = doubt_at_ms(a, true);
	if (now_ms < plan->wake_ms && !is_outdated(a, f, now_ms))
		return;
	a->phase = ARMING_DISARMING;
	a->rewrite_at_ms = now_ms;
	plan->voters_are_silent = now_ms >= doubt_at_ms(a, false);
	if (plan->voters_are_silent)
		rest(a, f, now_ms);
}

static void step_disarming(struct arming *a, int64_t now_ms, struct arming_plan *plan)
{
	int64_t fence_ms = arming_fence_ms(a);
	if (now_ms >= a->rewrite_at_ms) {
		plan->rewrites_key = true;
		a->rewrite_at_ms = now_ms + (now_ms < fence_ms ? REWRITE_MS : LATE_REWRITE_MS);
	}
	plan->wake_ms = now_ms < fence_ms ? min64(fence_ms, a->rewrite_at_ms) : a->rewrite_at_ms;
}

struct arming_plan arming_step(struct arming *a, const struct short_lease_facts *f, int64_t now_ms)
{
	struct arming_plan plan = { .wake_ms = INT64_MAX };
	bool is_current =
		f->heartbeat->id == a->heartbeat_id && f->heartbeat->epoch == a->lease.epoch;
	for (unsigned i = 0; is_current && i < SHORT_LEASE_VOTERS; i++)
		a->granted_ms[i] = max64(a->granted_ms[i], f->heartbeat->granted_ms[i]);
	if (a->phase >= ARMING_ARMED && now_ms >= arming_fence_ms(a) &&
		votes_are_void(a, f, now_ms)) {
		plan.expired_lease_ms = a->lease.lease_ms;
		plan.stall_ms = now_ms - granted_ms(a, false);
	}
	if (a->phase == ARMING_OFF)
		arm(a, f, now_ms, &plan);
	else if (votes_are_void(a, f, now_ms))
		disarm(a, &plan);
	else if (a->phase == ARMING_FENCING)
		step_fencing(a, f, now_ms, &plan);
	else if (a->phase == ARMING_ARMED)
		step_armed(a, f, now_ms, &plan);
	if (a->phase == ARMING_DISARMING)
		step_disarming(a, now_ms, &plan);
	a->expired = now_ms >= arming_fence_ms(a);
	return plan;
}

void arming_take_answer(struct arming *a, bool accepted)
{
	a->confirmed = accepted;
	a->refused = !accepted;
}
