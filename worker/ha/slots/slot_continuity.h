/* Whether the consumer of a logical slot can resume without a gap. A gap arises if the
 * slot begins after the consumer's stored LSN, or if that LSN is in WAL that the cluster has lost.
 * PostgreSQL would then skip changes without an error, so such a slot must not exist. Pure. */
#pragma once
#include "common/model/cluster.h"

/* An LSN, with the system identifier and the timeline that it belongs to. */
struct slot_place {
	char system_id[32];
	int64_t timeline; /* 0 = not known */
	uint64_t lsn;
};

#define RESUME_LIMIT_OPEN ((uint64_t)INT64_MAX)

/* What is remembered about a slot of the primary, even after the slot is lost. */
struct slot_record {
	char name[LIMIT_SLOT_NAME];
	/* The last LSN that the consumer confirmed. consumed.lsn is 0 if this cluster was
	 * bootstrapped from another cluster's backup, and the slot existed only there. */
	struct slot_place consumed;
	/* The last timeline on which the loss was complete: the slot was missing, and had its
	 * placeholder if it gets one. A slot that appears there later is a new one. */
	struct slot_place missing;
	/* The LSN at which the first new timeline began since the consumer last connected, or
	 * RESUME_LIMIT_OPEN during that promotion. 0 = there was none. See slot_resume.h. */
	uint64_t resume_limit;
	bool physical; /* of a client that is no member; consumed.lsn is then 0 */
	bool dropped;  /* the agent has dropped it */
	bool unread;   /* no leader has seen a client read from this logical slot */
	/* The consumer may have read from another cluster, because this one was a standby cluster.
	 * Nothing here shows how far it got there. */
	bool inherited;
	/* A lost slot that is not in the setting `slots`, and gets no placeholder, is reported
	 * until this time, in seconds since 1970. */
	int64_t reported_until_s;
};

struct slot_primary {
	const struct cluster *c;
	int64_t timeline;
	bool history_known;
	const struct history_row *history; /* the rows of the history file of `timeline` */
	unsigned history_count;
};

enum slot_fate {
	SLOT_CONTINUES = 0,
	SLOT_UNDECIDED, /* the history file has not been read that far */
	/* The consumer has read WAL that this primary does not have, or the slot was created again
	 * after the loss, and begins after the consumer's position. */
	SLOT_DIVERGED,
};

/* Whether the consumer of a slot that exists on the primary can resume safely. was_absent: this
 * server lacked the slot when it became the primary, or since. */
enum slot_fate slot_fate(const struct slot_record *r, const struct slot_primary *p,
	uint64_t restart_lsn, bool was_absent);
/* Whether a consumer cannot have got that LSN from a primary with this end of WAL. */
bool slot_lsn_is_unwritten(uint64_t confirmed_lsn, uint64_t flush_lsn, uint32_t segment_bytes);
/* Whether a restore or a major upgrade has replaced the data since then. */
bool slot_place_is_replaced(const struct slot_place *place, const struct cluster *c);
/* Whether this is the primary's present system identifier and timeline. */
bool slot_place_is_here(const struct slot_place *place, const struct slot_primary *p);
/* Why a slot is missing on the primary, as a phrase that follows "was lost" in a message. */
const char *slot_loss_cause(const struct slot_record *r, const struct cluster *c, int64_t timeline);
