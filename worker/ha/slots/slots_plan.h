/* Which replication slots should exist on this node, what the leader publishes of
 * them, and who needs hot_standby_feedback for them. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/model/cluster.h"
#include "common/model/pgstate.h"
#include "common/model/settings.h"

struct slots_in {
	const char *me;
	const char
		*leader; /* as decided on: C's, or the injected one of failsafe mode; "" = none */
	bool leads;	 /* role here is primary or standby_leader (also promoted) */
	const struct cluster *c;
	const struct settings *set;
	int32_t server_version; /* 150020 */
	/* Positions heard outside of the store (failsafe mode): the higher one counts. */
	const struct slot_lsn *said;
	unsigned said_count;
};

struct slot_wanted {
	char name[LIMIT_SLOT_NAME];
	bool logical, permanent;
	bool retained;		       /* of a member that is away and may come back */
	bool expected_active;	       /* somebody is to stream from it here */
	uint64_t lsn;		       /* advance to; 0 = leave */
	const char *database, *plugin; /* logical; borrowed from the settings; "" = none */
};

struct slots_plan {
	struct slot_wanted slot[LIMIT_SLOTS];
	unsigned count;
	bool overflow;		       /* more than LIMIT_SLOTS wanted: none may be dropped */
	char collision[2][LIMIT_NAME]; /* two members with one slot name, the first pair found; "" =
					  none */
};

void slots_plan_make(const struct slots_in *in, struct slots_plan *out);
const struct slot_wanted *slots_plan_find(const struct slots_plan *plan, const char *name);

/* An idle slot with an xmin would hold vacuum back for ever: it is made anew. But not that of a
 * member that is away, which needs the WAL behind it, nor before it is clear who leads: somebody
 * may still be about to connect. */
bool slots_stale_xmin(const struct slots_in *in, const struct slot_wanted *want,
	const struct pg_slot *slot, bool in_recovery);

/* An entry of ignore_slots matches, or the slot is one of Citus. */
bool slots_ignored(const struct settings *set, const struct pg_slot *slot);
/* Slot through which a node's changes reach the primary: its own, or that of the topmost node of
 * its replicatefrom chain. False: it has none (nostream, or below a circle that has no leader). */
bool slots_name_on_primary(
	const struct slots_in *in, const char *node, char out[static LIMIT_SLOT_NAME]);
/* 7.6. */
bool slots_force_feedback(const struct slots_in *in);
