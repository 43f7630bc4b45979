/* Drops leftover failover slots (PostgreSQL 17 and later). Worker process.
 *
 * A former primary still has its failover slots when it becomes a standby. They keep PostgreSQL
 * from synchronizing the leader's slots of the same names. With sync_replication_slots on, a slot
 * is dropped only if the leader has it too, so that its last copy is not lost. A slot that stays
 * retains WAL, so a warning is logged repeatedly. */
#pragma once
#include "worker/server/server.h"

struct slots_failover;
struct slots_failover *slots_failover_new(struct server *srv);
/* Starts a background check for leftover failover slots, at most once per loop_wait. leader is the
 * leader's name, or "" if there is no leader. */
void slots_failover_sync(struct slots_failover *f, const char *leader);
