/* Whether the consumer of a permanent logical slot can resume without a gap. PostgreSQL raises no
 * error if the slot begins after the consumer's stored LSN, or if that LSN is in WAL that the
 * cluster has lost. Such a slot must not exist, or changes would be skipped silently. Pure. */
#pragma once
#include "common/model/cluster.h"

/* An LSN, with the system identifier and the timeline that it belongs to. */
struct slot_place {
	char system_id[32];
	int64_t timeline; /* 0 = not known */
	uint64_t lsn;
};

/* What is remembered about a permanent logical slot, even after the slot is lost. */
struct slot_record {
	char name[LIMIT_SLOT_NAME];
	struct slot_place consumed; /* last confirmed; LSN 0 = slot predates this cluster */
	struct slot_place missing;  /* the last timeline on which the slot was missing, if any */
};

/* The running primary. */
struct slot_primary {
	const struct cluster *c;
	int64_t timeline;
	bool history_known;
	const struct history_row *history; /* the rows of that timeline's history file */
	unsigned history_count;
};

enum slot_fate {
	SLOT_CONTINUES = 0,
	SLOT_UNDECIDED, /* the history file has not been read yet */
	SLOT_DIVERGED, /* its consumer has changes that this primary lacks, and would skip others */
};

/* Whether the consumer of a slot that exists on the primary can resume safely. */
enum slot_fate slot_fate(const struct slot_record *r, const struct slot_primary *p);
/* Why a slot is missing on the primary, as a phrase that follows "was lost" in a message. */
const char *slot_loss_cause(const struct slot_record *r, const struct cluster *c);
