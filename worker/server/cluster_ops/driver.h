/* Carries out the steps and phase writes that the rules in worker/ha/cluster_ops decide, in the
 * same way for a restore and a major upgrade. Worker process. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/server/step_program.h"

struct op_driver;

/* The settings and callbacks that differ between a restore and a major upgrade. */
struct op_effects {
	/* The job (external command) of a step is named "<job_prefix> <op_step.mode>". Do not
	 * change these names: a new worker, even of a later release, finds running jobs by them. */
	const char *job_prefix;
	int64_t grace_ms; /* time between SIGTERM and SIGKILL when a job is stopped */
	void (*command)(struct op_driver *d, unsigned step, struct host_cmd *out);
	int64_t (*timeout_ms)(const struct op_driver *d, unsigned step); /* 0 = none */
	json_t *(*response)(
		const struct server *srv, const char *output, size_t len, const char *errors);
	/* Called when a job has ended. response is NULL if the job belongs to an earlier restore or
	 * upgrade, or is a side job that was cancelled. */
	void (*job_ended)(struct op_driver *d, unsigned step, json_t *response);
	void (*adjust_stop)(struct op_driver *d, struct seq_stop *stop);
	co_fn own_step; /* runs the steps with the method OP_OWN; NULL if there are none */
};

struct op_task {
	struct co co;
	struct op_driver *d;
	unsigned step;
	struct seq_stop stop;
	uint32_t ticket;
	uint64_t write_id;
	enum op_key key;
	/* The values that an OP_KEYS step writes. timeline goes into /status, unless it is 0.
	 * system_id goes into /initialize, unless it is "". */
	int64_t timeline;
	char system_id[32];
};

/* Must be the first member of struct pgu and struct restore_work: callbacks cast its address. */
struct op_driver {
	struct server *srv;
	const struct op_effects *effects;
	struct op_tracker tracker;
	uint64_t side_job;
	struct op_task task;
};

void op_driver_init(struct op_driver *d, struct server *srv, const struct op_kind *kind,
	const struct op_effects *effects, struct op_steps *steps);
/* Call with each snapshot of the cluster. */
enum op_change op_snapshot(struct op_driver *d, int64_t id, unsigned phase, int64_t version);

/* Writes /restore or /pg_upgrade by compare-and-swap; version 0 creates the key. Takes ownership of
 * value. */
uint64_t op_write(struct server *srv, enum dcs_op_kind key, json_t *value, int64_t version,
	bool leader_only, dcs_done_fn fn, void *arg);
/* Calls op_write(), unless a write is in flight or has already replaced this version. The HA rules
 * request the same write in each cycle until they see the new value. */
void op_change_key(struct op_driver *d, enum dcs_op_kind key, json_t *value, int64_t version,
	bool leader_only);

void op_start_side_job(struct op_driver *d, unsigned step);
/* Returns true while a previous worker's job, which may change the data directory, still runs.
 * Cancels the job if the operation's current phase does not need it. */
bool op_inherited_job_runs(struct op_driver *d);

/* driver_task.c */
struct op_task *op_task_prepare(struct op_driver *d, unsigned step);
void op_task_step(struct co *co);
/* Helpers for op_effects.own_step. Use CO_WAIT after op_task_stop(), after op_task_start_job(), and
 * after a DCS write whose callback is op_task_on_written(). */
void op_task_stop(struct op_task *t);
void op_task_start_job(struct op_task *t);
/* Wakes the task after a DCS write. The writer must have set the task's ticket and write_id. */
void op_task_on_written(const struct dcs_event *e, void *task);
void op_task_finish_job(struct op_task *t);
void op_task_finish(struct op_task *t, enum step_outcome outcome, const char *text);

#define OP_JOB_NAME_BYTES 32
const char *op_job_name(
	const struct op_driver *d, unsigned step, char out[static OP_JOB_NAME_BYTES]);
