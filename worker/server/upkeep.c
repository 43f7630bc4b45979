/* See upkeep.h. Worker process. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/ha/base/app_name.h"
#include "worker/postgres/operations/clone/bootstrap.h"
#include "worker/postgres/config/sync_names.h"
#include "worker/server/observe.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/task/task.h"
#include "worker/server/upkeep.h"

struct upkeep {
	struct seq_reload reload;
	bool reload_again, reload_forced; /* whether a reload is deferred, and its `force` flag */
	int64_t reload_failed_ms;	  /* when the last reload failed; 0 = it did not fail */
	struct seq_follow follow;
	int64_t reload_ended_ms;
	bool setting_aside; /* the data directory is being renamed */
};

struct upkeep *upkeep_new(void)
{
	return calloc(1, sizeof(struct upkeep));
}

static void on_follow_reload(struct co *co, void *arg)
{
	struct server *srv = arg;
	if (!co->result_ok)
		log_warning("could not follow the new upstream: %s", co->result_text);
	probe_ask(&srv->probe);
}

void upkeep_follow(struct server *srv, const struct ha_follow *to)
{
	if (co_busy(&srv->upkeep->follow.co))
		return;
	struct pg_target target;
	if (!task_target_of(srv, to->target, &target)) {
		log_warning("%s has no address: keeping the current upstream", to->target);
		return;
	}
	srv->upkeep->follow = (struct seq_follow){
		.p = &srv->pg, .role = to->role, .target = target, .reload_only = true
	};
	co_start(&srv->upkeep->follow.co, &srv->host, seq_follow_step, on_follow_reload, srv);
}

void upkeep_catch_up(struct server *srv)
{
	if (!srv->upkeep->reload_again)
		return;
	bool force = srv->upkeep->reload_forced;
	srv->upkeep->reload_again = srv->upkeep->reload_forced = false;
	upkeep_reload(srv, force);
}

static void on_reload(struct co *co, void *arg)
{
	struct server *srv = arg;
	bool failed = !co->result_ok && !co->cancelled;
	srv->upkeep->reload_failed_ms = failed ? clock_boot_ms() : 0;
	if (failed)
		log_warning("could not reload PostgreSQL: %s", co->result_text);
	srv->upkeep->reload_ended_ms = clock_boot_ms();
	probe_ask(&srv->probe);
	stale_member(srv->g);
	stale_page(srv->g);
	upkeep_catch_up(srv);
}

/* Whether a new worker has yet to learn if PostgreSQL is running, or in which role. */
static bool server_open(const struct server *srv)
{
	return !srv->host.told ||
	       (srv->host.pg.state == PG_PROC_RUNNING && srv->pg.role == PG_ROLE_UNINITIALIZED);
}

static void reload(struct server *srv, bool force, bool quiet)
{
	/* Leave the reload to upkeep_catch_up() if it cannot run yet. In particular, a new agent
	 * must first check that no other agent uses its member name. Otherwise it could overwrite
	 * the configuration of a server that another agent, such as Patroni, still manages. */
	if (co_busy(&srv->upkeep->reload.co) || srv->task == TASK_BOOTSTRAP ||
		srv->task == TASK_POST_BOOTSTRAP || peers_name_open(srv->peers) ||
		server_open(srv)) {
		srv->upkeep->reload_again = true;
		srv->upkeep->reload_forced |= force;
		return;
	}
	/* Skip the reload if PostgreSQL is down or in a major upgrade. The next start writes the
	 * configuration anyway. */
	if (srv->host.pg.state != PG_PROC_RUNNING || pgu_runs(srv))
		return;
	srv->upkeep->reload =
		(struct seq_reload){ .p = &srv->pg, .force = force, .no_callback = quiet };
	co_start(&srv->upkeep->reload.co, &srv->host, seq_reload_step, on_reload, srv);
}

void upkeep_reload(struct server *srv, bool force)
{
	reload(srv, force, false);
}

bool upkeep_reloading(const struct server *srv)
{
	return co_busy(&srv->upkeep->reload.co) || srv->upkeep->reload_again;
}

void upkeep_found(struct server *srv)
{
	/* Apply this agent's configuration, which changes nothing if the files already match. In
	 * maintenance mode, only run a reload that was already requested. */
	srv->upkeep->reload_again |= !srv->g->set.pause;
	upkeep_catch_up(srv);
}

void upkeep_reload_new(struct server *srv)
{
	bool force = srv->upkeep->reload_again;
	srv->upkeep->reload_again = srv->upkeep->reload_forced = false;
	/* Skip the on_reload callback: this reload is part of the bootstrap, which ran on_start. */
	reload(srv, force, true);
}

/* Whether a reload failed within the last loop_wait. Each reload triggers a state query, whose
 * result calls upkeep_role(). A lasting error, such as a full disk, would otherwise be retried in a
 * tight loop. */
static bool reload_failed_now(const struct server *srv)
{
	int64_t failed_ms = srv->upkeep->reload_failed_ms;
	return failed_ms != 0 && clock_boot_ms() - failed_ms < srv->g->set.loop_wait_ms;
}

void upkeep_role(struct server *srv)
{
	const struct pgctx *p = &srv->pg;
	bool standby = p->role == PG_ROLE_REPLICA || p->role == PG_ROLE_STANDBY_LEADER;
	if (srv->task != TASK_NONE || p->state != PG_STATE_RUNNING || !srv->probe.facts.valid ||
		srv->probe.facts.in_recovery != standby || co_busy(&srv->upkeep->reload.co) ||
		p->written_role == PG_ROLE_UNINITIALIZED || reload_failed_now(srv) ||
		!render_roles_differ(p, p->written_role, p->role))
		return;
	log_info("wrote the settings for role %s", pg_role_word(p->role));
	reload(srv, false, true); /* skips the on_reload callback, as on_role_change has run */
}

/* Formats synchronous_standby_names. Member names are converted as PostgreSQL converts
 * application_name, which replaces non-ASCII bytes. */
static bool write_ssn(struct server *srv, const struct ha_ssn *ssn, const char (*names)[LIMIT_NAME],
	unsigned count, struct buf *out)
{
	char shown[LIMIT_SYNC_NAMES][LIMIT_NAME];
	int32_t version = srv->probe.facts.server_version;
	for (unsigned i = 0; i < count; i++) {
		if (i == LIMIT_SYNC_NAMES || !app_name(names[i], version, shown[i]))
			return false;
	}
	return sync_names_write(
		(const char(*)[LIMIT_NAME])shown, count, ssn->n, ssn->quorum, version, out);
}

void upkeep_set_ssn(struct server *srv, const struct ha_ssn *ssn, const char (*names)[LIMIT_NAME],
	unsigned count)
{
	AUTO(buf) text = BUF_INIT(sizeof(srv->pg.ssn) - 1);
	bool was_managed = srv->pg.ssn_managed;
	char was[sizeof(srv->pg.ssn)];
	memcpy(was, srv->pg.ssn, sizeof(was));
	bool ok = true;
	pgctx_know_ssn(&srv->pg);
	if (ssn->managed) {
		static const char star[1][LIMIT_NAME] = { "*" };
		if (ssn->placeholder)
			ok = sync_names_write(star, 1, ssn->n > 0 ? ssn->n : 1, ssn->quorum,
				srv->probe.facts.server_version, &text);
		else if (count > 0)
			ok = write_ssn(srv, ssn, names, count, &text);
	}
	if (!ok || !pgctx_set_ssn(&srv->pg, ssn->managed, buf_str(&text))) {
		log_error("synchronous_standby_names: the list is too long");
		return;
	}
	/* An unchanged value needs no reload, unless PostgreSQL reports a different one, as after a
	 * manual edit or a failed reload. */
	bool differs = ssn->managed && srv->probe.facts.valid &&
		       strcmp(srv->probe.facts.synchronous_standby_names, srv->pg.ssn) != 0;
	bool changed = was_managed != srv->pg.ssn_managed || strcmp(was, srv->pg.ssn) != 0;
	if (!changed && !differs)
		return;
	log_info("synchronous_standby_names = '%s'%s", srv->pg.ssn,
		ssn->managed ? "" : " (the user's own)");
	/* Reload without delay, because commits may be waiting for the new value. Only one reload
	 * runs at a time, and each sleeps after its SIGHUP before it reads pending_restart. So
	 * cancel a sleeping reload, and force the new one, which reads pending_restart instead. */
	bool supersedes = changed && srv->upkeep->reload.sleeps;
	upkeep_reload(srv, supersedes);
	if (supersedes)
		co_cancel(&srv->upkeep->reload.co);
}

bool upkeep_ssn_on_its_way(const struct server *srv)
{
	const struct upkeep *u = srv->upkeep;
	const struct pg_sql *f = &srv->probe.facts;
	bool differs =
		srv->pg.ssn_managed && strcmp(f->synchronous_standby_names, srv->pg.ssn) != 0;
	/* The previous worker may have written a value that only this worker's first reload
	 * applies. */
	bool inherited = !srv->pg.files_in_force || u->reload.first;
	return f->valid && (differs || inherited) &&
	       (upkeep_reloading(srv) || f->asked_at_ms < u->reload_ended_ms);
}

static void on_mark_written(struct host *h, const struct host_reply *r, void *arg)
{
	(void)h;
	(void)arg;
	if (r->code != ANSWER_OK)
		log_warning("could not update the data directory's progress marker: %s", r->text);
}

void upkeep_clear_mark(struct server *srv)
{
	/* Discard the results of commands that a previous worker ran on the data directory, such as
	 * pg_rewind. A new worker adopts such a result instead of running the command again, so a
	 * later operation would otherwise get an outdated result. */
	host_jobs_forget(&srv->host);
	host_files(&srv->host, FILES_MARK, 0, 0, 0, PG_MARK_NONE, NULL, 0, 30000, on_mark_written,
		srv);
	observe_mark_cleared(srv);
}

void upkeep_note_own_wal(struct server *srv)
{
	host_files(&srv->host, FILES_WRITE_ATOMIC, 0, 0, 0, 0, OWN_WAL_FILE, sizeof(OWN_WAL_FILE),
		30000, on_mark_written, srv);
}

void upkeep_clear_own_wal(struct server *srv)
{
	host_files(&srv->host, FILES_REMOVE, 0, 0, 0, 0, OWN_WAL_FILE, sizeof(OWN_WAL_FILE), 30000,
		on_mark_written, srv);
}

void upkeep_mark_failed(struct server *srv)
{
	host_files(&srv->host, FILES_MARK, 0, 0, FILES_DIR_DISPOSABLE, PG_MARK_BOOTSTRAP, NULL, 0,
		30000, on_mark_written, srv);
}

static void on_set_aside(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	(void)h;
	srv->upkeep->setting_aside = false;
	if (r->code == ANSWER_OK)
		upkeep_clear_mark(srv);
	else
		/* Keep the progress marker, so that the next start sees that the data is
		 * incomplete. */
		log_error("could not rename the data directory: %s", r->text);
	srv->up->set_aside(srv->arg);
}

void upkeep_set_aside(struct server *srv)
{
	struct err err = ERR_INIT;
	if (!bootstrap_may_set_aside(&srv->pg, "the bootstrap has failed", &err)) {
		log_error("could not rename the data directory: %s", err.text);
		return;
	}
	srv->upkeep->setting_aside = true;
	host_files(&srv->host, FILES_RENAME_FAILED, 0, 0, FILES_DIR_DISPOSABLE, 0, NULL, 0, 60000,
		on_set_aside, srv);
}

bool upkeep_setting_aside(const struct server *srv)
{
	return srv->upkeep->setting_aside;
}

void upkeep_callback(struct server *srv, enum ha_callback cb, enum pg_role role)
{
	static const char *const names[] = { "", "on_start", "on_stop", "on_restart",
		"on_role_change", "on_reload" };
	if (cb != CB_NONE && (unsigned)cb < ARRAY_LEN(names))
		control_callback(&srv->pg, names[cb], role);
}
