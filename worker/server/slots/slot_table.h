/* The table behind slot_records.h, and its form in /status. Only slot_records.c and slot_resume.c
 * use it. Worker process. */
#pragma once
#include "worker/ha/slots/slot_continuity.h"
#include "worker/server/server.h"

/* Kubernetes allows 256 KiB for the annotations that hold /status and the leader key. So more
 * records than this are stored in groups. */
#define SINGLE_RECORDS_MAX 256
/* As reported_until_s of an inherited slot: the remote primary has it, so its loss is reported
 * until a user has dealt with it. */
#define UNTIL_DEALT_WITH UINT32_MAX

/* A record, and what this leader has observed of the slot. Only the record is stored. */
struct known_slot {
	struct slot_record record;
	/* Generation of the postmaster in which this primary last had the slot. */
	uint64_t seen_generation;
	bool lost, diverged;
	bool resumed_ahead;  /* see slot_resume.h */
	bool configured;     /* the slot was in the setting `slots`, with its present definition */
	int64_t dropping_ms; /* when the agent decided to drop it; 0 = it has not */
	/* Of the name of its database, when the slot last was as declared. */
	uint64_t database_hash;
	/* The timeline on which its consumer was seen to confirm this primary's WAL; 0 = none. */
	int64_t read_timeline;
	/* The slot's confirmed_flush_lsn, if that LSN was past the end of WAL. Otherwise 0. */
	uint64_t ahead_lsn;
	int64_t ahead_ms; /* start time of the query that read ahead_lsn */
	/* The transactions that the slot had decoded when the watch of slot_resume.h began. */
	uint64_t decoded;
	bool knows_decoded;
};

struct slot_records {
	struct known_slot *entries; /* see by_name.h */
	unsigned count;
	/* The primary's physical slots that are, or were, a member's or in `slots`. Their end is
	 * intended, and is no loss. See by_name.h. */
	char (*managed)[LIMIT_SLOT_NAME];
	unsigned managed_count;
	bool leads; /* this member was the leader at the last update */
	/* This was a standby cluster, and has had no primary since. */
	bool stood_by;
	uint32_t epoch; /* lease epoch at the last update */
};

struct slot_place slot_place_at(const char *system_id, int64_t timeline, uint64_t lsn);
/* Loads the records from /status. If the DCS has lost /status, the records in memory are kept. */
void slot_table_load(struct server *srv);
/* Adds the field logical_slots to a new value of /status, which has its field "slots" already. */
void slot_table_store(const struct slot_records *all, json_t *status);
