/* Tracks this member's progress in a restore or major upgrade: the outcome of each step, the
 * running job, and any pending write of /restore or /pg_upgrade. Pure. */
#pragma once
#include "common/model/ha_action.h"

enum op_method {
	OP_SIDE_JOB = 0, /* a program that runs in parallel to the HA cycles */
	/* The methods below run as the worker's only background task, so no other task uses the
	 * data directory meanwhile. */
	OP_JOB,	 /* a program that changes the data directory */
	OP_STOP, /* a fast shutdown of PostgreSQL */
	OP_KEYS, /* rewrites the DCS keys listed in enum op_key */
	OP_OWN,	 /* code specific to this kind of operation */
};

#define OP_PHASE(phase) (1u << (phase))

struct op_step {
	enum op_method method;
	const char *mode;   /* the step's name for pgregent-backup or pgregent-pgupgrade */
	unsigned phases;    /* OP_PHASE() mask of the phases in which the job may run; 0 = all */
	unsigned tries_max; /* the step fails after this many tries; 0 = no limit */
	int64_t retry_ms;   /* delay before a retry; 0 = one second */
	bool each_phase;    /* the step runs again in each new phase */
};

struct op_kind {
	const char *name; /* the operation's name in log lines */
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
	/* The version of the operation's DCS key that this worker is replacing or has replaced; 0 =
	 * none. It prevents a second write that is based on the same version. */
	int64_t written_version;
	struct {
		bool runs;
		unsigned step;
		/* ID of the restore or upgrade that the job belongs to. It is 0 (unknown) if a
		 * previous worker started the job. */
		int64_t id;
	} side;
	int64_t task_id; /* ID of the restore or upgrade that started the background task */
};

/* What has changed in /restore or /pg_upgrade since the last read: the version of the DCS key, the
 * phase, or the operation's ID (OP_NEW_ATTEMPT). If several have changed, the highest enum value
 * applies. */
enum op_change { OP_SAME = 0, OP_NEW_VERSION, OP_NEW_PHASE, OP_NEW_ATTEMPT };

/* Call after each read of the DCS. Resets the outcomes of steps that must run again. */
enum op_change op_key_seen(
	struct op_tracker *t, int64_t id, unsigned phase, int64_t version, int64_t now_ms);
/* Call before writing /restore or /pg_upgrade. Returns false if the write must be skipped, because
 * another is pending or this worker has already replaced this `version` of the key. */
bool op_write_begins(struct op_tracker *t, int64_t version);
void op_write_ended(struct op_tracker *t, bool written);

bool op_step_wanted(const struct op_tracker *t, unsigned step);
void op_side_job_begins(struct op_tracker *t, unsigned step, bool inherited);
bool op_side_job_obsolete(const struct op_tracker *t);
/* op_side_job_ended() and op_task_ended() record a step's result. They ignore it and return false
 * if it may belong to an earlier restore or upgrade, or to a cancelled side job. */
bool op_side_job_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms);
bool op_task_ended(struct op_tracker *t, enum step_outcome outcome, bool cancelled,
	const char *error, int64_t now_ms);
void op_task_begins(struct op_tracker *t, unsigned step);

/* The DCS keys that the leader rewrites, in this order, when the cluster's data is replaced.
 * /initialize is last, because members take it as the sign that all keys are rewritten. */
enum op_key { OP_KEY_SYNC = 0, OP_KEY_HISTORY, OP_KEY_STATUS, OP_KEY_INITIALIZE, OP_KEY_END };
enum op_key op_first_key(const struct cluster *c, const struct settings *set);
