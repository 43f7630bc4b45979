/* Numbers of timelines in /status (X80 in docs/rules.md), and how much is said
 * of checks for divergence. Worker process. */
#pragma once
#include "worker/server/server.h"

/* The number that every write of /status keeps. */
void timeline_put(const struct server *srv, json_t *status);
/* On which timeline its position lies; 0 = not known. After timeline_put. */
void timeline_put_position(json_t *status, int64_t tli, uint64_t lsn);
/* A standby leader adds its name: see cluster_position_superseded(). */
void timeline_put_standby_position(const struct server *srv, json_t *status);
/* The highest number that is taken, for the next promotion. */
int64_t timeline_taken(const struct server *srv);
/* Writes down that tli is taken, and wakes co with the answer: seq_promote.claim. arg: the server.
 */
void timeline_claim(struct co *co, uint32_t ticket, int64_t tli, void *arg);
/* Call it before asking for the leader key. In a switchover the next timeline ID is then reserved
 * in the same transaction, and timeline_claim() has nothing left to write. */
void timeline_claim_with_key(struct server *srv);
void timeline_used(struct server *srv); /* a promote file was made */
/* Of the line about a task that has ended. */
enum log_level timeline_end_level(struct server *srv, enum ha_task ended, const struct co *co);
