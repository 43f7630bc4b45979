/* Restore and major upgrade. The state of each is the phase in its DCS key, /restore or
 * /pg_upgrade. Both pass through the same stages:
 *
 * 1. The members prepare the new data beside the old, while the primary serves.
 * 2. The leader stops the primary, and completes the new data.
 * 3. One compare-and-swap of the phase switches to the new data. Until the leader writes it,
 *    an abort restarts the old primary. Afterwards every member moves to the new data.
 * 4. The old data stays on disk until the user finishes the operation, or reverts it.
 *
 * No member directs another. Each derives its next step from the phase and its own files, so every
 * step must be repeatable. These rules come before all rules that start PostgreSQL.
 *
 * This file has the helpers of both operations. Those that plan an action return true if no
 * further rule may run in this HA cycle. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"
#include "worker/ha/base/base.h"

/* A waiting member polls every OP_LOOK_MS, because another member's progress triggers no HA cycle.
 * During the first OP_LOOK_SOON_FOR_MS of a phase it polls every OP_LOOK_SOON_MS, to shorten the
 * time for which the primary is down. */
#define OP_LOOK_MS	    1000
#define OP_LOOK_SOON_MS	    50
#define OP_LOOK_SOON_FOR_MS 5000

void op_remember(struct step *s);
bool stage_op_acquire(struct step *s);
bool rule_pg_upgrade(struct step *s); /* X130 to X133 */
bool rule_restore(struct step *s);    /* X150 to X153 */

/* Selects the operation that the functions below act on. */
void op_enter(struct step *s, const struct op_kind *kind, const struct op_steps *steps);

enum step_outcome op_outcome(const struct step *s, unsigned step);
/* Whether the step has failed permanently, or has been retried for patience_ms. */
bool op_gave_up(const struct step *s, unsigned step, int64_t patience_ms);
bool op_phase_older(const struct step *s, int64_t ms);

bool op_waits(struct step *s, enum rule rule, const char *what);
/* Plans a compare-and-swap that writes the phase to /restore or /pg_upgrade. */
void op_set_phase(struct step *s, unsigned phase, const char *reason);
/* Starts the step as the background task. After a failure, waits for the retry delay first. */
bool op_run(struct step *s, unsigned step, enum rule rule, const char *what);
/* Starts the step in parallel to the HA cycles, unless it has finished or awaits a retry. */
void op_run_beside(struct step *s, unsigned step);

/* Cancels the running task and stops PostgreSQL. If `release` is set, it then releases the leader
 * key. Returns false once all of that is done. */
bool op_step_aside(struct step *s, enum rule rule, bool release);
/* Acquires the leader key if may_take, or waits for it. Returns false once the key is held. */
bool op_needs_leader_key(struct step *s, enum rule rule, bool may_take);

void op_forget_data(struct step *s);
/* Prepares this member to lead after a restore or major upgrade has replaced the cluster's data.
 * Skips the leader race, and forgets the former synchronous standbys. */
void op_lead_other_data(struct step *s);
/* Call while the leader stops its primary for this operation, or keeps it stopped. */
void op_keeps_primary_stopped(struct step *s);
/* Starts a primary that the operation has stopped, if the leader key was held all the time. */
bool op_resume_primary(struct step *s, enum rule rule);
