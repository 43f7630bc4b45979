/* Whether the consumer of a permanent logical slot can go on without a gap. A consumer resumes at
 * the LSN that it has stored, and PostgreSQL raises no error if the slot begins later, or if that
 * LSN belongs to WAL that the cluster no longer has. So such a slot must not exist. Pure. */
#pragma once
#include "common/model/cluster.h"

/* A place in the WAL of a database system. */
struct slot_place {
	char system_id[32];
	int64_t timeline; /* 0 = not known */
	uint64_t lsn;
};

/* A permanent logical slot that has existed. */
struct slot_record {
	char name[LIMIT_SLOT_NAME];
	struct slot_place
		consumed; /* what its consumer had confirmed; no LSN: before this cluster */
	struct slot_place missing; /* the last timeline on which it was found missing, if any */
};

/* The running primary. */
struct slot_primary {
	const struct cluster *c;
	int64_t timeline;
	bool history_known;
	const struct history_row *history; /* of that timeline */
	unsigned history_count;
};

enum slot_fate {
	SLOT_CONTINUES = 0,
	SLOT_UNDECIDED, /* the history file has not been read yet */
	SLOT_DIVERGED, /* its consumer has changes that this primary lacks, and would skip others */
};

/* For a slot that exists on the primary. */
enum slot_fate slot_fate(const struct slot_record *r, const struct slot_primary *p);
/* For one that does not: words to follow "was lost". */
const char *slot_loss_cause(const struct slot_record *r, const struct cluster *c);
