/* What the rules see of a major upgrade, the writes of /pg_upgrade, and the jobs that run beside
 * the HA cycle. See pg_upgrade.h. Worker process. */
#include "worker/server/cluster_ops/pg_upgrade.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/files_msgs.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "worker/pooler/hold.h"

#define FILES_MS	30000
#define LOCATE_MS	30000
#define LOCATE_AGAIN_MS 5000
#define PREPARE_MS	3600000 /* pg_upgrade --check reads the catalogs of every database */
#define ANALYSIS_TRIES	5
#define GRACE_MS	2000

struct pgu *pgu_new(struct server *srv)
{
	struct pgu *pgu = calloc(1, sizeof(*pgu));
	if (pgu != NULL)
		pgu->srv = srv;
	return pgu;
}

/* ---- the file that marks the kept replica ---- */

static void on_kept_file(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgu *pgu = arg;
	char text[24];
	(void)h;
	pgu->reads_kept_file = false;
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

/* The file is read again while it exists, because a base backup or the user may remove it. */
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
	} else if (u != NULL && u->phase == PGU_REVERTED && u->id == pgu->facts.kept_id) {
		host_files(&srv->host, FILES_REMOVE, 0, 0, 0, 0, PGU_KEPT_FILE,
			sizeof(PGU_KEPT_FILE), FILES_MS, on_kept_file_changed, pgu);
	}
	read_kept_file(pgu);
}

/* ---- the programs ---- */

static void on_marker(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgu *pgu = arg;
	(void)h;
	pgu->upgraded_before |= r->code == ANSWER_OK;
}

/* Requests are answered in order, so these are known before the state of the data directory. */
void pgu_files_new(struct server *srv)
{
	host_files(&srv->host, FILES_READ, 0, 0, LIMIT_PATH, FILES_F_PARTIAL, PGU_BIN_DIR_FILE,
		sizeof(PGU_BIN_DIR_FILE), FILES_MS, on_marker, srv->pg_upgrade);
	read_kept_file(srv->pg_upgrade);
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
		pgctx_set_programs(&pgu->srv->pg, json_object_get(doc, "programs"));
	else
		log_warning("could not look for the programs of PostgreSQL: %s",
			json_path_str(doc, "error"));
	turn_want(pgu->srv->g, "programs located");
}

static void locate(struct pgu *pgu, const struct pg_upgrade *u)
{
	struct server *srv = pgu->srv;
	char wanted[sizeof(pgu->located_for)];
	pgu->facts.programs_found = u != NULL && pgctx_programs_peek(&srv->pg, u->to) != NULL;
	pgctx_set_cluster_major(&srv->pg, u == NULL ? 0 : pgu_is_new(u) ? u->to : u->from);
	/* A reload may follow the installation of what was missing. */
	snprintf(wanted, sizeof(wanted), "%" PRId64 " %u %s", u != NULL ? u->id : 0,
		srv->pg.settings_serial, srv->pg.bin_dir);
	bool again = pgu->locate_again_ms != 0 && clock_boot_ms() >= pgu->locate_again_ms;
	bool due =
		(u != NULL || pgu->upgraded_before) && (again || !str_eq(wanted, pgu->located_for));
	if (due && !pgu->locating) {
		struct host_cmd cmd = HOST_CMD_INIT;
		memcpy(pgu->located_for, wanted, sizeof(wanted));
		pgu_command(srv, "locate", u, NULL, &cmd);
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
	json_auto_t *value = pgu_encode(u);
	AUTO_FREE char *text = value != NULL ? json_compact(value) : NULL;
	struct dcs_op op = { .kind = DCS_SET_PG_UPGRADE,
		.value = text,
		.when = u->version != 0 ? dcs_at(u->version) : DCS_ABSENT,
		.leader_only = leader_only };
	if (text != NULL)
		return dcs_submit(srv->store->dcs, &op, fn, arg);
	fn(&(struct dcs_event){ .kind = op.kind, .outcome = DCS_DENIED, .text = "out of memory" },
		arg);
	return 0;
}

static void on_written(const struct dcs_event *e, void *arg)
{
	struct pgu *pgu = arg;
	pgu->writing = false;
	if (e->outcome != DCS_OK)
		pgu->written_version = 0;
	store_answered(pgu->srv->store, e->outcome);
	if (e->outcome != DCS_CONFLICT)
		store_complain(pgu->srv->store, e);
}

static void change(struct pgu *pgu, const struct pg_upgrade *u, bool leader_only)
{
	if (pgu->writing || pgu->written_version == u->version)
		return;
	pgu->writing = true;
	pgu->written_version = u->version;
	pgu_write(pgu->srv, u, leader_only, on_written, pgu);
}

void pgu_set_phase(struct server *srv, const struct ha_action *a)
{
	struct pgu *pgu = srv->pg_upgrade;
	struct pg_upgrade u = srv->store->c->pg_upgrade;
	if (u.phase == PGU_UPGRADING && a->pg_upgrade.phase == PGU_UPGRADED) {
		memcpy(u.new_system_id, pgu->new_system_id, sizeof(u.new_system_id));
		u.upgrade_ms = pgu->upgrade_ms;
	}
	u.phase = a->pg_upgrade.phase;
	memcpy(u.reason, a->pg_upgrade.reason, sizeof(u.reason));
	change(pgu, &u, a->pg_upgrade.leader_only);
}

static void record_analysis(struct pgu *pgu, const struct pg_upgrade *now)
{
	pgu->analysis_unrecorded &= now != NULL && pgu_is_new(now) && !now->analyzed;
	if (!pgu->analysis_unrecorded)
		return;
	struct pg_upgrade u = *now;
	u.analyzed = true;
	if (pgu->facts.steps[PGU_STEP_ANALYZE].outcome != STEP_OK)
		memcpy(u.reason, pgu->facts.error, sizeof(u.reason));
	change(pgu, &u, false);
}

void pgu_snapshot(struct server *srv)
{
	struct pgu *pgu = srv->pg_upgrade;
	const struct pg_upgrade *u = &srv->store->c->pg_upgrade;
	if (pgu == NULL ||
		(u->version == pgu->version && u->id == pgu->id && u->phase == pgu->phase))
		return;
	if (u->id != pgu->id) {
		memset(pgu->facts.steps, 0, sizeof(pgu->facts.steps));
		pgu->analysis_tries = 0;
	}
	if (u->id != pgu->id || u->phase != pgu->phase) {
		pgu->facts.phase_since_ms = clock_boot_ms();
		pgu->facts.steps[PGU_STEP_KEYS].outcome = STEP_NOT_RUN;
		pgu->facts.steps[PGU_STEP_DISCARD].outcome = STEP_NOT_RUN;
		if (pgu->beside_runs && pgu->beside_step == PGU_STEP_PREPARE)
			host_job_cancel(&srv->host, pgu->beside_job);
	}
	pgu->id = u->id;
	pgu->phase = u->phase;
	pgu->version = u->version;
	/* A version can come again, for example after pgregentctl remove. */
	if (u->version != pgu->written_version)
		pgu->written_version = 0;
	turn_want(srv->g, "major upgrade");
}

/* ---- steps ---- */

void pgu_step_ended(struct pgu *pgu, enum pgu_step step, enum step_outcome outcome, const char *why)
{
	pgu->facts.steps[step].outcome = outcome;
	pgu->facts.steps[step].ended_ms = clock_boot_ms();
	if (pgu->facts.steps[step].first_ms == 0)
		pgu->facts.steps[step].first_ms = clock_boot_ms();
	if (outcome != STEP_OK)
		utf8_copy(pgu->facts.error, sizeof(pgu->facts.error), why);
}

static const char *const beside_modes[] = {
	[PGU_STEP_PREPARE] = "prepare", [PGU_STEP_ANALYZE] = "analyze", [PGU_STEP_CLEAN] = "clean"
};

static void on_beside(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgu *pgu = arg;
	json_auto_t *doc = pgu_response(r->data, r->data_len, r->text);
	enum step_outcome outcome = step_outcome_of(doc);
	(void)h;
	pgu->beside_runs = false;
	turn_want(pgu->srv->g, "major upgrade");
	if (pgu->beside_id != pgu->id || r->cancelled)
		return;
	if (outcome != STEP_OK)
		log_warning("major upgrade: step %s failed: %s", beside_modes[pgu->beside_step],
			json_path_str(doc, "error"));
	/* The rules start the step again when the server accepts connections. */
	if (pgu->beside_step == PGU_STEP_ANALYZE && outcome == STEP_TRY_AGAIN &&
		++pgu->analysis_tries < ANALYSIS_TRIES)
		return;
	pgu_step_ended(pgu, pgu->beside_step, outcome, json_path_str(doc, "error"));
	/* After a change of leader the next one runs ANALYZE again. */
	pgu->analysis_unrecorded |= pgu->beside_step == PGU_STEP_ANALYZE &&
				    (outcome == STEP_OK || pgu->srv->probe.facts.valid);
}

void pgu_run_beside(struct server *srv, enum pgu_step step)
{
	struct pgu *pgu = srv->pg_upgrade;
	struct host_cmd cmd = HOST_CMD_INIT;
	char name[32];
	if (pgu->beside_runs)
		return;
	pgu->beside_runs = true;
	pgu->beside_step = step;
	pgu->beside_id = pgu->id;
	snprintf(name, sizeof(name), "pg-upgrade %s", beside_modes[step]);
	pgu_command(srv, beside_modes[step], &srv->store->c->pg_upgrade, NULL, &cmd);
	pgu->beside_job = host_job(&srv->host, name, &cmd, "/", JOB_KEEP_STDOUT | JOB_DIES_WITH_US,
		step == PGU_STEP_PREPARE ? PREPARE_MS : 0, GRACE_MS, on_beside, pgu);
	host_cmd_done(&cmd);
}

/* A new worker has not started the process itself. The kernel keeps 15 bytes of its name. */
static bool pg_upgrade_runs(struct pgu *pgu, const struct pg_upgrade *u)
{
	const struct msg_pg_event *pg = &pgu->srv->host.pg;
	char name[32];
	if (pg->state == PG_PROC_NONE || pg->state == PG_PROC_FENCING)
		return false;
	bool started = pgu->task.co.active && pgu->task.step == PGU_STEP_RUN &&
		       pg->generation != pgu->task.generation;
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
	/* A hold that is still being made belongs to the task that waits for it. */
	if (pgu->task.co.active && pgu->task.step == PGU_STEP_STOP_LEADER)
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
