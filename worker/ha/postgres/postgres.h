/* Decides when PostgreSQL starts, and what the HA cycle does while a task (a long-running
 * operation, such as a restart) runs. The state is in memory.postgres and memory.demote.
 *
 * When no postmaster runs, in this order:
 *
 * 1. Nothing starts until fencing has confirmed the exit of all processes (X4).
 * 2. After a demotion, release the leader key, or keep leading if the switchover failed (X6, X7).
 * 3. A crashed primary that still holds the key starts as a primary, unless primary_start_timeout
 *    is 0 (B1, B2).
 * 4. Any other server finishes crash recovery and starts as a standby. A replica or standby leader
 *    is checked for divergence first (B4 to B8). Only the rules in leader/ promote a standby.
 *
 * One task runs at a time; a demotion or a forced reinit cancels it. A primary that loses the key
 * during a task is demoted (H4). */
#pragma once
#include "worker/ha/base/base.h"

/* start.c */
bool recover_as_standby(struct step *s);
bool crashed_polled(struct step *s, bool possible);
bool rule_crashed(struct step *s);
bool rule_after_demotion(struct step *s);

/* task.c */
void task_ended(struct step *s);
bool task_crash_polled(struct step *s, bool possible);
bool rule_task_running(struct step *s);
bool starting_polled(struct step *s, enum poll_use use, bool possible);
bool rule_starting(struct step *s);

/* server_state.c */
bool rule_recovered(struct step *s);
void fencing_remember(struct step *s);
void on_stop_callback_remember(struct step *s);
bool rule_fencing(struct step *s);
bool rule_not_running(struct step *s);
bool rule_facts_unknown(struct step *s);
