/* The parts of a plan that the rules of a restore and of a major upgrade share. As with any rule, a
 * result of true means that the HA cycle is decided. Private to worker/ha; pure. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"
#include "worker/ha/base/base.h"

#define OP_LOOK_MS 1000
/* Clients wait at the start of a phase, and no event tells of another member's progress. */
#define OP_LOOK_SOON_MS	    50
#define OP_LOOK_SOON_FOR_MS 5000

/* For decide.c */
void op_remember(struct step *s);
bool stage_op_acquire(struct step *s);
bool rule_pg_upgrade(struct step *s); /* X130 to X133 */
bool rule_restore(struct step *s);    /* X150 to X153 */

/* The other functions act for this operation, until the next call. */
void op_enter(struct step *s, const struct op_kind *kind, const struct op_steps *steps);

enum step_outcome op_outcome(const struct step *s, unsigned step);
/* The step has failed for good, or has asked for another try for that long. */
bool op_gave_up(const struct step *s, unsigned step, int64_t patience_ms);
bool op_phase_older(const struct step *s, int64_t ms);

bool op_waits(struct step *s, enum rule rule, const char *what);
/* Asks for a compare-and-swap of the operation's key. */
void op_set_phase(struct step *s, unsigned phase, const char *reason);
/* Starts the step as the background task, or waits for its next try. */
bool op_run(struct step *s, unsigned step, enum rule rule, const char *what);
/* Starts the step as a side job, unless it has ended for good or waits for its next try. */
void op_run_beside(struct step *s, unsigned step);

/* Ends the running task, stops PostgreSQL, and releases the leader key if asked to. False: all of
 * that is done. */
bool op_step_aside(struct step *s, enum rule rule, bool release);
/* False: the leader key is held. */
bool op_needs_leader_key(struct step *s, enum rule rule, bool may_take);

/* LSNs and timelines of the data that is replaced say nothing about the other data. */
void op_forget_data(struct step *s);
/* This member leads with the other data, without a leader race and without standbys. */
void op_lead_other_data(struct step *s);
/* Call while the leader stops its primary for this operation, or works on its data. */
void op_keeps_primary_stopped(struct step *s);
/* Starts a primary that the operation has stopped, if the leader key was held all the time. */
bool op_resume_primary(struct step *s, enum rule rule);
