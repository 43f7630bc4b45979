/* A manual switchover or failover, on the leader. Its state is in memory.switchover.
 *
 * 1. The request in /failover is due and its field `leader` is this member or empty.
 * 2. A poll finds a candidate that may lead.
 * 3. For a switchover, the leader waits up to 10 s for the candidate to be ready, and keeps
 *    accepting commits. The candidate must receive new WAL, confirm the request in its member
 *    key, and have the logical slots.
 * 4. The leader stops PostgreSQL. demotion.h decides when the leader key is released.
 *
 * A request that fails before step 4 is removed, and PostgreSQL is not stopped. A switchover
 * loses no acknowledged commit (S15); a manual failover may. The rules for the other members
 * are in election/. */
#pragma once
#include "worker/ha/base/base.h"

/* switchover.c */
bool switchover_demote(struct step *s);
bool switchover_begin(struct step *s, enum poll_use use);
bool switchover_polled(struct step *s, bool possible);

/* own_request.c */
/* Requests a switchover from this leader. The caller may name a candidate in the action. */
struct ha_action *switchover_request(struct step *s, const char *cause);
void switchover_if_leaving(struct step *s); /* X232 */

/* candidate_ready.c */
int64_t candidate_begin_wait(struct step *s);
bool candidate_is_expected(const struct step *s);
const char *candidates_lack(struct step *s);
bool candidate_wait(struct step *s, const char *what);

/* candidate_slots.c */
bool slots_hold_switchover(struct step *s);
