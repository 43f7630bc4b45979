/* See repair.h. Worker process. */
#include "worker/server/health/repair.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/core/utf8.h"
#include "worker/postgres/operations/clone/clone_check.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/postgres/operations/damage.h"
#include "worker/postgres/operations/lifecycle/trial_start.h"
#include "worker/postgres/operations/wal/wal_supply.h"
#include "worker/server/task/task.h"

struct repair {
	struct co co;
	struct server *srv;
	struct pgc conn;
	struct repair_order order; /* parameters of the last check that was started */
	uint64_t generation;	   /* the postmaster's generation when that check started */
	struct repair_facts facts;
	struct seq_wal_supply supply;
	struct seq_clone_check clone;
	struct seq_trial_start trial;
	pid_t restore_pid;
	char finding[480]; /* result of the last check of the upstream, as text */
};

struct repair *repair_new(struct server *srv)
{
	struct repair *r = calloc(1, sizeof(*r));
	if (r == NULL)
		return NULL;
	r->srv = srv;
	pgc_init(&r->conn, &srv->g->loop, "replica check");
	return r;
}

/* ---- checks of the upstream and of the source for a clone ---- */

static bool prepare_supply(struct repair *r)
{
	struct server *srv = r->srv;
	const struct pg_sql *f = &srv->probe.facts;
	struct seq_wal_supply *s = &r->supply;
	s->p = &srv->pg;
	s->conn = &r->conn;
	s->out = &r->facts;
	s->files = srv->files;
	s->restore_hangs = srv->g->mem->repair.fault == FAULT_RESTORE_HANGS;
	s->replay_lsn = f->valid ? f->replay_lsn : 0;
	s->receive_lsn = f->valid ? f->receive_lsn : 0;
	s->replay_timeline = srv->probe.replay_timeline;
	return task_target_of(srv, r->order.upstream, &s->upstream);
}

static bool prepare_clone(struct repair *r)
{
	struct seq_clone_check *s = &r->clone;
	s->p = &r->srv->pg;
	s->conn = &r->conn;
	memcpy(s->system_id, r->srv->store->c->init, sizeof(s->system_id));
	return task_target_of(r->srv, r->order.source, &s->source) &&
	       task_target_of(r->srv, r->order.leader, &s->leader);
}

static void check_step(struct co *co)
{
	struct repair *r = (struct repair *)co;
	CO_BEGIN(co);
	if (r->order.upstream[0] != '\0') {
		if (!prepare_supply(r))
			CO_RETURN(co, false, "%s has no address", r->order.upstream);
		co_call(co, &r->supply.co, seq_wal_supply_step);
		CO_WAIT(co);
		if (co->cancelled || r->facts.supply != SUPPLY_NONE || r->facts.obstacle[0] != '\0')
			CO_RETURN(co, co->ok, "%s", co->note);
	}
	if (r->order.source[0] == '\0' || !prepare_clone(r))
		CO_RETURN(co, true, "no clone is considered");
	co_call(co, &r->clone.co, seq_clone_check_step);
	CO_WAIT(co);
	r->facts.clone_safe = co->ok;
	if (!co->ok)
		utf8_copy(r->facts.obstacle, sizeof(r->facts.obstacle), co->note);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}

static void clear_response(struct repair_facts *f)
{
	f->supply = SUPPLY_UNKNOWN;
	f->has_archive = f->clone_safe = f->upstream_lacks_wal = false;
	f->detail[0] = f->obstacle[0] = '\0';
}

static const char *finding_of(const struct repair *r)
{
	switch (r->facts.supply) {
	case SUPPLY_LOCAL: return "PostgreSQL first replays the WAL that it already has";
	case SUPPLY_ARCHIVE: return "the next WAL is only in the archive";
	case SUPPLY_UPSTREAM:
		return "the upstream accepts a replication connection and has the WAL; PostgreSQL's log has the error of the WAL receiver";
	default: return r->co.result_text;
	}
}

const char *repair_last_finding(const struct server *srv)
{
	const struct repair *r = srv->repair;
	bool current = r->finding[0] != '\0' && str_eq(r->order.upstream, srv->pg.following);
	return current ? r->finding : "the upstream has not been checked yet";
}

bool repair_found_wal_needed(const struct server *srv)
{
	enum wal_supply supply = srv->repair->facts.supply;
	return supply != SUPPLY_UNKNOWN && supply != SUPPLY_LOCAL;
}

static void on_checked(struct co *co, void *arg)
{
	struct repair *r = arg;
	pgc_close(&r->conn);
	buf_done(&r->supply.identify.history);
	buf_done(&r->clone.identify.history);
	log_debug("check of the replica ended: %s", co->result_text);
	if (co->cancelled)
		clear_response(&r->facts);
	utf8_copy(r->finding, sizeof(r->finding), co->cancelled ? "" : finding_of(r));
	r->facts.serial = r->order.serial;
	turn_want(r->srv->g, "replica check");
}

void repair_follow(struct server *srv)
{
	struct repair *r = srv->repair;
	const struct ha_repair *m = &srv->g->mem->repair;
	pgctx_suspend_restore(&srv->pg, m->restore_suspended);
	bool new_server = r->generation != srv->host.pg.generation;
	if (co_busy(&r->co)) {
		bool outdated = !m->pending || m->order.serial != r->order.serial || new_server;
		if (outdated && r->co.active && !r->co.cancelled)
			co_cancel(&r->co);
		return;
	}
	if (!m->pending || m->order.serial == r->order.serial)
		return;
	if (new_server)
		r->supply.scan = (struct files_wal_scan){ .end = 0 };
	r->order = m->order;
	r->generation = srv->host.pg.generation;
	clear_response(&r->facts);
	co_start(&r->co, &srv->host, check_step, on_checked, r);
}

/* ---- the current state of the local standby ---- */

static void take_child(pid_t child, void *out)
{
	*(pid_t *)out = child;
}

/* If `pid` is the startup process, stores the PID of its child, which must be restore_command. */
static void find_restore_command(pid_t pid, void *out)
{
	pid_t child = 0;
	if (process_each_child(pid, take_child, &child) && child != 0 && process_is_startup(pid))
		*(pid_t *)out = child;
}

static void watch_restore_command(struct repair *r)
{
	const struct server *srv = r->srv;
	const struct pg_sql *f = &srv->probe.facts;
	pid_t pid = 0;
	bool may_restore = f->valid ? f->in_recovery && !f->receiver_streaming
				    : srv->pg.state == PG_STATE_STARTING;
	if (srv->host.pg.state == PG_PROC_RUNNING && may_restore)
		process_each_child(srv->host.pg.pid, find_restore_command, &pid);
	if (pid != r->restore_pid)
		r->facts.restore_since_ms = pid != 0 ? clock_boot_ms() : 0;
	r->restore_pid = pid;
}

/* Saves the error of a refused login if it indicates damaged data. libpq's prefix, which has the
 * server's address and "FATAL:", is removed. */
static void take_login_damage(struct repair *r)
{
	const struct probe *probe = &r->srv->probe;
	char text[sizeof(probe->trouble) + sizeof(probe->conn.detail) + 2];
	const char *message = strstr(probe->trouble, ":  ");
	r->facts.login_damage[0] = '\0';
	if (!probe->facts.refused)
		return;
	snprintf(text, sizeof(text), "%s%s%s", message != NULL ? message + 3 : probe->trouble,
		probe->conn.detail[0] != '\0' ? ": " : "", probe->conn.detail);
	if (damage_in_error(probe->said_state, text))
		utf8_copy(r->facts.login_damage, sizeof(r->facts.login_damage), text);
}

void repair_note_refused_check(struct server *srv, const char *error)
{
	struct repair_facts *f = &srv->repair->facts;
	const char *message = strstr(error, ":  ");
	utf8_copy(
		f->check_refusal, sizeof(f->check_refusal), message != NULL ? message + 3 : error);
}

const struct repair_facts *repair_facts_peek(struct server *srv)
{
	struct repair *r = srv->repair;
	struct repair_facts *f = &r->facts;
	const struct msg_pg_event *e = &srv->host.pg;
	f->exit_failed = e->exit_class == EXIT_CLASS_CODE && e->exit_code != 0;
	utf8_copy(f->start_error, sizeof(f->start_error),
		str_starts(srv->pg.last_error, START_EXITED) ? "" : srv->pg.last_error);
	f->trial_damage = r->trial.damage;
	memcpy(f->trial_error, r->trial.error, sizeof(f->trial_error));
	take_login_damage(r);
	watch_restore_command(r);
	return f;
}

struct co *repair_prepare_trial(struct server *srv, int64_t timeout_ms)
{
	srv->repair->trial = (struct seq_trial_start){ .p = &srv->pg, .timeout_ms = timeout_ms };
	return &srv->repair->trial.co;
}
