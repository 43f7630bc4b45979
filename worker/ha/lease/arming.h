/* Decides when the leader begins (arms) and ends (disarms) the short lease of fast_failover.
 * tests/model/README.md describes the protocol. This code does no I/O and reads no clock.
 *
 * A short lease belongs to one version of the leader key, its epoch, and the other members can
 * delete only that version. So the leader disarms by writing the key again.
 *
 *     INHERITED  the previous worker may have armed. Adopting the key disarms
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
	uint64_t heartbeat_id;	      /* ID of this member's pgregent-heartbeat when arming began */
	unsigned dcs_epoch, rewrites; /* cluster.epoch and keeper.rewrites when arming began */
	int64_t since_ms;
	int64_t granted_ms[SHORT_LEASE_VOTERS]; /* each voter's last grant; at first since_ms */
	bool confirmed, refused;		/* the supervisor's response to the short lease */
	bool expired;				/* arming_fence_ms() had passed at the last step */
	int64_t rewrite_at_ms;
	int64_t rest_until_ms; /* no new short lease begins before this time */
};

/* What the caller must do, in this order. tells_supervisor also asks for a KEEPER_ARMED event. */
struct arming_plan {
	bool tells_supervisor, tells_heartbeat; /* send arming.lease to that process */
	bool rewrites_key;			/* pass KEEPER_REWRITE to the lease manager */
	bool voters_are_silent;			/* disarming begins because no voter grants */
	int64_t wake_ms;			/* INT64_MAX = only after an event */
};

/* Call after each change of the facts, and at plan.wake_ms. */
struct arming_plan arming_step(struct arming *a, const struct short_lease_facts *f, int64_t now_ms);
void arming_take_answer(struct arming *a, bool accepted); /* the supervisor accepted or refused */
/* When the supervisor kills PostgreSQL unless another grant comes; INT64_MAX = not armed. */
int64_t arming_fence_ms(const struct arming *a);

/* Returns why no short lease is allowed, or NULL. *out_member is the member at fault, or "". */
const char *arming_obstacle(const struct short_lease_facts *f, const char **out_member);
/* The lease length that sets the interval of heartbeat requests; 0 = this member does not lead. */
int64_t arming_pace_ms(const struct short_lease_facts *f, int64_t now_ms);
