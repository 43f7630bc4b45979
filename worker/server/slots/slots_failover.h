/* Drops leftover failover slots (PostgreSQL 17 and later). Worker process.
 *
 * A former primary still has its failover slots when it becomes a standby. They keep PostgreSQL
 * from synchronizing the leader's slots of the same names. If sync_replication_slots is on and the
 * leader lacks a slot, the local slot is the only copy. That slot is kept. It retains WAL, so a
 * warning is logged repeatedly. */
#pragma once
#include "worker/server/server.h"

struct slots_failover;
struct slots_failover *slots_failover_new(struct server *srv);
/* Starts a background check for leftover failover slots, at most once per loop_wait. leader is the
 * leader's name, or "" if there is no leader. */
void slots_failover_sync(struct slots_failover *f, const char *leader);
