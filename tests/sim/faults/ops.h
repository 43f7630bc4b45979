/* Restores and major upgrades. The rules, the step tables and the tracker are the real code of
 * worker/ha/cluster_ops. Modelled are the worker's effects (faults/ops.c), the two programs with
 * their files (world/restore.c, world/upgrade.c), and the user (faults/ops_user.c). */
#pragma once
#include "tests/sim/world/pg.h"
#include "worker/ha/cluster_ops/tracker.h"

enum sim_op_kind { SIM_RESTORE = 0, SIM_UPGRADE, SIM_OP_KINDS };

#define SIM_OLDEST_MAJOR 15
#define SIM_SYSIDS	 16 /* of major upgrades */

/* What a step reads of the operation's key, as it was when the step began. */
struct sim_op_request {
	int64_t id;
	/* A restore. */
	int64_t data_id, data_timeline, timeline, taken_timeline;
	bool latest, undo;
	/* A major upgrade. */
	uint64_t checkpoint;
	int new_sysid;
};

struct sim_op_result {
	enum step_outcome outcome;
	const char *error;
	int64_t timeline; /* that a restore has begun */
	int sysid;	  /* that pg_upgrade has made */
};

/* A child of the supervisor: it outlives the worker, but not the supervisor. */
struct sim_op_job {
	bool runs, cancelled;
	enum sim_op_kind kind;
	unsigned step;
	uint32_t serial, supervisor, worker; /* the last two are incarnations */
	struct sim_op_request request;
	struct sim_op_result result;
};

/* One side job of each kind, and the job of the background task. */
enum { SIM_TASK_JOB = SIM_OP_KINDS, SIM_OP_JOBS };

/* A data directory that is not in use. */
struct sim_dir {
	int64_t id; /* of the restore; 0 = there is none */
	bool valid, crashed;
	int16_t branch;
	uint64_t lsn;
};

/* What a node keeps beside its data directory. */
struct sim_op_node {
	struct sim_op_job jobs[SIM_OP_JOBS];
	struct sim_dir copy, aside;
	bool promoting;	     /* the end of the copy's recovery has begun */
	int64_t promoted_to; /* ... and has ended on this timeline */
	int64_t new_dir_id;  /* the upgrade for which a new data directory was made; 0 = none */
	bool upgrade_began;
	int upgraded_sysid; /* of that directory, once pg_upgrade has finished */
	uint32_t upgrade_serial;
};

/* What a worker keeps in memory. */
struct sim_op_worker {
	struct op_tracker trackers[SIM_OP_KINDS];
	struct restore_facts restore;
	struct pgu_facts upgrade;
	int64_t survey_ms; /* when the survey of the files ends; 0 = none runs */
	bool analysis_unrecorded;
	/* Of the background task. */
	struct sim_op_request request;
	enum op_key key;
	enum ha_outcome written;
	bool job_ended;
};

/* The truth about the whole cluster. */
struct sim_ops {
	bool used;
	uint8_t upgrades[SIM_SYSIDS];	     /* by system identifier: how many led to it */
	uint64_t archived_lsn[SIM_BRANCHES]; /* 0 = nothing of that branch */
	struct sim_dir target;		     /* of the last restore to a time */
	/* The last data that was put in place of the cluster's: its first branch and LSN. */
	struct sim_dir restored, upgraded;
	/* Since the last decision, only this branch and its descendants may acknowledge commits. */
	bool decided;
	int16_t root; /* -1 = the new data is not in place yet */
	/* What --back returns to. */
	struct {
		int16_t branch;
		uint64_t acked_lsn;
		int64_t max_tli;
	} before_upgrade;
	int64_t confirm_ms, finish_ms; /* when the user answers yes, and runs --finish */
	int64_t changed_ms;	       /* of the last write of either key */
	int64_t replacing_ms;	       /* when a member last had other data than the cluster */
	int64_t unserved_ms;	       /* since when an abort waits for its primary; 0 = none */
};

struct sim_fault;
struct sim_request;

/* faults/ops.c: called by the model of the worker */
void ops_worker_start(struct sim *s, int node);
void ops_snapshot(struct sim *s, int node);
void ops_before_decision(struct sim *s, int node);
void ops_view(const struct sim *s, int node, struct ha_view *v, struct pg_files *f);
void ops_describe_member(const struct ha_view *v, struct member *m);
void ops_action(struct sim *s, int node, const struct ha_action *a);
void ops_answer(struct sim *s, int node, const struct sim_request *req, enum ha_outcome outcome);
void ops_task_begins(struct sim *s, int node, const struct ha_task_args *args);
void ops_task_run(struct sim *s, int node);
void ops_task_cancelled(struct sim *s, int node);
void ops_task_ended(struct sim *s, int node, enum ha_task kind);
void ops_job_ends(struct sim *s, int node, unsigned slot, uint32_t serial);
void ops_job_reported(struct sim *s, int node, unsigned slot);
bool ops_job_runs(const struct sim *s, int node, unsigned slot);
int ops_sysid(const char *system_id);

/* world/restore.c */
void restore_archive(struct sim *s);		      /* the WAL of each running primary */
int16_t restore_newest_archived(const struct sim *s); /* -1 = the archive is empty */
void restore_job_begins(struct sim *s, int node, struct sim_op_job *job);
struct sim_op_result restore_job_ends(struct sim *s, int node, const struct sim_op_job *job);

/* world/upgrade.c */
int upgrade_major(const struct sim *s, int sysid);
void upgrade_spawn(struct sim *s, int node);
void upgrade_goes_on(struct sim *s, int node, uint32_t serial);
struct sim_op_result upgrade_job_ends(struct sim *s, int node, const struct sim_op_job *job);

/* faults/ops_user.c */
void ops_profile(struct sim *s, uint64_t seed);
void ops_fault(struct sim *s, const struct sim_fault *f, bool begin);
void ops_user_acts(struct sim *s);

/* checks/ops_checks.c */
enum dcs_outcome ops_key_write(struct sim *s, struct sim_op *op); /* in the DCS */
void ops_check_stop(struct sim *s, int node);
void ops_check_ack(struct sim *s, int node);
void ops_check_often(struct sim *s);
void ops_check_end(struct sim *s);
void ops_data_in_place(struct sim *s, int node);
bool ops_stop_writes(const struct sim *s, int leader); /* by design, for the time being */
bool ops_unfinished(const struct sim *s);
const char *ops_last_phase(const struct sim *s);
void ops_print(void);
