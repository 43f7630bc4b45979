/* See observe.h. Worker process. */
#include "worker/server/observe.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/postgres/process_state.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/health/checksums.h"
#include "worker/server/health/disk_watch.h"
#include "worker/server/errand.h"
#include "worker/server/health/hang.h"
#include "worker/server/task/opening.h"
#include "worker/server/recovering.h"
#include "worker/server/stop_record.h"
#include "worker/server/upkeep.h"
#include "worker/server/wal_end.h"
#include "worker/store/keeper.h"

#define FACTS_MS	 60000 /* timeout for pgregent-files; long, as the disk may be slow */
#define PROMOTION_ASK_MS 200
/* A standby must regularly prove to the supervisor that it is in recovery, normally with the HA
 * cycle's query. If the cycle is this late, for example because the previous cycle still waits for
 * a response, proof_timer sends the query instead. */
#define CYCLE_LATE_MS 100

static bool has_postmaster(const struct server *srv)
{
	return srv->host.pg.state == PG_PROC_RUNNING || srv->host.pg.state == PG_PROC_STOPPING;
}

static void send_proof(struct server *srv, enum proof_kind kind, int64_t at_ms)
{
	struct msg_proof m = {
		.generation = srv->host.pg.generation, .at_ms = at_ms, .kind = kind
	};
	struct keeper_event proof = { .kind = KEEPER_PROOF };
	link_send(srv->g, MSG_PROOF, 0, &m, NULL, 0, NULL, 0);
	srv->last_proof_ms = at_ms;
	srv->last_proof_generation = m.generation;
	/* Notify the lease manager last. It may be waiting for this proof before it tells the
	 * supervisor that maintenance mode has ended. From then on, the supervisor stops or fences
	 * a PostgreSQL that has neither a lease nor a recent proof. */
	keeper_event(srv->store, &proof);
}

/* ---- files ---- */

static void on_history(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	(void)h;
	srv->history_asked = false;
	if (r->code != ANSWER_OK)
		return;
	size_t n = r->data_len / sizeof(struct history_row);
	struct history_row *rows = malloc(n * sizeof(*rows) + 1);
	if (rows == NULL)
		return;
	memcpy(rows, r->data, n * sizeof(*rows));
	free(srv->history);
	srv->history = rows;
	srv->history_count = (unsigned)n;
	srv->history_tli = srv->history_asked_tli;
	turn_want(srv->g, "history file");
}

static void ask_history(struct server *srv)
{
	int64_t tli = srv->probe.facts.valid	 ? srv->probe.facts.timeline
		      : srv->files.control.valid ? srv->files.control.checkpoint_tli
						 : 0;
	if (tli <= 1 || tli == srv->history_tli || srv->history_asked)
		return;
	srv->history_asked = true;
	srv->history_asked_tli = tli;
	host_files(&srv->host, FILES_HISTORY, 0, 0, 0, (uint64_t)tli, NULL, 0, FACTS_MS, on_history,
		srv);
}

void observe_shut_down(struct server *srv, const struct pg_files *f)
{
	if (srv->host.pg.state == PG_PROC_STOPPING && f->control.valid &&
		f->control.state == PG_DB_SHUTDOWNED)
		send_proof(srv, PROOF_SHUTDOWN_CONTROL, f->read_at_ms);
}

static void on_next_history(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	(void)h;
	srv->next_history_asked = false;
	if (r->code != ANSWER_OK)
		return;
	srv->next_history_tli = srv->next_history_asked_tli;
	turn_want(srv->g, "next timeline");
}

/* In a standby cluster, checks pg_wal for the history file of the timeline after the leader's. That
 * file shows that the remote primary was replaced. It appears even if this member has diverged,
 * because the walreceiver fetches history files before it tries to stream (F5). */
static void ask_next_history(struct server *srv)
{
	const struct member *leader = cluster_leader_peek(srv->store->c);
	if (!srv->g->set.standby_cluster || leader == NULL || leader->timeline <= 0 ||
		srv->next_history_tli == leader->timeline + 1 || srv->next_history_asked)
		return;
	srv->next_history_asked = true;
	srv->next_history_asked_tli = leader->timeline + 1;
	host_files(&srv->host, FILES_HISTORY, 0, 0, 0, (uint64_t)srv->next_history_asked_tli, NULL,
		0, FACTS_MS, on_next_history, srv);
}

/* While PostgreSQL cannot be queried, uses pg_control to prove to the supervisor that the server is
 * in recovery or has shut down. */
static void prove_by_control(struct server *srv, int64_t at_ms)
{
	const struct pg_files *f = &srv->files;
	if (!has_postmaster(srv) || srv->probe.facts.valid || !f->control.valid)
		return;
	observe_shut_down(srv, f);
	if (srv->host.pg.promote_sent)
		return;
	/* A promote file rules out the proof: pg_control shows recovery until the promotion
	 * ends. */
	bool recovery = (f->control.state == PG_DB_IN_ARCHIVE_RECOVERY ||
				f->control.state == PG_DB_SHUTDOWNED_IN_RECOVERY) &&
			!f->promote;
	if (recovery && f->standby_signal)
		send_proof(srv, PROOF_RECOVERY_CONTROL, at_ms);
}

static void take_files(struct server *srv, const struct pg_files *f)
{
	/* If the system identifier has changed, as in a major upgrade, forget the old timelines. */
	uint64_t known_id;
	if (f->control.valid && str_to_u64(srv->system_id, &known_id) &&
		known_id != f->control.system_id)
		srv->history_tli = srv->history_count = srv->claimed_tli = 0;
	/* Forget the history if the data directory is empty, because the next clone may have
	 * another system identifier. The comparison with system_id would miss that change, because
	 * an empty directory clears system_id. */
	if (f->dir_empty || !f->dir_exists)
		srv->history_tli = srv->history_count = 0;
	srv->files = *f;
	/* A stopped server must not start while it may be the kept replica of a major upgrade. */
	srv->files.valid = !f->control.valid || pgu_files_known(srv) || has_postmaster(srv);
	srv->probe.major = srv->files.major;
	pgctx_set_major(&srv->pg, srv->files.major);
	if (srv->files.control.valid && srv->files.control.system_id != 0)
		snprintf(srv->system_id, sizeof(srv->system_id), "%llu",
			(unsigned long long)srv->files.control.system_id);
	else if (srv->files.dir_empty || !srv->files.dir_exists)
		srv->system_id[0] = '\0';
	prove_by_control(srv, srv->files.read_at_ms);
}

static void runs_without_us(struct server *srv);

static void files_told(struct server *srv)
{
	srv->files_asked = false;
	runs_without_us(srv);
	wal_end_find(srv);
	turn_facts(srv->g, FACT_FILES);
}

static void on_control(struct co *co, void *arg)
{
	struct server *srv = arg;
	(void)co;
	srv->control_runs = false;
	take_files(srv, &srv->control.files);
	files_told(srv);
}

static void on_files(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	struct pg_files f;
	if (r->code == ANSWER_OK && r->data_len == sizeof(f)) {
		memcpy(&f, r->data, sizeof(f));
		f.read_at_ms = srv->files_asked_ms;
		srv->up->mark_read(f.mark, srv->arg);
		/* Run pg_controldata if pgregent-files does not know the format of pg_control. */
		if (control_job_due(&f)) {
			/* Drop this response if pg_controldata still runs for an earlier one. Its
			 * output would otherwise get this read_at_ms and seem newer than it is. */
			if (srv->control_runs)
				return;
			srv->control_runs = true;
			srv->control.p = &srv->pg;
			srv->control.files = f;
			co_start(&srv->control.co, h, seq_control_step, on_control, srv);
			return;
		}
		take_files(srv, &f);
	} else if (r->code != ANSWER_TIMEOUT || !has_postmaster(srv)) {
		/* Only a running server keeps the last result, so that a stalled disk blocks no HA
		 * cycle. Without one, a task may have changed the directory since. */
		if (!r->no_helper) /* a restart of pgregent-files needs no warning here */
			turn_note(srv->g, LOG_WARNING, "data directory: %s", r->text);
		srv->files.valid = false;
	}
	files_told(srv);
}

void observe_files_new(struct server *srv)
{
	disk_watch_files_new(srv);
	srv->files_asked = false;
}

static void ask_files(struct server *srv)
{
	if (srv->files_asked)
		return;
	srv->files_asked = true;
	srv->files_asked_ms = clock_boot_ms();
	host_files(&srv->host, FILES_PROBE, 0, 0, 0, 0, NULL, 0, FACTS_MS, on_files, srv);
}

/* ---- PostgreSQL ---- */

/* Records that PostgreSQL is running, even if its start was earlier reported as failed. */
static void accepts_connections(struct server *srv)
{
	enum pg_state state = srv->pg.state;
	if (srv->pg.accept_due) /* the task that started PostgreSQL did not see it become ready */
		control_accepted(&srv->pg);
	else if (state == PG_STATE_STARTING || state == PG_STATE_START_FAILED ||
		 state == PG_STATE_RESTART_FAILED)
		pgctx_set_state(&srv->pg, PG_STATE_RUNNING);
}

/* Sets role and state for a running PostgreSQL that this worker did not start. */
static void take_over(struct server *srv, bool in_recovery)
{
	srv->pg_seen = true;
	if (srv->pg.role != PG_ROLE_STANDBY_LEADER || !in_recovery)
		pgctx_set_role(&srv->pg, in_recovery ? PG_ROLE_REPLICA : PG_ROLE_PRIMARY);
	pgctx_set_state(&srv->pg, PG_STATE_RUNNING);
	upkeep_found(srv);
}

/* Recognizes a running PostgreSQL that the worker cannot log in to, for example because of
 * max_connections or a wrong password. The evidence is the server's refusal of the login, or the
 * status in postmaster.pid. The role comes from pg_control. Without this, a running primary would
 * count as starting, and be stopped after primary_start_timeout (I3). */
static void runs_without_us(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct pg_files *files = &srv->files;
	bool says_so = files->valid && files->open_pid != 0 && files->open_pid == srv->host.pg.pid;
	if (f->valid || f->rejecting || f->failed_since_ms == 0 || srv->task != TASK_NONE ||
		srv->host.pg.state != PG_PROC_RUNNING || !(f->refused || says_so))
		return;
	if (srv->pg_seen) {
		accepts_connections(srv);
	} else if (files->valid && files->control.valid) {
		bool writes = files->control.state == PG_DB_IN_PRODUCTION &&
			      !files->standby_signal && !files->recovery_signal;
		take_over(srv, !writes && !srv->host.pg.promote_sent);
	}
}

static void on_promotion_due(struct loop *l, void *arg)
{
	struct server *srv = arg;
	(void)l;
	probe_ask(&srv->probe);
}

/* Polls PostgreSQL while a promotion continues after its task has ended, so that an HA cycle runs
 * as soon as the promotion finishes. */
static void follow_promotion(struct server *srv)
{
	bool before = srv->promotion_lasts;
	srv->promotion_lasts = srv->task == TASK_NONE && srv->pg.role == PG_ROLE_PROMOTED &&
			       srv->probe.facts.in_recovery;
	if (srv->promotion_lasts)
		loop_timer_set(&srv->g->loop, &srv->promotion_timer,
			clock_boot_ms() + PROMOTION_ASK_MS, on_promotion_due, srv);
	else if (before)
		turn_want(srv->g, "promotion ended");
}

static void find_startup(pid_t child, void *arg)
{
	struct server *srv = arg;
	if (srv->startup_pid == 0 && process_is_startup(child))
		srv->startup_pid = child;
}

int64_t observe_startup_cpu_ms(struct server *srv)
{
	pid_t postmaster = srv->host.pg.pid;
	if (!srv->host.pg.promote_sent || !srv->probe.facts.in_recovery)
		return 0;
	if (process_cpu_ms(postmaster, srv->startup_pid) == 0) {
		srv->startup_pid = 0;
		process_each_child(postmaster, find_startup, srv);
	}
	return process_cpu_ms(postmaster, srv->startup_pid);
}

static void on_probe(struct probe *p, void *arg)
{
	struct server *srv = arg;
	const struct pg_sql *f = &p->facts;
	if (f->valid || f->rejecting || f->refused)
		hang_answered(srv);
	if (f->valid) {
		hang_spare_question(srv);
		if (f->in_recovery && !srv->host.pg.promote_sent)
			send_proof(srv, PROOF_RECOVERY_SQL, f->asked_at_ms);
		if (srv->task == TASK_NONE)
			accepts_connections(srv);
		if (!srv->pg_seen)
			take_over(srv, f->in_recovery);
		if (!f->in_recovery)
			control_writable(&srv->pg);
		follow_promotion(srv);
		pgctx_observe_ssn(&srv->pg, f->synchronous_standby_names);
		errand_reach_checkpointer(srv);
		upkeep_role(srv);
	} else if (f->failed_since_ms != 0 && has_postmaster(srv)) {
		/* The query failed, but pg_control may still show that the server is in
		 * recovery. */
		ask_files(srv);
		runs_without_us(srv);
	}
	wal_end_find(srv);
	opening_probed(srv);
	recovering_probed(srv);
	srv->up->probed(srv->arg);
	turn_facts(srv->g, FACT_SQL);
}

static void on_pg(struct host *h, void *arg)
{
	struct server *srv = arg;
	const struct msg_pg_event *e = &h->pg;
	static const char *const states[] = { "none", "starting", "running", "stopping",
		"fencing" };
	if (e->state != srv->seen_state || e->generation != srv->seen_generation)
		log_info("postmaster %s pid=%d generation=%llu%s%s",
			e->state < 5 ? states[e->state] : "?", e->pid,
			(unsigned long long)e->generation, e->text[0] != '\0' ? " " : "", e->text);
	/* A query to a postmaster that has ended gets no response. */
	if (e->state != srv->seen_state &&
		(e->state == PG_PROC_FENCING || e->state == PG_PROC_NONE))
		wake_forget_facts(srv->g);
	srv->seen_state = e->state;
	if (e->generation != srv->seen_generation) {
		srv->seen_generation = e->generation;
		errand_new_server(srv);
		srv->promotion_lasts = false;
		/* A rewind may have removed the history files, and a later promotion can then use
		 * the same timeline ID with another switch point. */
		srv->next_history_tli = srv->history_tli = srv->history_count = 0;
		/* If a task started this postmaster, that task sets the role and state. Otherwise
		 * take_over() sets them. No task started the postmaster if the supervisor adopted
		 * it (kind 0), if no task runs, or if the task is only the divergence check. */
		srv->pg_seen =
			srv->task != TASK_NONE && srv->task != TASK_REWIND_CHECK && e->kind != 0;
		if (!srv->pg_seen)
			pgctx_set_accept_due(&srv->pg, false);
	}
	bool runs = e->state == PG_PROC_RUNNING || e->state == PG_PROC_STOPPING;
	probe_set_generation(&srv->probe, runs ? e->generation : 0);
	if (runs && !srv->pg_seen && srv->pg.state != PG_STATE_STARTING)
		pgctx_set_state(&srv->pg, PG_STATE_STARTING);
	srv->files.valid = srv->files.valid && runs;
	hang_watch(srv);
	opening_watch(srv);
	co_pg_changed(h);
	turn_want(srv->g, "postmaster");
	stale_page(srv->g);
}

static bool needs_proofs(const struct server *srv)
{
	return has_postmaster(srv) && srv->host.pg.kind != PG_START_PRIMARY &&
	       !srv->host.pg.promote_sent;
}

bool observe_unproven(const struct server *srv)
{
	return needs_proofs(srv) &&
	       (srv->last_proof_generation != srv->host.pg.generation ||
		       clock_boot_ms() - srv->last_proof_ms >= link_ttl_ms(srv->g) / 4);
}

/* Every ttl/2, the supervisor needs a proof that the local standby is still in recovery. Returns
 * whether the next HA cycle queries PostgreSQL early enough to provide the proof. If that query
 * yields no proof, proof_timer repeats it. */
static bool cycle_proves(const struct server *srv, int64_t now_ms)
{
	return srv->last_proof_generation == srv->host.pg.generation &&
	       srv->g->wake.next_run_ms > now_ms &&
	       srv->g->wake.next_run_ms <= srv->last_proof_ms + link_ttl_ms(srv->g) * 2 / 5;
}

static void on_proof_due(struct loop *l, void *arg)
{
	struct server *srv = arg;
	(void)l;
	if (observe_unproven(srv) && !cycle_proves(srv, clock_boot_ms()))
		probe_ask(&srv->probe);
}

void observe_keep_proving(struct server *srv)
{
	int64_t now_ms = clock_boot_ms(), at_ms = now_ms + link_ttl_ms(srv->g) / 10;
	if (!needs_proofs(srv))
		loop_timer_stop(&srv->g->loop, &srv->proof_timer);
	else if (cycle_proves(srv, now_ms))
		loop_timer_set(&srv->g->loop, &srv->proof_timer,
			srv->g->wake.next_run_ms + CYCLE_LATE_MS, on_proof_due, srv);
	else if (srv->proof_timer.at_ms == 0 || srv->proof_timer.at_ms > at_ms)
		loop_timer_set(&srv->g->loop, &srv->proof_timer, at_ms, on_proof_due, srv);
}

void observe_ask(struct server *srv)
{
	bool asked = has_postmaster(srv) && srv->probe.conn.params.count > 0 &&
		     srv->probe.generation != 0;
	hang_watch(srv);
	/* Choose which responses the HA cycle waits for. It does not wait for a hung PostgreSQL. It
	 * waits for pgregent-files only if PostgreSQL is down or no earlier result is valid, so
	 * that a stalled disk does not block decisions. */
	wake_due(srv->g, asked && !srv->hang.pulse.hung, !has_postmaster(srv) || !srv->files.valid);
	stop_record_read(srv);
	disk_watch_ask(srv); /* before ask_files(), so that the free space is known first */
	checksums_follow(srv);
	/* Check the data directory in every HA cycle, because PostgreSQL keeps responding after the
	 * directory has disappeared (A12). */
	ask_files(srv);
	if (asked) {
		const struct cluster *c = srv->store->c;
		srv->probe.want_slots = srv->g->set.use_slots;
		srv->probe.in_switchover = (c->failover_present && !c->failover_scheduled) ||
					   (srv->probe.in_switchover && srv->task == TASK_PROMOTE);
		probe_ask(&srv->probe);
	}
	ask_history(srv);
	ask_next_history(srv);
}

int64_t observe_timeline(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct cluster *c = srv->store->c;
	return f->timeline_unconfirmed && c != NULL && f->timeline < cluster_timeline(c)
		       ? 0
		       : f->timeline;
}

void observe_known(struct server *srv)
{
	srv->pg_seen = true;
}

void observe_mark_cleared(struct server *srv)
{
	srv->files.mark = PG_MARK_NONE;
}

void observe_init(struct server *srv)
{
	probe_init(&srv->probe, &srv->g->loop, on_probe, srv);
	recovering_init(srv);
	srv->pg.probe = &srv->probe;
	srv->host.on_pg = on_pg;
	srv->host.on_pg_arg = srv;
}
