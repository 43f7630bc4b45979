/* What is seen of a PostgreSQL that gives no answer, and what was concluded from it so far. Plain
 * data: made by worker/server/health/hang, or by the simulator, judged by worker/ha/outage/pulse.
 * Times are boot-time milliseconds. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* One look at the postmaster and its children, and at what else could explain the silence. */
struct pulse_look {
	int64_t at_ms;
	bool told; /* /proc showed all of them; false: hidden, another user's, gone */
	unsigned processes;
	unsigned running;	   /* on a processor, or waiting for one */
	unsigned waiting;	   /* in uninterruptible sleep: for the disk, as a rule */
	unsigned stopped;	   /* by a signal or a debugger */
	bool deaf;		   /* the postmaster is one of these: it lets nobody in */
	int64_t worked_us;	   /* processor time of all of them since each began */
	int64_t files_answered_ms; /* when the last question about the data directory was asked
				      that got its answer; 0 = none */
	int64_t files_waiting_ms;  /* so long has the open one waited */
	/* A connection that answered before is silent, not a new one alone; or it tells of a deaf
	 * server that nobody else is connected. */
	bool held;
};

enum pulse_why {
	PULSE_ANSWERS = 0,
	PULSE_UNKNOWN, /* its processes cannot be seen */
	PULSE_WORKS,
	PULSE_DISK,
	PULSE_IDLE, /* they sleep, and nothing wakes them */
	PULSE_DEAF, /* whoever is connected is served, and nobody else comes in */
	PULSE_STOPPED,
	PULSE_WHY_COUNT,
};

struct pulse {
	int64_t silent_ms; /* the first question without an answer was asked then; 0 = it answers */
	int64_t looked_ms; /* last look of this silence */
	int64_t still_ms;  /* since then no look has found anything at work; 0 = not known */
	int64_t still_worked_us; /* ... and that was its processor time */
	bool disk;		 /* the last look found the disk to be waited for */
	enum pulse_why why;
	bool lasting; /* silent for so long that everybody is to know */
	bool hung;    /* it will not go on by itself */
};
