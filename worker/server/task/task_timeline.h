/* Reserves timeline IDs in /status, so that no two promotions use the same ID (X80). Also chooses
 * the log level for the end of a task. Worker process. */
#pragma once
#include "worker/server/server.h"

/* Sets "timeline" in a new value of /status to the highest used or reserved ID, if that is above 1.
 * Every write of /status must preserve this field. */
void timeline_put(const struct server *srv, json_t *status);
/* Sets "optime_timeline", which records that the leader's LSN is on timeline tli. Does nothing if
 * tli is 0 (unknown). Call after timeline_put(). */
void timeline_put_position(json_t *status, int64_t tli, uint64_t lsn);
/* Sets "optime_leader", which names the last leader for the "optime" in status, unless the name is
 * empty. `state` is "running", or says that the LSN is a shutdown checkpoint: "stopped" if the
 * agent exits (X290), otherwise "demoted" (X13). */
void timeline_put_leader(json_t *status, const char *name, const char *state);
/* Sets "optime_timeline" for a standby leader. The value includes the member's name, which
 * cluster_position_superseded() needs. */
void timeline_put_standby_position(const struct server *srv, json_t *status);
/* Returns the highest timeline ID that counts as used. The next promotion takes the ID after it. */
int64_t timeline_taken(const struct server *srv);
/* Reserves timeline ID tli in /status, and wakes co with the result. This is the callback
 * seq_promote.claim; arg is the struct server. */
void timeline_claim(struct co *co, uint32_t ticket, int64_t tli, void *arg);
/* Call before acquiring the leader key. In a switchover, the DCS transaction that acquires the key
 * then also reserves the next timeline ID, so timeline_claim() has nothing left to write. */
void timeline_claim_with_key(struct server *srv);
/* Call once the promote file exists, so that the reserved timeline ID is not used again. */
void timeline_used(struct server *srv);
/* Returns the log level for the line "task ... ended". */
enum log_level timeline_end_level(struct server *srv, enum ha_task ended, const struct co *co);
/* The latest timeline that /history attributes to this member. At least 1, because a server that
 * was promoted by hand never writes on timeline 1. */
uint32_t timeline_last_led(const struct server *srv);
