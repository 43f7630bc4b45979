/* A fast shutdown waits for every walsender, and a walsender waits for its client: for a logical
 * consumer that confirms nothing, forever; for a dead replica, until wal_sender_timeout. No member
 * accepts writes meanwhile, so the stop terminates these walsenders (V15). A server that shuts down
 * accepts no SQL, so they are found in /proc. Worker process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/core/limits.h"

#define WALSENDER_GRACE_MS 2000
#define WALSENDERS_WATCHED                                                                         \
	256 /* at a time; further ones take the places of those that have ended */

/* What was seen of the walsenders during one stop. Zeroed at first. */
struct walsenders {
	/* After the same time the archiver is told to finish its current file and start no other.
	 */
	bool end_archiver;
	bool citus; /* its maintenance daemons are signalled again */
	int64_t checked_ms;
	pid_t checkpointer; /* 0 = not looked for yet, -1 = not found */
	unsigned count;
	struct walsender_seen {
		pid_t pid;
		uint64_t progress; /* changes when the walsender reads or sends WAL */
		int64_t since_ms;  /* when the progress last changed */
		bool terminated;
	} seen[WALSENDERS_WATCHED];
};

/* Call repeatedly while the postmaster shuts down. A logical walsender gets WALSENDER_GRACE_MS from
 * the start of the stop; its slot keeps its position. A physical one is terminated only when its
 * client has accepted nothing for that long, so a replica that is catching up gets all WAL. */
void walsenders_terminate_stalled(struct walsenders *w, pid_t postmaster, int64_t stop_began_ms,
	bool checkpoint_written, int64_t now_ms);
/* Before the shutdown checkpoint the checkpointer waits for the walsenders to stop, and sleeps
 * 10 ms between two checks. They stop much sooner, and a signal ends that sleep. */
void walsenders_wake_checkpointer(struct walsenders *w, pid_t postmaster);
