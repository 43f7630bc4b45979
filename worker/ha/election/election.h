/* The leader race, while the cluster has no leader. Its state is in memory.race.
 *
 * 1. Wait while WAL of the old primary still arrives (C1, X340).
 * 2. Check that this member's tags and WAL, /failsafe and /sync allow it to lead (rules D).
 * 3. Poll the other members, and yield to one with more WAL or a higher priority (D11).
 *    race_peers_allow() in eligibility/peers.c compares them.
 * 4. Wait for the last leader if this member may lack its WAL (X81, X290, X291), or after
 *    pgregentctl start (X202). Wait briefly for another standby if this member fails its service
 *    checks (X204), or for a pod with a higher number (X330). Wait longer if this member is
 *    leaving the cluster (X231).
 * 5. Request the leader key (C2). The DCS grants it to one member, which leader.c then promotes.
 *
 * A member that fails a step, or cannot tell whether it may lead, follows the winner. During a
 * manual switchover or failover, manual_race.c replaces step 3, and maximum_lag_on_failover does
 * not apply. The other members wait only a limited time for the named candidate (X57). */
#pragma once
#include "worker/ha/base/base.h"

/* damaged.c */
void damaged_wal_check(struct step *s); /* before the poll, so that both run side by side */
bool damaged_wal_bars(struct step *s);
bool sound_standby_awaited(struct step *s);

/* race.c */
void race_remember(struct step *s);
bool race_answer(struct step *s, bool yes);
bool rule_no_leader(struct step *s);
bool race_polled(struct step *s, enum poll_use use);
bool stage_acquire(struct step *s);

/* manual_race.c */
enum may manual_race_begin(struct step *s);
bool manual_race_polled(struct step *s, enum poll_use use);

/* last_leader.c */
bool stopped_leader_awaited(struct step *s);
bool last_leader_awaited(struct step *s);
void last_leader_replaced(struct step *s);
void last_leader_remember(struct step *s);

/* pod_order.c */
bool higher_pod_awaited(struct step *s);

/* returning.c */
void returning_remember(struct step *s);
