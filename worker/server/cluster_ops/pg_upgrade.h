/* This member's part of a major upgrade: it carries out what
 * worker/ha/cluster_ops/pg_upgrade_rules.c decides, with the program pgregent-pgupgrade. Worker
 * process. */
#pragma once
#include "worker/postgres/operations/control.h"
#include "worker/server/server.h"

struct pgu {
	struct server *srv;
	struct pgu_facts facts;
	/* /pg_upgrade as last seen. */
	int64_t id, version;
	enum pgu_phase phase;
	bool writing;
	int64_t written_version; /* that this worker has replaced, so it is out of date */
	bool reads_kept_file;
	/* The search for the programs. */
	bool upgraded_before; /* the data directory has PGU_BIN_DIR_FILE */
	bool locating;
	int64_t locate_again_ms; /* 0 = the last search did not fail */
	char located_for[LIMIT_PATH + 64];
	/* The job that runs beside the HA cycle. */
	bool beside_runs;
	uint64_t beside_job;
	int64_t beside_id;
	enum pgu_step beside_step;
	bool analysis_unrecorded;
	unsigned analysis_tries;
	bool pauses_poolers;
	/* Of PGU_STEP_RUN. */
	uint64_t generation; /* under which the supervisor runs pg_upgrade; 0 = none */
	char new_system_id[32];
	int64_t upgrade_ms;
	/* pg_upgrade_task.c */
	struct pgu_task {
		struct co co;
		struct pgu *pgu;
		enum pgu_step step;
		struct pg_upgrade upgrade; /* as it was when the task began */
		struct seq_stop stop;
		uint32_t ticket;
		uint64_t write_id, generation;
		unsigned key;
		bool try_again;
	} task;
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
void pgu_step_ended(
	struct pgu *pgu, enum pgu_step step, enum step_outcome outcome, const char *why);
/* Compare-and-swap on u->version. */
uint64_t pgu_write(struct server *srv, const struct pg_upgrade *u, bool leader_only, dcs_done_fn fn,
	void *arg);

/* pg_upgrade_command.c. options may be NULL. */
void pgu_command(struct server *srv, const char *mode, const struct pg_upgrade *u,
	const json_t *options, struct host_cmd *out);
/* The document that the program printed, a new reference. It always has "outcome" and "error". */
json_t *pgu_response(const char *output, size_t len, const char *errors);
json_t *step_response(const char *program, const char *output, size_t len, const char *errors);
json_t *step_connection(
	const struct pgctx *p, const char *section, const char *host, const char *port);
enum step_outcome step_outcome_of(const json_t *response);

/* pg_upgrade_task.c */
struct co *pgu_task_prepare(struct server *srv, enum pgu_step step);
void pgu_task_step(struct co *co);
