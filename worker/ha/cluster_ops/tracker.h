/* This member's progress in a restore or major upgrade: step outcomes, the running side job, and
 * any pending write of the operation's DCS key. Used by the worker and the simulator; pure. */
#pragma once
#include "common/model/ha_action.h"

enum op_method {
	OP_SIDE_JOB = 0, /* a program that runs in parallel to the HA cycles */
	/* The methods below run as the background task, with sole use of the data directory. */
	OP_JOB,	 /* a program that changes the data directory */
	OP_STOP, /* a fast shutdown of PostgreSQL */
	OP_KEYS, /* rewrites the DCS keys listed in enum op_key */
	OP_OWN,	 /* code specific to this kind of operation */
};

#define OP_PHASE(phase) (1u << (phase))

struct op_step {
	enum op_method method;
	const char *mode;   /* the step's name for pgregent-backup or pgregent-pgupgrade */
	unsigned phases;    /* OP_PHASE bits in which the job may keep running; 0 = all */
	unsigned tries_max; /* the step fails after this many tries; 0 = no limit */
	int64_t retry_ms;   /* delay before a retry; 0 = one second */
	bool each_phase;    /* the step runs again in each new phase */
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
	struct op_steps *steps; /* not owned; points into the input of the HA rules */
	/* Version and phase of the operation's DCS key, as last read. */
	int64_t version;
	unsigned phase;
	bool writing;
	int64_t written_version; /* key version that this worker has overwritten; 0 = none */
	struct {
		bool runs;
		unsigned step;
		int64_t id; /* ID of the job's attempt; 0 = a previous worker started the job */
	} side;
	int64_t task_id; /* ID of the attempt that started the background task */
};

/* How the operation's DCS key has changed. Each value implies the smaller changes before it. */
enum op_change { OP_SAME = 0, OP_NEW_VERSION, OP_NEW_PHASE, OP_NEW_ATTEMPT };

/* Call after each read of the DCS. Resets the outcomes of steps that must run again. */
enum op_change op_key_seen(
	struct op_tracker *t, int64_t id, unsigned phase, int64_t version, int64_t now_ms);
/* Returns false if the key must not be written: a write is pending, or `version` is stale. */
bool op_write_begins(struct op_tracker *t, int64_t version);
void op_write_ended(struct op_tracker *t, bool written);

bool op_step_wanted(const struct op_tracker *t, unsigned step);
void op_side_job_begins(struct op_tracker *t, unsigned step, bool inherited);
bool op_side_job_obsolete(const struct op_tracker *t);
/* These two record a step's result. They return false if it is obsolete and was ignored. */
bool op_side_job_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms);
bool op_task_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms);
void op_task_begins(struct op_tracker *t, unsigned step);

/* The DCS keys that the leader rewrites, in this order, when the cluster's data is replaced.
 * /initialize is last, because members take it as the sign that all keys are rewritten. */
enum op_key { OP_KEY_SYNC = 0, OP_KEY_HISTORY, OP_KEY_STATUS, OP_KEY_INITIALIZE, OP_KEY_END };
enum op_key op_first_key(const struct cluster *c, const struct settings *set);
