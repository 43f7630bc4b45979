/* Repairs a replica that cannot follow the leader. State is in memory.rewind and memory.repair.
 *
 * The states of memory.rewind, in their order:
 *
 *     INITIAL     nothing is known
 *     CHECK       a check for divergence is due; it is repeated until it has a result
 *     NOT_NEED    this member's WAL is an ancestor of the leader's
 *     NEED        it has diverged: pg_rewind is next, or a new base backup
 *     SUCCESS     pg_rewind has finished, and PostgreSQL has not run since
 *     FAILED      only a new base backup helps
 *     CHECKPOINT  this primary has run a checkpoint, so others may rewind from it
 *
 * The check itself is in worker/postgres/operations/rewind/divergence_check.c. A diverged member is
 * never a healthy replica (X82). The directory of an interrupted pg_rewind is never started (X42).
 * Data is deleted only if a setting or the user allows it (X107). */
#pragma once
#include "worker/ha/base/base.h"

/* divergence.c */
void divergence_remember(struct step *s);
void data_replaced(struct ha_memory *m);
void rewind_check_ended(struct step *s, enum ha_task_result result);
void rewind_ended(struct step *s, enum ha_task_result result);

/* rewind.c */
bool plan_crash_recovery(struct step *s);
bool rewind_source(const struct step *s, char out[static LIMIT_NAME]);
bool rewind_source_is_primary(const struct step *s);
bool rewind_check_comes_first(const struct step *s);
bool rewind_step(struct step *s);
bool rewound_for_leader(const struct step *s);
bool rewind_check_wanted(const struct step *s);
bool rule_orphan_job(struct step *s);
bool rule_rewind_interrupted(struct step *s);

/* upstream_hold.c */
enum upstream_hold { HOLD_NONE = 0, HOLD_UNCHECKED, HOLD_DIVERGED };
void upstream_hold_remember(struct step *s);
enum upstream_hold upstream_hold(const struct step *s); /* why the leader may not be the upstream */
void upstream_hold_step(struct step *s, enum upstream_hold hold); /* requests the check */
void upstream_hold_checked(struct step *s, bool diverged); /* the divergence check has a result */

/* broken_replica.c */
void repair_remember(struct step *s);
bool repair_start_is_futile(const struct step *s);
bool rule_repair(struct step *s);
bool repair_before_start(struct step *s);
