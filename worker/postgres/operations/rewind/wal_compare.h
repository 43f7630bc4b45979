/* Are our last records the leader's? The number of a timeline and its beginning do not tell: two
 * members may have begun the same one at the same position. So a few bytes of WAL are compared,
 * where the timeline begins and where our records end. Worker process. */
#pragma once
#include "worker/base/coroutine.h"
#include "worker/postgres/pgctx.h"

#define SAMEWAL_BYTES 512

enum same_wal { SAMEWAL_UNKNOWN = 0, SAMEWAL_SAME, SAMEWAL_OTHER };

struct seq_same_wal {
	struct co co;
	struct pgctx *p; /* p->remote is set up for the leader */
	/* Optional: a replication connection to the leader, for WAL that p->remote may not read. */
	struct pgc *repl;
	bool repl_only;	     /* p->remote cannot log in */
	uint32_t timeline;   /* whose records are compared, on both sides */
	uint64_t begin, end; /* of ours on it; begin 0 = not known */
	uint32_t segment;    /* size of a WAL segment */
	const char *history; /* of the leader's timeline, which is latest_timeline */
	uint32_t latest_timeline;
	bool in_recovery; /* the local server is a standby */
	bool wrote_end;	  /* it wrote its last record itself, into the file of its timeline */
	enum same_wal result;
	/* private */
	unsigned look;
	struct co search, ask;
	uint64_t written, empty; /* LSNs of pages, between which the last record lies */
	char path[48], offset[24], length[24];
	uint32_t asked_timeline;
	uint64_t asked_lsn;
	char ours[2 * SAMEWAL_BYTES + 1];
};
/* Result false: a read has failed that may succeed later. SAMEWAL_UNKNOWN with result true means
 * that there is nothing to compare, or neither a privilege nor repl for it. */
void seq_same_wal_step(struct co *co);

struct wal_window {
	char path[48]; /* below the data directory */
	int64_t offset, length;
	uint64_t lsn; /* of the first byte */
};
/* The bytes from..to of a timeline, as far as they lie in the segment of `from`, or, when `last` is
 * set, in that of the last byte. False: there are none. */
bool samewal_window(uint32_t timeline, uint32_t segment, uint64_t from, uint64_t to, bool last,
	struct wal_window *out);
