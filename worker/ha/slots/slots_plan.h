/* Computes from the DCS and the settings which replication slots should exist. It keeps no state.
 * The code in worker/server/slots makes PostgreSQL match.
 *
 * A node has a physical slot for each member that streams from it, and the permanent slots of the
 * configuration. When a member leaves, its slot is kept for member_slots_ttl. The leader publishes
 * the slots' LSNs in /status, and each standby advances its own copies to those LSNs.
 *
 * A standby's copy of a logical slot passes through these states:
 *
 * 1. Missing. The standby copies the slot from the primary, which needs a restart (A18).
 * 2. Ready, if the standby has the WAL that the copy needs (slot_ready.h). A switchover waits for
 *    this state.
 * 3. Safe: the primary can no longer remove catalog rows that the copy needs. A promotion before
 *    then only logs a warning.
 *
 * A logical slot that would begin after its consumer's position is never created, because the
 * consumer would skip changes without an error (slot_continuity.h). slot_budget.h limits the WAL
 * that slots retain. slot_drop.h lists the evidence that a drop needs. standby_slots.h keeps
 * consumers from getting ahead of the standbys. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/model/cluster.h"
#include "common/model/pgstate.h"
#include "common/model/settings.h"

struct slots_in {
	const char *me;
	const char *leader; /* the leader's name, from the DCS or POST /failsafe; "" = none */
	bool leads;	    /* this node is a primary, a standby leader, or just promoted */
	const struct cluster *c;
	const struct settings *set;
	int32_t server_version; /* server_version_num, for example 150020 */
	/* The slot LSNs received in POST /failsafe or its responses. If /status also has an LSN for
	 * a slot, the higher LSN is used. Sorted by name. */
	const struct slot_lsn *said;
	unsigned said_count;
};

struct slot_wanted {
	char name[LIMIT_SLOT_NAME];
	bool logical, permanent;
	bool retained;		       /* belongs to an absent member that may return */
	bool expected_active;	       /* a client should be streaming from it on this node */
	bool bypassed;		       /* that client gets its WAL from the archive instead */
	uint64_t lsn;		       /* the LSN to advance it to; 0 = do not advance */
	const char *database, *plugin; /* point into the settings; "" for a physical slot */
};

/* The slots of present and absent members come first. The permanent ones follow, sorted by name. */
struct slots_plan {
	struct slot_wanted *slot; /* the caller provides slots_plan_size() of them */
	unsigned count, member_count;
	char collision[2][LIMIT_NAME]; /* the first two members that share a slot name, or "" */
};

unsigned slots_plan_size(const struct slots_in *in);
void slots_plan_make(const struct slots_in *in, struct slots_plan *out);
const struct slot_wanted *slots_plan_find(const struct slots_plan *plan, const char *name);

/* Whether to recreate a physical slot to clear its xmin. When a standby moves to another upstream
 * or to the archive, its old slot keeps the xmin from hot_standby_feedback, which would hold back
 * vacuum for ever. */
bool slots_stale_xmin(const struct slots_in *in, const struct slot_wanted *want,
	const struct pg_slot *slot, bool in_recovery);

/* Whether this is the name of a present or an absent member's slot. */
bool slot_is_members(const struct cluster *c, const char *slot);
/* Whether the slot matches an entry of ignore_slots, may do so, or belongs to Citus. */
bool slots_ignored(const struct settings *set, const struct pg_slot *slot);
/* Finds the slot on the primary through which `node` gets its WAL. If node c cascades from b, that
 * is b's slot. Returns false if there is none (nostream, or a cycle of replicatefrom tags). */
bool slots_name_on_primary(
	const struct slots_in *in, const char *node, char out[static LIMIT_SLOT_NAME]);
/* Whether hot_standby_feedback must be on, for logical slots here or on a cascading standby. */
bool slots_force_feedback(const struct slots_in *in);
/* A logical slot that no setting names, and that PostgreSQL does not copy to the standbys. */
bool slot_is_unnamed_logical(const struct settings *set, const struct pg_slot *slot);
/* Whether another member, or another cluster, has the primary. Nothing advances the unnamed logical
 * slots of this standby then, and they would retain WAL for ever. Until then this member may lead
 * again. */
bool slot_is_left_behind(const struct slots_in *in, const struct pg_sql *sql);
