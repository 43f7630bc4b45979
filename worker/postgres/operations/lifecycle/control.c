/* Start, follow, reload: sequences on the local server (stop.c and promote.c have the others).
 * Worker process; everything that blocks is asked of the supervisor or of pgregent-files. See
 * control.h. */
#include "worker/postgres/operations/lifecycle/control.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "common/config/load/setting.h"
#include "common/config/params.h"
#include "common/config/quantity.h"
#include "common/config/value.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/model/pgstate.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/client/state_query.h"
#include "worker/postgres/config/libraries.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/port_owner.h"

#define FILES_MS       30000
#define VERSION_MS     10000
#define START_ORDER_MS 10000 /* a start that the supervisor did not carry out by then is void */
/* Between looks at a server that starts or stops: whoever waits for the role wants to know at once,
 * but a recovery of hours need not be asked ten times a second. */
#define POLL_FIRST_MS	20
#define POLL_SOON_MS	100
#define POLL_SOON_TRIES 100
#define POLL_LAST_MS	500
#define PENDING_TRIES	5 /* a file with errors in it is never loaded */

/* ---- small things ---- */

bool control_split(struct host_cmd *cmd, const char *text)
{
	struct argv argv = ARGV_INIT;
	bool ok = argv_split(&argv, text) && !argv_failed(&argv);
	if (ok)
		host_cmd_take(cmd, &argv);
	argv_done(&argv);
	return ok;
}

const char *control_hook(const struct pgctx *p, const char *key)
{
	const char *t = json_string_value(json_object_get(p->pg, key));
	return t != NULL && t[0] != '\0' ? t : NULL;
}

void control_hook_start(struct co *co, const char *key, const char *text, int64_t timeout_ms)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	if (!control_split(&cmd, text)) {
		co_wake(co, co_ticket(co), false, "cannot be split into words");
		log_error("postgresql.%s: cannot be split into words: %s", key, text);
	} else {
		co_job(co, key, &cmd, JOB_LOG_OUTPUT | JOB_DIES_WITH_US, timeout_ms, 1000);
	}
}

/* The last one removed its lock files itself. */
static bool exited_cleanly(const struct pgctx *p)
{
	return p->h->pg.generation != 0 && p->h->pg.exit_class == EXIT_CLASS_CODE &&
	       p->h->pg.exit_code == 0;
}

/* ---- start ---- */

/* Where PostgreSQL says why it ended. */
static void log_place(const struct pgctx *p, char *out, size_t len)
{
	const json_t *params = json_object_get(p->pg, "parameters");
	AUTO(buf) text = BUF_INIT(LIMIT_PATH);
	bool collects = false;
	params_text(params_get(params, "logging_collector"), &text);
	if (!value_parse_bool(buf_str(&text), &collects) || !collects) {
		snprintf(out, len, "see its log lines above");
		return;
	}
	const char *dir = json_string_value(params_get(params, "log_directory"));
	dir = dir != NULL && dir[0] != '\0' ? dir : "log";
	bool below = dir[0] != '/';
	snprintf(out, len, "its log is in %.200s%s%s%.100s", below ? p->data_dir : "",
		below && p->bootstrapping ? ".failed" : "", below ? "/" : "", dir);
}

static void say_ended(struct co *co, const struct pgctx *p)
{
	char place[340];
	log_place(p, place, sizeof(place));
	co_say(co, START_EXITED " %s %d: PostgreSQL did not start, %s",
		p->h->pg.exit_class == EXIT_CLASS_CODE ? "with status" : "by signal",
		p->h->pg.exit_code, place);
}

static int64_t start_limit(const struct seq_start *s)
{
	if (s->timeout_ms != 0)
		return s->timeout_ms;
	json_t *t = json_object_get(s->p->pg, "pg_ctl_timeout");
	if (json_is_number(t))
		return json_number_value(t) > 0 ? duration_ms_of(json_number_value(t))
						: INT64_MAX / 4;
	return setting_default("postgresql.pg_ctl_timeout") * 1000;
}

static int64_t poll_ms(unsigned tries)
{
	if (tries > POLL_SOON_TRIES)
		return POLL_LAST_MS;
	int64_t ms = POLL_FIRST_MS << (tries < 3 ? tries : 3);
	return ms < POLL_SOON_MS ? ms : POLL_SOON_MS;
}

/* ALTER SYSTEM or an included file can override the libraries of postgresql.conf, but not those of
 * the command line. Each start reads the files again, so their later changes still take effect. */
static void add_commit_module(const struct seq_start *s, struct host_cmd *cmd)
{
	AUTO(buf) libraries = BUF_INIT(sizeof(s->libraries.value) * 2);
	if (s->libraries.name == NULL)
		return;
	libraries_add_commit_module(s->libraries.value, &libraries);
	if (!str_eq(buf_str(&libraries), s->libraries.value))
		host_cmd_argf(cmd, "--" LIBRARIES_SETTING "=%s", buf_str(&libraries));
}

/* PostgreSQL would start with its other addresses, and the agent could never reach it. */
static enum err_code check_own_address(const struct pgctx *p, struct err *err)
{
	struct pg_address own = p->address;
	char where[LIMIT_URL];
	snprintf(own.listen, sizeof(own.listen), "%s",
		str_eq(p->local_host, "localhost") ? "127.0.0.1" : p->local_host);
	if (own.listen[0] == '/' || !port_owner_find(&own, 0, false, where))
		return ERR_OK;
	return err_set(err, ERR_CONFLICT, 0, "another server has port %s on %s", own.port, where);
}

static void order_start(struct seq_start *s)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	struct err err = ERR_INIT;
	enum err_code rc = render_postmaster(s->p, s->role, &s->files.control, &cmd, &err);
	add_commit_module(s, &cmd);
	if (rc == ERR_OK)
		rc = check_own_address(s->p, &err);
	if (rc != ERR_OK)
		co_wake(&s->co, co_ticket(&s->co), false, err.text);
	else
		co_pg_start(&s->co,
			s->role == PG_ROLE_PRIMARY ? PG_START_PRIMARY : PG_START_STANDBY,
			s->lease_until_ms, &cmd, clock_boot_ms() + START_ORDER_MS);
}

/* Password, pg_hba or database: a new cluster that its superuser cannot enter is of no use. */
static bool login_refused(const struct probe *probe)
{
	const char *state = probe->conn.sqlstate;
	return probe->facts.refused && (str_starts(state, "28") || str_starts(state, "3D"));
}

void control_accepted(struct pgctx *p)
{
	pgctx_set_accept_due(p, false);
	pgctx_set_state(p, PG_STATE_RUNNING);
	if (p->callback_pending == CALLBACK_START)
		control_callback(p, "on_start", p->role);
	else if (p->callback_pending == CALLBACK_RESTART)
		control_callback(p, "on_restart", p->role);
	pgctx_set_callback(p, CALLBACK_START);
	/* The copies are of the files that the command left, until it is ours. */
	if (p->bootstrapping && p->custom_bootstrap)
		return;
	static const char names[] =
		"postgresql.conf\0postgresql.base.conf\0pg_hba.conf\0pg_ident.conf";
	AUTO(buf) tail = BUF_INIT(LIMIT_PATH * 2);
	buf_add(&tail, p->config_dir, strlen(p->config_dir) + 1);
	buf_add(&tail, names, sizeof(names));
	host_files(
		p->h, FILES_BACKUP_CONFIGS, 0, 0, 0, 0, tail.data, tail.len, FILES_MS, NULL, NULL);
}

/* Each successful start saves a copy, and PostgreSQL does not start without the file. */
static void restore_hba(struct seq_start *s)
{
	static const char name[] = "pg_hba.conf";
	AUTO(buf) tail = BUF_INIT(LIMIT_PATH * 2);
	buf_add(&tail, s->p->config_dir, strlen(s->p->config_dir) + 1);
	buf_add(&tail, name, sizeof(name));
	co_files(&s->co, FILES_RESTORE_CONFIGS, 0, 0, 0, tail.data, tail.len, FILES_MS);
}

/* A start as a standby erases what pg_control says of the last run. */
static bool must_note_own_wal(const struct seq_start *s)
{
	return s->p->own_wal && s->role != PG_ROLE_PRIMARY && !s->files.own_wal &&
	       pg_files_last_ran_as_primary(&s->files);
}

/* PostgreSQL takes a damaged record for the end of the WAL, and would serve without the later
 * commits (X350). */
static bool has_lost_wal(struct seq_start *s)
{
	char end[20], flushed[20];
	if (s->written.end.lsn == 0 || s->written.end.lsn >= s->flushed_lsn)
		return false;
	str_from_lsn(s->written.end.lsn, end);
	str_from_lsn(s->flushed_lsn, flushed);
	co_say(&s->co, "the valid WAL ends at %s, but %s was flushed: check the storage", end,
		flushed);
	return true;
}

/* PostgreSQL 19 keeps this slot on a primary for retain_dead_tuples, and lets nobody drop it. On a
 * standby its xmin never advances, and hot_standby_feedback then stops VACUUM on the new primary.
 * The server removes a slot's directory that ends in .tmp, and a promotion creates the slot again.
 */
static void discard_conflict_slot(struct co *co)
{
	static const char paths[] = "pg_replslot/pg_conflict_detection\0"
				    "pg_replslot/pg_conflict_detection.tmp";
	co_files(co, FILES_RENAME, 0, 0, 0, paths, sizeof(paths), FILES_MS);
}

void seq_start_step(struct co *co)
{
	struct seq_start *s = (struct seq_start *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->still_starting = false;
	pgctx_set_accept_due(p, false);
	if (!control_gone(p)) {
		pgctx_set_state(p, PG_STATE_STARTING);
		CO_RETURN(co, true, "a postmaster is already running");
	}
	pgctx_set_role(p, s->role);
	pgctx_set_state(p, s->bootstrap ? PG_STATE_BOOTSTRAP_STARTING : PG_STATE_STARTING);
	pgctx_set_pending(p, NULL);
	s->control.p = p;
	co_call(co, &s->control.co, seq_control_read_step);
	CO_WAIT(co);
	if (!co->ok)
		goto failed;
	s->files = s->control.files;
	pgctx_set_major(p, s->files.major);
	co_files(co, FILES_CHECK_DATA_DIR, 0, 0, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	if (!co->ok)
		goto failed;
	if (s->flushed_lsn != 0 && pg_control_shows_crash(&s->files.control)) {
		s->written.control = &s->files.control;
		co_call(co, &s->written.co, seq_written_end_step);
		CO_WAIT(co);
		if (co->cancelled || has_lost_wal(s))
			goto failed;
		if (!co->ok)
			log_warning("could not find the end of the WAL: %s", co->note);
		s->lease_until_ms = s->lease_until(s->arg);
	}
	if (must_note_own_wal(s)) {
		co_files(co, FILES_WRITE_ATOMIC, 0, 0, 0, OWN_WAL_FILE, sizeof(OWN_WAL_FILE),
			FILES_MS);
		CO_WAIT(co);
		if (!co->ok)
			goto failed;
	}
	if (s->role != PG_ROLE_PRIMARY && s->files.control.valid) {
		co_files(co, FILES_TIMELINES_DROP, 0,
			p->set->standby_cluster && p->set->standby_host[0] != '\0',
			pg_control_timeline(&s->files.control), NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (!co->ok)
			log_warning(
				"could not remove the history files of an abandoned promotion: %s",
				co->note);
	}
	if (s->role != PG_ROLE_PRIMARY && p->major >= 19) {
		discard_conflict_slot(co);
		CO_WAIT(co);
		if (!co->ok && co->sys_errno != ENOENT)
			log_warning(
				"could not remove the slot pg_conflict_detection: %s", co->note);
	}
	s->render = (struct seq_render){ .p = p,
		.role = s->role,
		.target = s->target,
		/* Under a lease there is no time after a crash, and a new program comes with an
		 * orderly restart. */
		.new_program = s->lease_until_ms == 0 || exited_cleanly(p),
		.for_start = true,
		.control = &s->files.control,
		.signal_file =
			s->role == PG_ROLE_PRIMARY ? render_custom_signal(p) : "standby.signal" };
	co_call(co, &s->render.co, seq_render_step);
	CO_WAIT(co);
	if (!co->ok || co->cancelled)
		goto failed;
	p->written_role = s->role;
	p->files_in_force = true;
	if (s->role == PG_ROLE_REPLICA && p->h->pg.exit_class == EXIT_CLASS_CODE &&
		p->h->pg.exit_code != 0) {
		restore_hba(s);
		CO_WAIT(co);
		if (co->ok && co->value > 0)
			log_warning("pg_hba.conf was missing: restored it from pg_hba.conf.backup");
	}
	/* One that is started under a lease has no time for it, and had its server on this node a
	 * moment ago. */
	if (!exited_cleanly(p) && s->lease_until_ms == 0) {
		/* After the files are written: it asks PostgreSQL what stands in them. */
		s->sockets = (struct seq_sockets){ .p = p };
		co_call(co, &s->sockets.co, seq_sockets_step);
		CO_WAIT(co);
		if (co->cancelled)
			goto failed;
	}
	s->libraries = (struct seq_setting){ .p = p,
		.name = render_loads_commit_module(p) ? LIBRARIES_SETTING : NULL };
	if (s->libraries.name != NULL) {
		co_call(co, &s->libraries.co, seq_setting_step);
		CO_WAIT(co);
		/* A server that rejects its configuration says why when it is started. */
		if (co->cancelled || (!co->ok && !s->libraries.refused))
			goto failed;
		if (!co->ok)
			s->libraries.name = NULL;
	}
	s->until_ms = clock_boot_ms() + start_limit(s);
	s->generation = p->h->pg.generation;
	order_start(s);
	CO_WAIT(co);
	if (!co->ok)
		goto failed;
	s->tries = 0;
	pgctx_set_follow_known(p, s->role != PG_ROLE_PRIMARY);
	/* The supervisor said yes: its event with the new generation is on the way or here. */
	while (!probe_runs(p->probe) || p->probe->generation == 0 ||
		p->h->pg.generation == s->generation) {
		if (p->h->pg.generation != s->generation && control_gone(p)) {
			say_ended(co, p);
			goto failed;
		}
		pgctx_set_accept_due(p, true);
		if (co->cancelled)
			CO_RETURN(co, false, "cancelled");
		if (clock_boot_ms() >= s->until_ms) {
			s->still_starting = s->timeout_ms == 0;
			CO_RETURN(co, s->still_starting, "still starting");
		}
		probe_ask(p->probe);
		co_wait_pg(co, clock_boot_ms() + poll_ms(s->tries++));
		CO_WAIT(co);
	}
	if (p->bootstrapping && login_refused(p->probe)) {
		co_say(co, "%s", p->probe->trouble);
		goto failed;
	}
	control_accepted(p);
	CO_RETURN(co, true, "accepts connections");
failed:
	pgctx_set_accept_due(p, false);
	pgctx_set_state(p, PG_STATE_START_FAILED);
	pgctx_set_error(p, co->note);
	log_error("could not start PostgreSQL: %s", co->note);
	CO_RETURN(co, false, "start failed: %s", p->last_error);
	CO_END(co);
}

/* ---- follow ---- */

static bool role_changes(const struct pgctx *p, enum pg_role to)
{
	bool follower = p->role == PG_ROLE_REPLICA || p->role == PG_ROLE_STANDBY_LEADER;
	return p->callbacks_called &&
	       (p->role == PG_ROLE_PRIMARY || p->role == PG_ROLE_DEMOTED ||
		       p->role == PG_ROLE_PROMOTED || (follower && p->role != to));
}

void seq_follow_step(struct co *co)
{
	struct seq_follow *s = (struct seq_follow *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->change_role = role_changes(p, s->role);
	if (s->reload_only && !control_gone(p)) {
		pgctx_set_target(p, &s->target);
		pgctx_set_role(p, s->role);
		s->u.render = (struct seq_render){ .p = p,
			.role = s->role,
			.target = s->target,
			.signal_file = p->major < 12 ? NULL : "standby.signal" };
		co_call(co, &s->u.render.co, seq_render_step);
		CO_WAIT(co);
		if (co->ok) {
			p->written_role = s->role;
			co_pg_signal(co, SIGHUP, 0);
			CO_WAIT(co);
		}
		if (s->change_role)
			control_callback(p, "on_role_change", s->role);
		if (!co->ok) {
			pgctx_set_follow_known(p, false); /* once more in the next cycle */
			CO_RETURN(co, false, "%s", co->note);
		}
		pgctx_recovery_reloaded(p);
		wake_for_walreceiver(p);
		CO_RETURN(co, true, "reloaded");
	}
	if (!control_gone(p)) {
		if (p->follow_known)
			pgctx_recovery_restarted(p);
		s->u.stop = (struct seq_stop){
			.p = p, .mode = PG_STOP_FAST, .checkpoint = true, .no_callback = true
		};
		co_call(co, &s->u.stop.co, seq_stop_step);
		CO_WAIT(co);
		if (p->callback_pending == CALLBACK_START)
			pgctx_set_callback(p, CALLBACK_RESTART);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	pgctx_set_target(p, &s->target);
	/* on_role_change replaces on_start and on_restart. */
	if (s->change_role)
		pgctx_set_callback(p, CALLBACK_NONE);
	memset(&s->u, 0, sizeof(s->u));
	s->u.start = (struct seq_start){
		.p = p, .role = s->role, .target = s->target, .timeout_ms = s->timeout_ms
	};
	co_call(co, &s->u.start.co, seq_start_step);
	CO_WAIT(co);
	/* Not before: a script may ask the server. Also when that failed: it may free an address.
	 */
	if (s->change_role)
		control_callback(p, "on_role_change", s->role);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}

/* ---- reload ---- */

static void ask_pending(struct co *co, struct pgctx *p)
{
	AUTO(buf) sql = BUF_INIT(4096);
	render_pending_sql(&sql);
	co_sql(co, &p->sql, buf_str(&sql), NULL, 0, 3000);
}

void seq_reload_step(struct co *co)
{
	struct seq_reload *s = (struct seq_reload *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	if (control_gone(p))
		CO_RETURN(co, true, "not running");
	s->render = (struct seq_render){ .p = p,
		.role = p->role == PG_ROLE_PROMOTED ? PG_ROLE_PRIMARY : p->role,
		.keeps_upstream = true };
	co_call(co, &s->render.co, seq_render_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	p->written_role = s->render.role;
	s->first = !p->files_in_force;
	p->files_in_force = true;
	if (!s->render.changed && !s->force) {
		/* A new worker does not know which settings wait for a restart. Or a change was
		 * taken back before it came into the files. */
		if (s->first || json_object_size(p->pending_restart) > 0) {
			pgctx_params_local(p, &p->sql, "2000");
			ask_pending(co, p);
			CO_WAIT(co);
			if (co->ok)
				render_take_pending(p, co->res);
		}
		if (!s->first)
			CO_RETURN(co, true,
				"No PostgreSQL configuration items changed, nothing to reload.");
		/* The previous worker may have ended between the files and its signal. */
		s->no_callback = true;
	}
	s->signalled_ms = clock_boot_ms();
	co_pg_signal(co, SIGHUP, 0);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "reload: %s", co->note);
	if (!s->no_callback)
		control_callback(p, "on_reload", p->role);
	/* What waits for a restart is marked when the server has read its files, which takes a busy
	 * machine more than a moment. */
	for (s->tries = 1; s->tries <= PENDING_TRIES && !co->cancelled; s->tries++) {
		s->sleeps = true;
		co_sleep(co, 1000);
		CO_WAIT(co);
		s->sleeps = false;
		if (co->cancelled)
			break;
		pgctx_params_local(p, &p->sql, "2000");
		ask_pending(co, p);
		CO_WAIT(co);
		if (co->ok && (render_loaded(co->res, clock_boot_ms() - s->signalled_ms) ||
				      s->tries == PENDING_TRIES)) {
			render_take_pending(p, co->res);
			break;
		}
	}
	CO_END(co);
}

void control_ask_version(struct co *co, const struct pgctx *p, const char *name)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH], why[64];
	if (!pgctx_program(p, name, program, sizeof(program))) {
		snprintf(why, sizeof(why), "path of %s is too long", name);
		co_wake(co, co_ticket(co), false, why);
		return;
	}
	host_cmd_arg(&cmd, program);
	host_cmd_arg(&cmd, "--version");
	host_cmd_env(&cmd, "LC_ALL", "C");
	co_job(co, "version", &cmd, JOB_KEEP_STDOUT | JOB_DIES_WITH_US, VERSION_MS, 1000);
}

void control_copy_configs(struct co *co, const char *dir, enum files_op op)
{
	static const char names[] =
		"postgresql.conf\0postgresql.base.conf\0pg_hba.conf\0pg_ident.conf";
	AUTO(buf) tail = BUF_INIT(LIMIT_PATH * 2);
	buf_add(&tail, dir, strlen(dir) + 1);
	buf_add(&tail, names, sizeof(names));
	co_files(co, op, 0, 0, 0, tail.data, tail.len, FILES_MS);
}
