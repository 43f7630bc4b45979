/* Collects the state of the local PostgreSQL through SQL and pgregent-files. Also sends the
 * supervisor proofs: reports that PostgreSQL is in recovery or shut down, and so needs no fencing.
 * Worker process. */
#pragma once
#include "worker/server/server.h"

void observe_init(struct server *srv);
/* Requests the state of PostgreSQL and of its data directory for the next HA cycle. */
void observe_ask(struct server *srv);
/* Call after each event-loop iteration. Schedules queries so that the supervisor gets a proof that
 * the standby is in recovery at least every ttl/2. */
void observe_keep_proving(struct server *srv);
/* Whether the local PostgreSQL runs as a standby, and the worker has not confirmed within the last
 * ttl/4 that it is still in recovery. */
bool observe_unproven(const struct server *srv);
/* If PostgreSQL is being stopped and pg_control in `f` shows "shut down", reports to the supervisor
 * that the server can no longer write. */
void observe_shut_down(struct server *srv, const struct pg_files *f);
/* Call when pgregent-files has restarted: forgets the requests sent to the old process. */
void observe_files_new(struct server *srv);
/* Records that a task has started or promoted this postmaster, so its role is known. */
void observe_known(struct server *srv);
/* During a promotion, the CPU time of the startup process and its restore_command; otherwise 0. */
int64_t observe_startup_cpu_ms(struct server *srv);
void observe_mark_cleared(struct server *srv);
/* The timeline to report beside the LSN. It is 0, for unknown, while a standby may have moved on to
 * a later timeline of the cluster, because the pair would then look like diverged WAL. */
int64_t observe_timeline(const struct server *srv);
