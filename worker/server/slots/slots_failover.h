/* Drops the failover slots (PostgreSQL 17 and later) that a former primary still has as a standby,
 * because they keep PostgreSQL from synchronizing the leader's slots of the same names. A slot that
 * the leader lacks is the last copy, and is kept with a warning if sync_replication_slots is on.
 * Worker process. */
#pragma once
#include "worker/server/server.h"

struct slots_failover;
struct slots_failover *slots_failover_new(struct server *srv);
/* Starts a background check for leftover failover slots, at most once per loop_wait. leader is the
 * leader's name, or "" if there is no leader. */
void slots_failover_sync(struct slots_failover *f, const char *leader);
