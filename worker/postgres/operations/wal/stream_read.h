/* Reads another member's WAL over a replication connection, which needs neither the login nor the
 * privileges of the role of pg_rewind. It uses no slot and confirms no WAL. Worker process. */
#pragma once
#include "worker/postgres/operations/identify.h"

/* Requests the WAL from an LSN that the server has already passed. Follow with CO_WAIT. */
void stream_read(struct co *co, struct pgc *repl, int64_t timeline, uint64_t lsn);
/* After that wait: the first bytes in hexadecimal, at most PGC_WAL_BYTES. NULL: there are none. */
const char *stream_read_hex_peek(const struct co *co);
/* After that wait: the server no longer has the segment. */
bool stream_read_was_removed(const struct co *co);

/* Finds the oldest WAL segment of a member, if it begins after a given LSN. */
struct seq_oldest_segment {
	struct co co;
	struct pgctx *p;
	struct pgc *repl; /* is configured here, and stays the caller's */
	const struct pg_target *member;
	uint64_t after_lsn;
	uint64_t segment_bytes; /* 0 = not known */
	/* Result: its first bytes in hexadecimal. Empty: it does not begin after after_lsn. */
	char head[2 * PGC_WAL_BYTES + 1];
	/* private */
	struct co search;
	struct seq_identify identify;
	uint64_t low, high, asked; /* segment numbers; the oldest is between low and high */
};
void seq_oldest_segment_step(struct co *co);
