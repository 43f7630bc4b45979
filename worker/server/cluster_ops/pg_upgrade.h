/* Carries out this member's part of a major upgrade by running pgregent-pgupgrade. The decisions
 * are made in worker/ha/cluster_ops/pg_upgrade_rules.c. Worker process. */
#pragma once
#include "common/model/pg_upgrade_steps.h"
#include "worker/server/cluster_ops/driver.h"

struct pgu {
	struct op_driver driver; /* must be first: callbacks cast its address to struct pgu */
	struct server *srv;
	struct pgu_facts facts;
	bool reads_kept_file;
	bool read_failed; /* it is not known whether one of the upgrade's files exists */
	/* The next four fields control the search for each version's PostgreSQL binaries. */
	bool upgraded_before; /* the data directory has PGU_BIN_DIR_FILE */
	bool locating;
	int64_t locate_again_ms; /* when to retry a failed search for the binaries; 0 = no retry */
	char located_for[LIMIT_PATH + 64];
	bool analysis_unrecorded;
	bool pauses_poolers;
	/* The supervisor runs pg_upgrade in place of a postmaster, so the run has a generation.
	 * This field holds that generation, or 0 if this worker has seen no run. */
	uint64_t generation;
	/* The value of /pg_upgrade and the postmaster's generation when the last task began. */
	struct pg_upgrade task_upgrade;
	uint64_t task_generation;
};

/* Returns true while the supervisor runs pg_upgrade in place of a postmaster. */
static inline bool pgu_runs(const struct server *srv)
{
	return srv->pg_upgrade != NULL && srv->pg_upgrade->facts.runs;
}

/* pg_upgrade.c */
struct pgu *pgu_new(struct server *srv); /* NULL = no memory */
void pgu_files_new(struct server *srv);	 /* call when pgregent-files connects */
/* Call after each look at the data directory. If a file of pgu_files_new() could not be read,
 * returns false and reads the files again. */
bool pgu_files_known(struct server *srv);
/* `detached`: the running server has no attached subscription any more. */
bool pgu_holds_subscriptions(struct server *srv, bool detached);
void pgu_snapshot(struct server *srv);			    /* call for each new cluster snapshot */
const struct pgu_facts *pgu_facts_peek(struct server *srv); /* call before each HA cycle */
void pgu_set_phase(struct server *srv, const struct ha_action *a);
void pgu_run_beside(struct server *srv, enum pgu_step step);
/* Writes u to /pg_upgrade if the key still has the version u->version. */
uint64_t pgu_write(struct server *srv, const struct pg_upgrade *u, bool leader_only, dcs_done_fn fn,
	void *arg);

/* pg_upgrade_command.c */
/* Builds the command that runs pgregent-pgupgrade in the given mode. options may be NULL. */
void pgu_command(struct server *srv, const char *mode, const struct pg_upgrade *u,
	const json_t *options, struct host_cmd *out);
/* Returns the options for the mode "check": the flags from the body of the REST request, and the
 * settings that the new PostgreSQL version will get. */
json_t *pgu_check_options(const struct server *srv, const struct pg_upgrade *u, const json_t *body);
/* Parses the output of pgregent-pgupgrade. Returns a new reference to an object that always has
 * "outcome" and "error". */
json_t *pgu_response(const char *output, size_t len, const char *errors);

/* pg_upgrade_task.c */
struct co *pgu_task_prepare(struct server *srv, enum pgu_step step);
extern const struct op_effects pgu_effects;
