/* The set of server settings that a member writes: which are ours, and how it is computed. Pure;
 * run by the worker. */
#pragma once
#include "common/config/params.h"
#include "common/model/pgstate.h"

/* ---- settings under our control ---- */

struct param_ours {
	const char *name;
	const char *preset; /* default; NULL = computed */
	bool preset_int;
	int32_t from, until;
	bool cmdline;
};
extern const struct param_ours params_ours[]; /* in the order of the command line */
extern const unsigned params_ours_count;
const struct param_ours *params_ours_find(const char *name);
/* A setting that cannot be used goes; one of ours has its default then. */
MUST_USE bool params_preset(json_t *set, const char *name);
/* Step 1: is this value of the dynamic configuration accepted for a setting of ours? */
bool params_ours_accepts(const char *name, const json_t *value);
/* What it accepts, in words. */
void params_ours_allowed(const char *name, struct buf *out);
/* New reference: defaults, dynamic values that are accepted (integers as numbers), other dynamic
 * names as they are, local names that are not ours over them. Notes: lines for the log, each with
 * "\n". dynamic, local may be NULL. */
MUST_USE enum err_code params_merge(const json_t *dynamic, const json_t *local, json_t **out,
	struct buf *notes, struct err *err);

/* ---- the set (4.2, steps 3 to 10) ---- */

struct params_env {
	int32_t major; /* 15; 0 = unknown */
	const char *scope;
	const char *listen; /* postgresql.listen */
	const char *config_dir;
	const char *overlay; /* "parameters_primary" and so on; NULL = none */
	bool sync_mode, sync_strict_primary;
	const char *ssn;	    /* managed synchronous_standby_names; NULL = none yet */
	bool hot_standby_feedback;  /* permanent logical slots: forced on */
	int64_t slot_wal_budget_mb; /* the most for max_slot_wal_keep_size; 0 = no budget */
	const char *standby_slots;  /* managed synchronized_standby_slots; NULL = not managed */
	bool protect_commits;
	bool hold_workers;
	bool citus;
	const char *citus_host; /* host of the local connection */
};
/* pg is the effective postgresql section. *out_params: new object; *out_recovery: the recovery_conf
 * in force (borrowed parts copied; may be an empty object), with recovery settings that stood in
 * parameters. */
MUST_USE enum err_code params_compute(const json_t *pg, const struct params_env *env,
	json_t **out_params, json_t **out_recovery, struct buf *notes, struct err *err);
/* 4.9: raise settings to what pg_control says; *out_diff: name -> {old_value, new_value}, new
 * object, may be empty. */
MUST_USE enum err_code params_floor(json_t *params, const struct pg_control *control, int32_t major,
	json_t **out_diff, struct err *err);
