/* This member's part of a major upgrade: it carries out what
 * worker/ha/cluster_ops/pg_upgrade_rules.c decides, with the program pgregent-pgupgrade. Worker
 * process. */
#pragma once
#include "worker/server/cluster_ops/driver.h"

struct pgu {
	struct op_driver driver; /* first, so that the driver's callbacks can convert its address */
	struct server *srv;
	struct pgu_facts facts;
	bool reads_kept_file;
	/* The search for the programs. */
	bool upgraded_before; /* the data directory has PGU_BIN_DIR_FILE */
	bool locating;
	int64_t locate_again_ms; /* 0 = the last search did not fail */
	char located_for[LIMIT_PATH + 64];
	bool analysis_unrecorded;
	bool pauses_poolers;
	uint64_t generation; /* under which the supervisor runs pg_upgrade; 0 = none */
	/* As they were when the last task began. */
	struct pg_upgrade task_upgrade;
	uint64_t task_generation;
};

/* The supervisor runs pg_upgrade in place of a postmaster. */
static inline bool pgu_runs(const struct server *srv)
{
	return srv->pg_upgrade != NULL && srv->pg_upgrade->facts.runs;
}

/* pg_upgrade.c */
struct pgu *pgu_new(struct server *srv);		    /* NULL = no memory */
void pgu_files_new(struct server *srv);			    /* pgregent-files is connected */
void pgu_snapshot(struct server *srv);			    /* there is a new cluster snapshot */
const struct pgu_facts *pgu_facts_peek(struct server *srv); /* before each decision */
void pgu_set_phase(struct server *srv, const struct ha_action *a);
void pgu_run_beside(struct server *srv, enum pgu_step step);
/* Compare-and-swap on u->version. */
uint64_t pgu_write(struct server *srv, const struct pg_upgrade *u, bool leader_only, dcs_done_fn fn,
	void *arg);

/* pg_upgrade_command.c. options may be NULL. */
void pgu_command(struct server *srv, const char *mode, const struct pg_upgrade *u,
	const json_t *options, struct host_cmd *out);
/* For the step "check": the body's options, and the settings that the new version will get. */
json_t *pgu_check_options(const struct server *srv, const struct pg_upgrade *u, const json_t *body);
/* The document that the program printed, a new reference. It always has "outcome" and "error". */
json_t *pgu_response(const char *output, size_t len, const char *errors);

/* pg_upgrade_task.c */
struct co *pgu_task_prepare(struct server *srv, enum pgu_step step);
extern const struct op_effects pgu_effects;
