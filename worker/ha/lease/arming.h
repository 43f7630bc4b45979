/* Decides when the leader begins (arms) and ends (disarms) the short lease of fast_failover. Up to
 * two other members, the voters, either extend that lease or vote that it has ended. An extension
 * is called a grant. tests/model/README.md describes the protocol. This code does no I/O and reads
 * no clock.
 *
 * A short lease belongs to one version of the leader key, called its epoch. The other members can
 * delete only that version, so the leader disarms by writing the key again. The phases are:
 *
 *     INHERITED  the previous worker may have left a short lease. This worker ends it by moving
 *                the leader key to its own DCS lease
 *     OFF        only the DCS lease is enforced
 *     FENCING    the supervisor has yet to accept the short lease. No voter knows the epoch
 *     ARMED      pgregent-heartbeat asks the voters for grants
 *     DISARMING  grants are still requested, while the leader key is written again */
#pragma once
#include "common/model/short_lease.h"
#include "worker/ha/lease/keeper_rules.h"

struct short_lease_facts {
	const char *name;
	const struct settings *set;
	const struct cluster *c;
	const struct keeper *keeper;
	const struct heartbeat_report *heartbeat;
	bool dcs_can_revoke;
	bool agent_upgrades;
	bool primary_serves; /* PostgreSQL runs as a primary, and no task is under way */
};

enum arming_phase { ARMING_INHERITED, ARMING_OFF, ARMING_FENCING, ARMING_ARMED, ARMING_DISARMING };

/* The leader's state of the short lease. A new worker begins with zeros. */
struct arming {
	enum arming_phase phase;
	struct short_lease lease;
	/* Copied from heartbeat_report.id, cluster.epoch and keeper.rewrites when the short lease
	 * begins. */
	uint64_t heartbeat_id;
	unsigned dcs_epoch, rewrites;
	/* When each member in lease.voters last extended the short lease. The initial value is the
	 * start of the lease. */
	int64_t granted_ms[SHORT_LEASE_VOTERS];
	bool confirmed, refused; /* the supervisor's response to the short lease */
	bool expired;		 /* the last arming_step() ran at or after arming_fence_ms() */
	int64_t rewrite_at_ms;
	int64_t rest_until_ms; /* no new short lease begins before this time */
};

/* What the caller of arming_step() must do, in this order. If tells_supervisor is set, the caller
 * must also pass KEEPER_ARMED to the lease manager. */
struct arming_plan {
	bool tells_supervisor, tells_heartbeat; /* send arming.lease to that process */
	bool rewrites_key;			/* pass KEEPER_REWRITE to the lease manager */
	bool voters_are_silent; /* the leader gives up the short lease, as no member extends it */
	/* A short lease of this length has ended after its expiry, stall_ms after the last grant.
	 */
	int64_t expired_lease_ms, stall_ms;
	int64_t wake_ms; /* when to call again; INT64_MAX = no timer */
};

/* Call this whenever anything in *f has changed, and at the wake_ms of the last returned plan. */
struct arming_plan arming_step(struct arming *a, const struct short_lease_facts *f, int64_t now_ms);
/* Records whether the supervisor has accepted the short lease. */
void arming_take_answer(struct arming *a, bool accepted);
/* Returns the time at which the supervisor will kill PostgreSQL if the short lease is not extended.
 * Returns INT64_MAX if there is no short lease. */
int64_t arming_fence_ms(const struct arming *a);

/* Whether each voter has granted the short lease. One that never has would not vote. */
bool arming_is_granted(const struct arming *a, const struct heartbeat_report *report);
/* Whether a short lease could begin now, if the settings had a length for it. */
bool arming_has_voters(const struct short_lease_facts *f, int64_t now_ms);

/* Returns why no short lease is allowed, or NULL. *out_member is the member at fault, or "". */
const char *arming_obstacle(const struct short_lease_facts *f, const char **out_member);
/* Returns the length of the short lease, or 0 if this member neither leads nor holds the virtual
 * IP. pgregent-heartbeat derives the interval between its requests from this value. */
int64_t arming_pace_ms(const struct short_lease_facts *f, int64_t now_ms);
