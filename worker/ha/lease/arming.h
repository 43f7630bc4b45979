/* When the leader puts itself under the short lease of fast_failover, and how it leaves that lease.
 * tests/model/README.md describes the protocol. This code does no I/O and reads no clock.
 *
 * A short lease belongs to one version of the leader key, its epoch, and the other members can
 * delete only that version. So the leader disarms by writing the key again.
 *
 *     INHERITED  the previous worker may have armed. Adopting the key disarms
 *     OFF        only the DCS lease is enforced
 *     FENCING    the supervisor was told. No voter knows the epoch before it has confirmed
 *     ARMED      pgregent-heartbeat asks the voters for grants
 *     DISARMING  the same, while the leader key is written again */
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

/* Plain data. A new worker begins with zeros. */
struct arming {
	enum arming_phase phase;
	struct short_lease lease;
	uint64_t heartbeat_id;	      /* of the process that the voters know */
	unsigned dcs_epoch, rewrites; /* of the snapshot and the keeper, when it was armed */
	int64_t since_ms;
	int64_t granted_ms[SHORT_LEASE_VOTERS]; /* at first since_ms */
	bool confirmed, refused;		/* by the supervisor */
	bool expired;				/* the supervisor fences, as of the last step */
	int64_t rewrite_at_ms;
	int64_t rest_until_ms; /* it is not armed again before */
};

/* To be carried out in this order. */
struct arming_plan {
	bool tells_supervisor, tells_heartbeat; /* of arming.lease; the first also KEEPER_ARMED */
	bool rewrites_key;			/* KEEPER_REWRITE */
	bool voters_are_silent;			/* that is why it begins to disarm */
	int64_t wake_ms;			/* INT64_MAX = only after an event */
};

/* Call after each change of the facts, and at plan.wake_ms. */
struct arming_plan arming_step(struct arming *a, const struct short_lease_facts *f, int64_t now_ms);
void arming_take_answer(struct arming *a, bool accepted); /* of the supervisor, to the last order */
/* When the supervisor kills PostgreSQL unless another grant comes; INT64_MAX = not armed. */
int64_t arming_fence_ms(const struct arming *a);

/* Why the leader must not be armed; NULL = it may be. *out_member: about whom, or "". */
const char *arming_obstacle(const struct short_lease_facts *f, const char **out_member);
/* As in struct heartbeat_roster. */
int64_t arming_pace_ms(const struct short_lease_facts *f, int64_t now_ms);
