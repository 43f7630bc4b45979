/* Collects the facts about a major upgrade for the HA rules, and writes /pg_upgrade. Worker
 * process. */
#include "worker/server/rebuild.h"
#include "worker/server/cluster_ops/pg_upgrade.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/pooler/hold.h"

#define FILES_MS	30000
#define LOCATE_MS	30000
#define LOCATE_AGAIN_MS 5000
#define GRACE_MS	2000

struct pgu *pgu_new(struct server *srv)
{
	struct pgu *pgu = calloc(1, sizeof(*pgu));
	if (pgu == NULL)
		return NULL;
	pgu->srv = srv;
	op_driver_init(&pgu->driver, srv, &pgu_kind, &pgu_effects, &pgu->facts.steps);
	return pgu;
}

/* ---- the file that marks the kept replica ---- */

static void note_failure(struct pgu *pgu, const char *file, const struct host_reply *r)
{
	if (r->code == ANSWER_OK || r->sys_errno == ENOENT)
		return;
	pgu->read_failed = true;
	if (!r->no_helper && pgu->srv->files.control.valid)
		turn_note(pgu->srv->g, LOG_WARNING, "could not read %s: %s", file, r->text);
}

static void on_kept_file(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgu *pgu = arg;
	char text[24];
	(void)h;
	pgu->reads_kept_file = false;
	note_failure(pgu, PGU_KEPT_FILE, r);
	if (r->code != ANSWER_OK && r->sys_errno == ENOENT)
		pgu->facts.kept_id = 0;
	else if (r->code == ANSWER_OK && r->data_len > 0 &&
		 str_copy_n(text, sizeof(text), r->data, r->data_len))
		pgu->facts.kept_id = strtoll(text, NULL, 10);
}

static void read_kept_file(struct pgu *pgu)
{
	pgu->reads_kept_file = true;
	host_files(&pgu->srv->host, FILES_READ, 0, 0, 0, 0, PGU_KEPT_FILE, sizeof(PGU_KEPT_FILE),
		FILES_MS, on_kept_file, pgu);
}

static void on_kept_file_changed(struct host *h, const struct host_reply *r, void *arg)
{
	(void)h;
	(void)arg;
	if (r->code != ANSWER_OK)
		log_warning("could not write or remove " PGU_KEPT_FILE ": %s", r->text);
}

/* The new version has moved the publishers' slots on. The kept replica's subscriptions must not
 * start from their old positions, so it keeps PGU_KEPT_FILE until they are detached. A standby
 * cluster gets its subscriptions from the cluster that it follows. */
bool pgu_holds_subscriptions(struct server *srv, bool detached)
{
	const struct pg_upgrade *u = pgu_peek(srv->store->c);
	return u != NULL && (u->phase == PGU_REVERTING || u->phase == PGU_REVERTED) &&
	       !u->no_subscriptions && str_eq(u->keep, srv->pg.name) &&
	       srv->pg_upgrade->facts.kept_id == u->id && !srv->g->set.standby_cluster && !detached;
}

/* Marks the kept replica's data directory with PGU_KEPT_FILE, so that the replica stays stopped
 * even if the DCS loses /pg_upgrade. Removes the file when the upgrade is reverted. */
static void update_kept_file(struct pgu *pgu, const struct pg_upgrade *u)
{
	struct server *srv = pgu->srv;
	bool write = u != NULL && pgu_keeps(srv->store->c, srv->pg.name) &&
		     pgu->facts.kept_id != u->id && str_eq(srv->system_id, u->old_system_id);
	if (pgu->reads_kept_file || (!write && pgu->facts.kept_id == 0))
		return;
	if (write) {
		char tail[sizeof(PGU_KEPT_FILE) + 24] = PGU_KEPT_FILE;
		int n = snprintf(tail + sizeof(PGU_KEPT_FILE), 24, "%" PRId64 "\n", u->id);
		host_files(&srv->host, FILES_WRITE_ATOMIC, 0, 0, 0, 0, tail,
			sizeof(PGU_KEPT_FILE) + (size_t)n, FILES_MS, on_kept_file_changed, pgu);
	} else if (u != NULL && u->phase == PGU_REVERTED && u->id == pgu->facts.kept_id &&
		   !srv->pg.holds_subscriptions) {
		host_files(&srv->host, FILES_REMOVE, 0, 0, 0, 0, PGU_KEPT_FILE,
			sizeof(PGU_KEPT_FILE), FILES_MS, on_kept_file_changed, pgu);
	}
	/* Keep reading the file while it exists: a new base backup or the user may remove it. */
	read_kept_file(pgu);
}

/* ---- locating the PostgreSQL binaries ---- */

static void on_marker(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgu *pgu = arg;
	(void)h;
	pgu->upgraded_before |= r->code == ANSWER_OK;
	note_failure(pgu, PGU_BIN_DIR_FILE, r);
}

/* Called for each new connection to pgregent-files. Reads the files that a major upgrade leaves in
 * the data directory, which decide whether PostgreSQL may start and with which binaries. Both
 * results arrive before any start: pgregent-files responds in order, and the worker requests the
 * state of the data directory only later. */
void pgu_files_new(struct server *srv)
{
	srv->pg_upgrade->read_failed = false;
	host_files(&srv->host, FILES_READ, 0, 0, LIMIT_PATH, FILES_F_PARTIAL, PGU_BIN_DIR_FILE,
		sizeof(PGU_BIN_DIR_FILE), FILES_MS, on_marker, srv->pg_upgrade);
	read_kept_file(srv->pg_upgrade);
}

bool pgu_files_known(struct server *srv)
{
	bool failed = srv->pg_upgrade->read_failed;
	if (failed)
		pgu_files_new(srv);
	return !failed;
}

static void on_located(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgu *pgu = arg;
	json_auto_t *doc = pgu_response(r->data, r->data_len, r->text);
	(void)h;
	pgu->locating = false;
	pgu->locate_again_ms =
		step_outcome_of(doc) == STEP_OK ? 0 : clock_boot_ms() + LOCATE_AGAIN_MS;
	if (step_outcome_of(doc) == STEP_OK)
		pgctx_set_programs(&pgu->srv->pg, json_object_get(doc, PGU_FIELD_PROGRAMS));
	else
		log_warning("could not look for the programs of PostgreSQL: %s",
			json_path_str(doc, STEP_FIELD_ERROR));
	turn_want(pgu->srv->g, "programs located");
}

static void locate(struct pgu *pgu, const struct pg_upgrade *u)
{
	struct server *srv = pgu->srv;
	char wanted[sizeof(pgu->located_for)];
	pgu->facts.programs_found = u != NULL && pgctx_programs_peek(&srv->pg, u->to) != NULL;
	int32_t rebuilt = rebuild_major(srv);
	pgctx_set_cluster_major(&srv->pg, rebuilt != 0 || u == NULL ? rebuilt
					  : pgu_is_new(u)	    ? u->to
								    : u->from);
	/* The search for the binaries is repeated whenever this string changes. The string includes
	 * settings_serial, because the user may install missing binaries and then reload. */
	snprintf(wanted, sizeof(wanted), "%" PRId64 " %d %u %s", u != NULL ? u->id : 0,
		(int)rebuilt, srv->pg.settings_serial, srv->pg.bin_dir);
	bool again = pgu->locate_again_ms != 0 && clock_boot_ms() >= pgu->locate_again_ms;
	bool due = (u != NULL || rebuilt != 0 || pgu->upgraded_before) &&
		   (again || !str_eq(wanted, pgu->located_for));
	if (due && !pgu->locating) {
		struct host_cmd cmd = HOST_CMD_INIT;
		memcpy(pgu->located_for, wanted, sizeof(wanted));
		json_auto_t *options = json_pack("{s:i}", PGU_OPTION_MAJOR, (int)rebuilt);
		pgu_command(srv, PGU_JOB_LOCATE, u, options, &cmd);
		pgu->locating = true;
		host_job(&srv->host, "find programs", &cmd, "/", JOB_KEEP_STDOUT | JOB_DIES_WITH_US,
			LOCATE_MS, GRACE_MS, on_located, pgu);
		host_cmd_done(&cmd);
	}
	pgu->facts.programs_pending = pgu->locating;
	if (!pgu->locating)
		pgu->facts.programs_id = u != NULL ? u->id : 0;
}

/* ---- /pg_upgrade ---- */

uint64_t pgu_write(
	struct server *srv, const struct pg_upgrade *u, bool leader_only, dcs_done_fn fn, void *arg)
{
	return op_write(srv, DCS_SET_PG_UPGRADE, pgu_encode(u), u->version, leader_only, fn, arg);
}

static void change(struct pgu *pgu, const struct pg_upgrade *u, bool leader_only)
{
	op_change_key(&pgu->driver, DCS_SET_PG_UPGRADE, pgu_encode(u), u->version, leader_only);
}

void pgu_set_phase(struct server *srv, const struct ha_action *a)
{
	struct pgu *pgu = srv->pg_upgrade;
	struct pg_upgrade u;
	bool leader_only = pgu_next_value(&srv->store->c->pg_upgrade, &pgu->facts, a, &u);
	change(pgu, &u, leader_only);
}

static void record_analysis(struct pgu *pgu, const struct pg_upgrade *now)
{
	pgu->analysis_unrecorded &= now != NULL && pgu_is_new(now) && !now->analyzed;
	if (!pgu->analysis_unrecorded)
		return;
	struct pg_upgrade u = pgu_analyzed_value(now, &pgu->facts);
	change(pgu, &u, false);
}

void pgu_snapshot(struct server *srv)
{
	const struct pg_upgrade *u = &srv->store->c->pg_upgrade;
	if (srv->pg_upgrade != NULL)
		op_snapshot(&srv->pg_upgrade->driver, u->id, u->phase, u->version);
}

/* ---- steps ---- */

void pgu_run_beside(struct server *srv, enum pgu_step step)
{
	op_start_side_job(&srv->pg_upgrade->driver, step);
}

static bool task_runs(const struct pgu *pgu, enum pgu_step step)
{
	return pgu->driver.task.co.active && pgu->driver.task.step == step;
}

/* Returns true if the supervisor runs pgregent-pgupgrade in place of a postmaster. If a previous
 * worker started the process, it is recognized by its name, which the kernel cuts to 15 bytes. */
static bool pg_upgrade_runs(struct pgu *pgu, const struct pg_upgrade *u)
{
	const struct msg_pg_event *pg = &pgu->srv->host.pg;
	char name[32];
	if (pg->state == PG_PROC_NONE || pg->state == PG_PROC_FENCING)
		return false;
	bool started = task_runs(pgu, PGU_STEP_RUN) && pg->generation != pgu->task_generation;
	if (started || (u != NULL && pg->generation != pgu->generation &&
			       process_read(pg->pid, "comm", name, sizeof(name)) &&
			       str_starts(name, "pgregent-pgupg")))
		pgu->generation = pg->generation;
	return pg->generation == pgu->generation;
}

static void resume_poolers(struct pgu *pgu)
{
	struct server *srv = pgu->srv;
	bool open = srv->task == TASK_NONE && srv->pg.state == PG_STATE_RUNNING;
	if (!pgu->pauses_poolers || (!open && str_eq(srv->store->c->leader, srv->pg.name)))
		return;
	/* Do not resume yet: the task that stops the leader may still wait for the poolers to
	 * pause. */
	if (task_runs(pgu, PGU_STEP_STOP_LEADER))
		return;
	pgu->pauses_poolers = false;
	hold_end(srv->pooler);
}

const struct pgu_facts *pgu_facts_peek(struct server *srv)
{
	struct pgu *pgu = srv->pg_upgrade;
	const struct pg_upgrade *u = pgu_peek(srv->store->c);
	locate(pgu, u);
	record_analysis(pgu, u);
	update_kept_file(pgu, u);
	pgu->facts.runs = pg_upgrade_runs(pgu, u);
	if (pgu->facts.runs)
		pgctx_set_state(&srv->pg, PG_STATE_STOPPED);
	resume_poolers(pgu);
	return &pgu->facts;
}
