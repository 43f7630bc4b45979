/* Rules for the holder of the leader key. Their state is in memory.leader and memory.promote.
 *
 * A standby with the key is promoted in this order, and any step may release the key instead:
 *
 * 1. Arm the watchdog (G1).
 * 2. Check that the race result is still valid (X18, X51), and the WAL has not diverged (X44).
 * 3. Write /sync (rule 5.6).
 * 4. Check that the lease is confirmed (X10), and no other primary may run in failsafe mode (X17).
 * 5. Disconnect from an upstream whose timeline has ended (X56), and start the promotion (G5).
 *
 * A primary keeps /history and synchronous replication up to date. Once the promotion may have been
 * signalled, the key is released only after PostgreSQL has stopped (S2). */
#pragma once
#include "worker/ha/base/base.h"

bool leader_lapse_polled(struct step *s);
bool leader_switchover_polled(struct step *s, bool possible);
bool rule_leader_exists(struct step *s);
bool leave_upstream(struct step *s);
void promotion_ended(struct step *s, enum ha_task_result result);
void promotion_attempts_forget(struct step *s);
bool act_primary(struct step *s, enum act_why why);
bool stage_watchdog(struct step *s);
bool stage_sync(struct step *s);
bool stage_prepromote(struct step *s);

/* half_record.c */
void half_record_note(struct step *s); /* just before a promotion */
void half_record_step(struct step *s);
