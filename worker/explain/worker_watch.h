/* Whether a worker of logical replication gets anywhere. PostgreSQL has no such state: a worker
 * that fails exits, and another one starts some seconds later. So samples are compared. No I/O. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#define WORKER_STUCK_MS 12000 /* PostgreSQL has tried twice more by then */

struct worker_sample {
	int64_t at_ms;
	int64_t pid, age_ms; /* 0 = no worker */
	bool connects, idle;
	uint64_t progress; /* changes with each success */
	int64_t errors;	   /* a count, or always 0 */
};

struct worker_watch {
	struct worker_sample last; /* with the pid and age of the last worker that was seen */
	unsigned restarts;	   /* without progress */
	int64_t longest_ms;	   /* that one of those workers was seen to live */
	int64_t error_ms;	   /* when the count of errors last rose */
	int64_t failing_since_ms;  /* 0 = it works */
};

void worker_watch_take(struct worker_watch *w, const struct worker_sample *now);
bool worker_watch_is_stuck(const struct worker_watch *w);
