/* The leader key and its lease, as the HA rules see them. keeper_rules.h renews the lease.
 * keeper_gentle_of() in keeper_state.c computes when a primary without the DCS begins its demotion.
 *
 *     LOCK_NONE       this worker does not hold the key. If the key names this member, the
 *                     worker moves it to its own lease (X2)
 *     LOCK_HELD       the DCS has confirmed the key
 *     LOCK_UNCERTAIN  a renewal has no response. The primary runs until its demotion is due, or
 *                     longer in failsafe mode (J1, J2)
 *     LOCK_LOST       the key is gone. The primary is stopped at once (X1)
 *
 * In maintenance mode a primary keeps running without the key. Otherwise the supervisor fences
 * at the end of the lease, so these rules only make the stop earlier and cleaner. The key is
 * released only after PostgreSQL has stopped writing (S2).
 *
 * With fast_failover, tuner.c chooses the length for auto, arming.c begins and ends the short
 * lease, programs/heartbeat/exchange.c counts the votes, and revocation.c decides when another
 * member deletes the leader key. */
#pragma once
#include "worker/ha/base/base.h"

/* leader_key.c */
bool rule_dcs_not_read(struct step *s);
bool rule_adopt_key(struct step *s);
bool stage_adopt(struct step *s);
bool rule_foreign_key(struct step *s);
bool stage_confirm_lost(struct step *s);
bool rule_keys(struct step *s);
bool rule_lock_lost(struct step *s);

/* dcs_outage.c */
bool failsafe_continues_without_snapshot(struct step *s);
bool rule_dcs_unreachable(struct step *s);
bool stage_failsafe(struct step *s);
