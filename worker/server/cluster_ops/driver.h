/* Carries out the steps and phase writes that the rules in worker/ha/cluster_ops decide, in the
 * same way for a restore and a major upgrade. Worker process. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"
#include "worker/postgres/operations/control.h"
#include "worker/server/step_program.h"

struct op_driver;

/* What differs between the kinds. */
struct op_effects {
	/* With the mode of a step, it names the step's job. The supervisor keeps jobs across a
	 * change of the worker and of its release, so these names are fixed. */
	const char *job_prefix;
	int64_t grace_ms; /* between SIGTERM and SIGKILL for a job */
	void (*command)(struct op_driver *d, unsigned step, struct host_cmd *out);
	int64_t (*timeout_ms)(const struct op_driver *d, unsigned step); /* 0 = none */
	json_t *(*response)(
		const struct server *srv, const char *output, size_t len, const char *errors);
	/* A job has ended. response is NULL if it is of no use to the present attempt. */
	void (*job_ended)(struct op_driver *d, unsigned step, json_t *response);
	void (*adjust_stop)(struct op_driver *d, struct seq_stop *stop);
	co_fn own_step; /* for OP_OWN; may be NULL */
};

struct op_task {
	struct co co;
	struct op_driver *d;
	unsigned step;
	struct seq_stop stop;
	uint32_t ticket;
	uint64_t write_id;
	enum op_key key;
	/* For OP_KEYS: the timeline ID for /status, and the value of /initialize. 0 and "" leave
	 * out the ID and the key. */
	int64_t timeline;
	char system_id[32];
};

/* The first member of the struct of each kind. */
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

/* Compare-and-swap of an operation's key; version 0 creates it. Takes the reference of value. */
uint64_t op_write(struct server *srv, enum dcs_op_kind key, json_t *value, int64_t version,
	bool leader_only, dcs_done_fn fn, void *arg);
/* The same for the rules, which ask again in each HA cycle until they see the new value. */
void op_change_key(struct op_driver *d, enum dcs_op_kind key, json_t *value, int64_t version,
	bool leader_only);

void op_start_side_job(struct op_driver *d, unsigned step);
/* A step that a previous worker began may still change the data directory. Cancels that step if the
 * phase has no use for it. */
bool op_inherited_job_runs(struct op_driver *d);

/* driver_task.c */
struct op_task *op_task_prepare(struct op_driver *d, unsigned step);
void op_task_step(struct co *co);
/* The parts of a step of OP_OWN. A CO_WAIT follows each of the first three. */
void op_task_stop(struct op_task *t);
void op_task_start_job(struct op_task *t);
void op_task_on_written(const struct dcs_event *e, void *task); /* needs .ticket and .write_id */
void op_task_finish_job(struct op_task *t);
void op_task_finish(struct op_task *t, enum step_outcome outcome, const char *text);

#define OP_JOB_NAME_BYTES 32
const char *op_job_name(
	const struct op_driver *d, unsigned step, char out[static OP_JOB_NAME_BYTES]);
