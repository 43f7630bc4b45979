/* The state that the driver keeps for one kind of cluster operation: the outcome of each step, the
 * side job, and the write of the operation's key that is in flight. The worker and the simulator
 * report events to it, and carry out what it returns. Pure. */
#pragma once
#include "common/model/ha_action.h"

enum op_method {
	OP_SIDE_JOB = 0, /* a program that runs beside the HA cycle */
	/* The others run as the background task, so nothing else uses the data directory. */
	OP_JOB,	 /* a program that changes the data directory */
	OP_STOP, /* a fast shutdown of PostgreSQL */
	OP_KEYS, /* the writes of enum op_key */
	OP_OWN,	 /* a sequence that only this kind has */
};

#define OP_PHASE(phase) (1u << (phase))

struct op_step {
	enum op_method method;
	const char *mode;   /* the argument of the program */
	unsigned phases;    /* OP_PHASE bits: in other phases its job is cancelled; 0 = never */
	unsigned tries_max; /* after so many runs STEP_TRY_AGAIN counts as failed; 0 = no limit */
	int64_t retry_ms;   /* between two runs; 0 = a second */
	bool each_phase;    /* a new phase needs a new run */
};

struct op_kind {
	const char *name; /* in log lines */
	enum ha_task task;
	enum ha_action_kind phase_action, job_action;
	unsigned stop_step;
	const struct op_step *steps;
	unsigned step_count;
};

struct op_tracker {
	const struct op_kind *kind;
	struct op_steps *steps; /* borrowed: part of the facts that the rules get */
	/* The operation's key as last seen. */
	int64_t version;
	unsigned phase;
	bool writing;
	int64_t written_version; /* that this worker has replaced, so it is out of date */
	struct {
		bool runs;
		unsigned step;
		int64_t id; /* of its attempt; 0 = a previous worker started it */
	} side;
	int64_t task_id; /* the attempt of the background task */
};

/* Each includes those before it. */
enum op_change { OP_SAME = 0, OP_NEW_VERSION, OP_NEW_PHASE, OP_NEW_ATTEMPT };

/* Call with each snapshot of the cluster. */
enum op_change op_key_seen(
	struct op_tracker *t, int64_t id, unsigned phase, int64_t version, int64_t now_ms);
/* False: do not write, because a write is in flight or has replaced that version already. */
bool op_write_begins(struct op_tracker *t, int64_t version);
void op_write_ended(struct op_tracker *t, bool written);

/* The step's job may go on in the present phase. */
bool op_step_wanted(const struct op_tracker *t, unsigned step);
void op_side_job_begins(struct op_tracker *t, unsigned step, bool inherited);
bool op_side_job_obsolete(const struct op_tracker *t);
/* The next two return false if the result is of no use to the present attempt. */
bool op_side_job_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms);
bool op_task_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms);
void op_task_begins(struct op_tracker *t, unsigned step);

/* The keys that describe the cluster's data, in the order in which the leader rewrites them for
 * other data. /initialize is last, because it tells every member that the others are done. */
enum op_key { OP_KEY_SYNC = 0, OP_KEY_HISTORY, OP_KEY_STATUS, OP_KEY_INITIALIZE, OP_KEY_END };
enum op_key op_first_key(const struct cluster *c, const struct settings *set);
