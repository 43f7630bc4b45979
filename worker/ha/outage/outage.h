/* Makes a leader step down if it cannot serve. The state is in memory.outage and memory.unfit.
 *
 * Each cause has its own evidence and time limit, and then the same steps follow:
 *
 * 1. Measure how long the cause has lasted. A server that is only slow does not count (V12).
 * 2. At the limit, poll the other members. Without a successor, log a warning and keep the key.
 * 3. Remove a pending switchover (X72), stop PostgreSQL, and then release the leader key (S2).
 *
 * After an outage or failed service checks, the member stays out of the leader race for one ttl
 * (D1), and its time limit doubles. Otherwise members that all have the same fault would take
 * turns as the leader for ever. */
#pragma once
#include "worker/ha/base/base.h"

/* outage.c */
bool still_in_recovery(const struct step *s);
void outage_remember(struct step *s);
bool outage_lets_key_expire(struct step *s);
bool outage_is_acted_on(const struct step *s);
void outage_step_down(struct step *s);
bool rule_outage(struct step *s);
bool outage_polled(struct step *s);
bool outage_failover_polled(struct step *s, bool possible);

/* stalled_promotion.c */
void promotion_remember(struct step *s);
bool promotion_stalled(const struct step *s);
bool promotion_replays(const struct step *s);
bool promotion_stopping(struct step *s);
bool promotion_hand_over(struct step *s);
bool promotion_stopped(struct step *s);
bool stage_give_way(struct step *s);
bool promotion_left_to_others(struct step *s);
bool promotion_report(struct step *s);

/* hung_primary.c */
bool rule_hung(struct step *s);
bool hung_polled(struct step *s, bool possible);
void hung_while_stopping(struct step *s);

/* unfit_leader.c */
void unfit_remember(struct step *s);
bool rule_unfit_leader(struct step *s);
bool unfit_polled(struct step *s, bool possible);

/* endless_shutdown.c */
bool rule_endless_shutdown(struct step *s);

/* failover_interrupt.c */
bool rule_failover_interrupts(struct step *s);
bool failover_interrupt_polled(struct step *s, bool possible);
