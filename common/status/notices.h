/* Decides which notification is due, by comparing the status document with what the receiver has
 * been told. Every member does so, and the members share what was told, so any of them can take
 * over the sending. No I/O. */
#pragma once
#include <jansson.h>

#include "common/core/limits.h"
#include "common/status/catalogue.h"

/* Each part has the wall-clock time of its last notification, and the later time wins. */
struct told {
	struct told_leader {
		int64_t at_ms; /* 0 = the cluster has not had a leader yet */
		char name[LIMIT_NAME];
		int64_t timeline; /* of the last row of /history that needs no notification */
	} leader;
	struct told_status {
		int64_t at_ms;
		enum entry_level level; /* LEVEL_INFO stands for ok */
		int64_t causes;		/* a hash of the conditions that were listed */
		int64_t writes;	  /* a hash of the line Writes; 0 = nothing is wrong with them */
		int64_t relapses; /* how often the level has risen in close succession */
		int64_t repeats;  /* the same for notifications that kept the level */
	} status;
};

/* The times are boot times, and 0 means that the state does not hold now. */
struct notices {
	struct told told;
	int64_t observed_ms;
	enum entry_level level;
	int64_t causes, writes;
	int64_t settle_ms; /* how long the present level must last before it is reported */
	int64_t writes_since_ms, untold_writes_ms;
	int64_t untold_ms[LEVEL_CRITICAL + 1]; /* how long this level or a higher one has held */
	int64_t below_since_ms[LEVEL_CRITICAL + 1];
	int64_t other_causes_since_ms, other_leader_since_ms;
};

json_t *told_encode(const struct told *told);
/* Takes the parts that are newer. doc is of told_encode(), or NULL. */
void told_adopt(struct told *told, const json_t *doc);

void notices_observe(struct notices *n, const json_t *status, int64_t now_ms, int64_t wall_ms);
/* Whether a notification may become due although nothing changes any more. */
bool notices_are_waiting(const struct notices *n);
/* The notification that is due after the last observation, or NULL. Once it is delivered, pass
 * *out_told to told_adopt(). Both are new references. */
json_t *notices_next(
	const struct notices *n, const json_t *status, int64_t wall_ms, json_t **out_told);

/* notice_text.c: the documents that the receiver gets. */
#define NOTICE_BYTES (24 * 1024) /* as compact JSON; it is passed in a job's environment */
/* row: of the status document's history, or NULL if the change has none. */
json_t *notice_of_leader(const json_t *status, const struct told_leader *before, const json_t *row);
/* hold_ms: how long an improvement must last, if that is longer than usual; else 0. */
json_t *notice_of_status(const json_t *status, const struct told_status *before,
	const struct told_status *after, int64_t hold_ms);
json_t *notice_of_test(const json_t *status);
