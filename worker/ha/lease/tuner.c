/* Finds the stalls in the reports of pgregent-heartbeat, and plans the writes of /fast_failover. */
#include "worker/ha/lease/tuner.h"

#include <string.h>

#include "common/core/minmax.h"
#include "common/core/str.h"

#define WRITE_AGAIN_MS 1000
/* A change of leader loses at most this much of the observed time. */
#define OBSERVED_WRITE_MS (10 * 60 * 1000)
/* A stall that recurs often is written again after this time, and not each time. */
#define STALL_REFRESH_S 3600

/* ---- stalls ---- */

static void note_stall(struct tuner *t, struct lease_stall stall, int64_t lease_ms)
{
	unsigned level = lease_stall_level(&stall, lease_ms);
	if (stall.ms > STALL_MAX_MS || level == 0 || (t->stall.ms != 0 && level < t->stall_level))
		return;
	if (t->stall.fenced && level == t->stall_level)
		return;
	t->stall = stall;
	t->stall_level = level;
}

void tuner_take_expiry(struct tuner *t, int64_t lease_ms, int64_t stall_ms)
{
	note_stall(t, (struct lease_stall){ .ms = stall_ms, .fenced = true }, lease_ms);
}

static int64_t newest_answer_ms(const struct heartbeat_report *r)
{
	int64_t at_ms = 0;
	for (unsigned i = 0; i < HEARTBEAT_PEERS; i++)
		at_ms = max64(at_ms, r->peers[i].answered_ms);
	return at_ms;
}

/* The gap between two reports also grows when only the worker was slow. So the counters of the
 * heartbeat process decide whether there was a stall, and limit its length. Returns 0 for none. */
static int64_t stall_since_last_report_ms(
	const struct tuner *t, const struct heartbeat_report *r, int64_t pace_ms)
{
	int64_t gap_ms = newest_answer_ms(r) - t->answered_ms - short_lease_interval_ms(pace_ms);
	unsigned survivor = 0;
	while (survivor < OBSERVED_LEASES && r->expiries[survivor] > t->expiries[survivor])
		survivor++;
	if (survivor == 0)
		return 0;
	if (survivor < OBSERVED_LEASES)
		gap_ms = min64(gap_ms, short_lease_survives_ms(observed_leases_ms[survivor]));
	return max64(gap_ms, short_lease_survives_ms(observed_leases_ms[survivor - 1]));
}

static void read_report(struct tuner *t, const struct short_lease_facts *f, int64_t now_ms)
{
	const struct heartbeat_report *r = f->heartbeat;
	if (r->id != 0 && r->id == t->heartbeat_id) {
		int64_t stall_ms = stall_since_last_report_ms(t, r, arming_pace_ms(f, now_ms));
		note_stall(t, (struct lease_stall){ .ms = stall_ms }, f->set->fast_failover_ms);
	}
	t->heartbeat_id = r->id;
	t->answered_ms = newest_answer_ms(r);
	memcpy(t->expiries, r->expiries, sizeof(t->expiries));
}

static bool key_shows_stall(const struct tuner *t, const struct lease_tuning *key)
{
	const struct lease_stall *known = &key->stalls[t->stall_level];
	return lease_tuning_remembers(key, t->stall_level) &&
	       key->observed_s - known->observed_s < STALL_REFRESH_S &&
	       (known->fenced || !t->stall.fenced);
}

/* ---- the leader ---- */

/* A leader that has turned the short lease off goes on watching, so that it can turn it on again.
 */
static bool watches(const struct short_lease_facts *f, const struct arming *a, int64_t now_ms)
{
	return f->set->fast_failover_ms != 0 ? arming_is_granted(a, f->heartbeat)
					     : arming_has_voters(f, now_ms);
}

static void count_time(
	struct tuner *t, const struct short_lease_facts *f, const struct arming *a, int64_t now_ms)
{
	bool is_watching = watches(f, a, now_ms);
	if (is_watching && t->stepped_ms != 0)
		t->observed_ms += min64(now_ms - t->stepped_ms, STALL_MAX_MS);
	t->stepped_ms = is_watching ? now_ms : 0;
	if (is_watching || t->lacking_since_ms == 0)
		t->lacking_since_ms = is_watching ? 0 : now_ms;
}

/* A cluster at the lowest level has nothing to wait for, and writes nothing. */
static void plan_as_leader(struct tuner *t, int64_t now_ms, struct tuner_plan *out)
{
	struct lease_tuning *key = &out->key;
	int64_t grace_until_ms = t->lacking_since_ms + PATIENCE_GRACE_MS;
	bool patient = t->lacking_since_ms == 0 || (key->patient && now_ms < grace_until_ms);
	if (patient && t->lacking_since_ms != 0)
		out->wake_ms = grace_until_ms;
	if (lease_tuning_level(key) == 0)
		t->observed_ms = 0;
	out->writes = patient != key->patient || t->observed_ms >= OBSERVED_WRITE_MS;
	key->patient = patient;
	key->observed_s += t->observed_ms / 1000;
}

/* ---- each turn ---- */

/* A write that fails is repeated only for a stall and for the patience. The time that it would have
 * added is lost, which keeps the longer lease for a little longer. */
void tuner_step(struct tuner *t, const struct short_lease_facts *f, const struct arming *a,
	int64_t now_ms, int64_t wall_s, struct tuner_plan *out)
{
	out->writes = false;
	out->wake_ms = INT64_MAX;
	if (!f->set->fast_failover_auto || !f->dcs_can_revoke) {
		*t = (struct tuner){ .heartbeat_id = 0 };
		return;
	}
	out->key = f->c->tuning;
	read_report(t, f, now_ms);
	if (t->stall.ms != 0 && key_shows_stall(t, &out->key))
		t->stall = (struct lease_stall){ .ms = 0 };
	if (keeper_lock(f->keeper, now_ms) == LOCK_HELD) {
		count_time(t, f, a, now_ms);
		plan_as_leader(t, now_ms, out);
	} else {
		t->stepped_ms = t->lacking_since_ms = 0;
	}
	if (t->stall.ms != 0) {
		struct lease_stall *stall = &out->key.stalls[t->stall_level];
		t->stall.wall_s = t->stall.wall_s != 0 ? t->stall.wall_s : wall_s;
		*stall = t->stall;
		stall->observed_s = out->key.observed_s;
		str_copy_or_empty(stall->member, sizeof(stall->member), f->name);
		out->writes = true;
	}
	if (!out->writes)
		return;
	out->writes = t->written_ms == 0 || now_ms >= t->written_ms + WRITE_AGAIN_MS ||
		      t->written_over != out->key.version;
	if (out->writes) {
		t->written_ms = now_ms;
		t->written_over = out->key.version;
		t->observed_ms = 0;
	}
	out->wake_ms = min64(out->wake_ms, t->written_ms + WRITE_AGAIN_MS);
}
