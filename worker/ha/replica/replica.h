/* The rules for a member whose PostgreSQL must be a standby: a replica or a standby leader.
 *
 * In each HA cycle, in this order:
 *
 * 1. A primary is demoted, except in maintenance mode (F3, F4).
 * 2. A check for divergence or a rewind that is due runs first (F5, F6).
 * 3. The upstream is the remote primary, the member in replicatefrom, or the leader (F2). If it
 *    has changed, PostgreSQL is reloaded or restarted, and another check for divergence is due
 *    (F10). */
#pragma once
#include "worker/ha/base/base.h"

/* rebuild.c */
bool rule_rebuild(struct step *s);
bool rebuild_cancels_start(struct step *s);
bool stage_rebuild_acquire(struct step *s);

/* standby_cluster.c */
bool standby_target(const struct step *s);
bool standby_demote(struct step *s, const char *reason);
void standby_drop_sync(struct step *s);

/* follow.c */
void follow_remember(struct step *s);
bool follow_target(const struct step *s, char out[static LIMIT_NAME]);
bool target_has_address(const struct step *s, const char *target);
void follow_while_starting(struct step *s);
bool follow(struct step *s, enum follow_why why);
bool stage_follow(struct step *s);
