/* A new replica: remove what is there, copy, start as a standby. Worker process. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/ipc/ipc.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/ext/json.h"
#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/model/restore.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/operations/clone/bootstrap.h"
#include "worker/postgres/operations/source_timeouts.h"
#include "worker/postgres/config/passfile.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/config/syncfs.h"

#define FILES_MS	    30000
#define REMOVE_MS	    (24 * 3600 * 1000LL) /* a large directory on a slow disk */
#define CLEAN_UP_MS	    60000
#define BASEBACKUP_TRIES    2
#define BASEBACKUP_PAUSE_MS 5000
#define SYNC_LOOK_MS	    100
#define OLDEST_LIBPQ	    10

/* NULL: pg_basebackup. An empty list is as good as none. */
static const json_t *methods_of(const struct seq_clone *s)
{
	/* Those of the members may want one that is there already. */
	if (s->source.kind == TARGET_REMOTE) {
		const json_t *m = json_object_get(s->p->standby, "create_replica_methods");
		return json_array_size(m) > 0 ? m : NULL;
	}
	return pgctx_replica_methods(s->p);
}

static const char *method_name(const struct seq_clone *s)
{
	if (s->from_leader || methods_of(s) == NULL)
		return s->method == 0 ? "basebackup" : NULL;
	return json_string_value(json_array_get(methods_of(s), s->method));
}

/* As the supervisor knows it: that is how a later worker finds it again. */
static const char *job_name(const struct seq_clone *s)
{
	return strcmp(method_name(s), "basebackup") == 0 ? "pg_basebackup" : method_name(s);
}

static void announce_job(const struct seq_clone *s)
{
	pgctx_set_long_job(s->p,
		str_eq(method_name(s), "basebackup") ? LONG_BASEBACKUP : LONG_METHOD, s->co.request,
		&s->source);
}

static bool method_flag(const struct seq_clone *s, const char *flag)
{
	const json_t *section = json_object_get(s->p->pg, method_name(s));
	return json_truthy(json_object_get(section, flag));
}

/* Connection string of the source without a password; the passfile goes beside it. */
static bool connstring(struct seq_clone *s, struct buf *pass)
{
	static struct conninfo c;
	struct pgctx *p = s->p;
	s->connstring[0] = '\0';
	if (s->source.kind == TARGET_NONE)
		return true;
	memset(&c, 0, sizeof(c));
	bool ok = pgctx_auth_words(p, "replication", &c) &&
		  conninfo_set(&c, "dbname", p->database) &&
		  conninfo_set(&c, "host", s->source.host) &&
		  conninfo_set(&c, "port", s->source.port);
	conninfo_del(&c, "password");
	AUTO(buf) text = BUF_INIT(LIMIT_CONNINFO);
	conninfo_format(&c, p->major != 0 ? p->major : 15, &text);
	ok = ok && !text.failed && str_copy(s->connstring, sizeof(s->connstring), buf_str(&text));
	const char *password = pgctx_auth(p, "replication", "password");
	if (ok && password != NULL)
		ok = conninfo_set(&c, "password", password) && conninfo_pgpass(&c, pass);
	/* Who asks for the tablespaces. */
	const char *other = s->use_basebackup ? pgctx_auth(p, "rewind", "password") : NULL;
	if (ok && other != NULL)
		ok = conninfo_set(&c, "user", pgctx_auth(p, "rewind", "username")) &&
		     conninfo_set(&c, "password", other) && conninfo_pgpass(&c, pass);
	return ok;
}

static void write_passfile(struct seq_clone *s)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_CONNINFO * 2);
	AUTO(buf) pass = BUF_INIT(LIMIT_CONNINFO);
	bool ok = connstring(s, &pass);
	buf_add(&tail, s->p->pgpass, strlen(s->p->pgpass) + 1);
	buf_add(&tail, pass.data, pass.len);
	if (!ok)
		co_wake(&s->co, co_ticket(&s->co), false, "connection string is too long");
	else if (pass.len == 0)
		co_wake(&s->co, co_ticket(&s->co), true, "");
	else
		co_files(&s->co, FILES_WRITE_ATOMIC, 0600, 0, 0, tail.data, tail.len, FILES_MS);
}

/* The launcher (worker/programs/files/basebackup.h) and the program, then what was found out about
 * places, then the options of the configuration: of two mappings of one location the first counts.
 */
static void add_places(struct argv *argv, const struct seq_clone *s, const char *launcher)
{
	struct argv all = ARGV_INIT;
	const struct buf *found = &s->places.mappings, *rest = &argv->bytes;
	const char *p = ipc_tail_next(rest->data, rest->len, NULL), *more = NULL;
	argv_add(&all, launcher);
	argv_add(&all, "--basebackup");
	if (p != NULL)
		argv_add(&all, p);
	while ((more = ipc_tail_next(found->data, found->len, more)) != NULL)
		argv_add(&all, more);
	while (p != NULL && (p = ipc_tail_next(rest->data, rest->len, p)) != NULL)
		argv_add(&all, p);
	/* The WAL stays on the disk where it was. The last one counts. */
	if (s->places.wal_dir[0] != '\0' && !s->places.wal_given)
		argv_addf(&all, "--waldir=%s", s->places.wal_dir);
	all.bytes.failed |= rest->failed;
	argv_done(argv);
	*argv = all;
}

/* "pg_basebackup (PostgreSQL) 15.18 (Debian ...)" */
static void take_version(struct seq_clone *s)
{
	const char *text = s->co.ok ? strstr(buf_str(&s->co.data), ") ") : NULL;
	s->major = text != NULL ? (int32_t)strtol(text + 2, NULL, 10) : 0;
	if (s->major == 0)
		log_warning("could not get the version of pg_basebackup: %s", s->co.note);
}

static void run_basebackup(struct seq_clone *s)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	struct argv argv = ARGV_INIT;
	AUTO(buf) notes = BUF_INIT(LIMIT_CONNINFO);
	char launcher[LIMIT_PATH] = "", program[LIMIT_PATH];
	AUTO(buf) dsn = BUF_INIT(LIMIT_CONNINFO * 2);
	buf_adds(&dsn, s->connstring);
	source_timeouts_add(s->p, "replication", s->major, &dsn);
	bool ok = syncfs_program(launcher, sizeof(launcher)) &&
		  pgctx_program(s->p, "pg_basebackup", program, sizeof(program));
	if (ok)
		argv_basebackup(&argv, program, s->p->data_dir, buf_str(&dsn),
			json_object_get(s->p->pg, "basebackup"), s->major * 10000, &notes);
	render_log_notes(&notes);
	add_places(&argv, s, launcher);
	host_cmd_take(&cmd, &argv);
	passfile_give(s->p, "replication", &cmd);
	if (ok)
		co_job(&s->co, "pg_basebackup", &cmd, JOB_LOG_OUTPUT | JOB_DATA_DIR, 0, 10000);
	else
		co_wake(&s->co, co_ticket(&s->co), false, "path of pg_basebackup is too long");
}

static void run_method(struct seq_clone *s)
{
	const char *name = method_name(s);
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	struct argv argv = ARGV_INIT;
	AUTO(buf) notes = BUF_INIT(LIMIT_CONNINFO);
	AUTO(buf) dsn = BUF_INIT(LIMIT_CONNINFO * 2);
	buf_adds(&dsn, s->connstring);
	/* The script may use any release of libpq. */
	if (s->source.kind != TARGET_NONE)
		source_timeouts_add(s->p, "replication", OLDEST_LIBPQ, &dsn);
	bool ok = argv_clone_method(&argv, name, json_object_get(s->p->pg, name), s->p->scope,
		s->p->data_dir, buf_str(&dsn), &notes);
	render_log_notes(&notes);
	host_cmd_take(&cmd, &argv);
	host_cmd_env(&cmd, "PGPASSFILE", s->p->pgpass);
	if (ok)
		co_job(&s->co, name, &cmd, JOB_LOG_OUTPUT | JOB_DATA_DIR, 0, 10000);
	else
		co_wake(&s->co, co_ticket(&s->co), false, "command cannot be split into words");
}

/* A copy from an older backup is not on the timeline of the last restore yet (X153). */
static void mark_as_restored(struct seq_clone *s)
{
	char tail[sizeof(RESTORE_MARK_FILE) + 24] = RESTORE_MARK_FILE;
	int n = snprintf(tail + sizeof(RESTORE_MARK_FILE), 24, "%lld\n", (long long)s->restore_id);
	co_files(&s->co, FILES_WRITE_ATOMIC, 0, 0, 0, tail, sizeof(RESTORE_MARK_FILE) + (size_t)n,
		FILES_MS);
}

static void remove_data(struct co *co, int64_t timeout_ms)
{
	co_files(co, FILES_REMOVE_DATA_DIR, 0, FILES_DIR_DISPOSABLE, 0, NULL, 0, timeout_ms);
}

/* A stopping agent deletes /initialize only once its bootstrap has left nothing to resume. If the
 * key stayed, the other members would wait for this one. */
static bool cleans_up_before_exit(const struct seq_clone *s)
{
	return s->co.cancelled && s->mark == PG_MARK_BOOTSTRAP;
}

static void mark_for_method(struct seq_clone *s)
{
	co_files(&s->co, FILES_MARK, s->use_basebackup ? FILES_MARK_FOR_BASEBACKUP : 0,
		FILES_DIR_DISPOSABLE, s->mark, NULL, 0, FILES_MS);
}

static void prepare_places(struct seq_clone *s)
{
	seq_places_done(&s->places);
	s->places = (struct seq_places){ .p = s->p,
		.source = s->source,
		.places = BUF_INIT(LIMIT_IPC_FRAME / 2),
		.origins = BUF_INIT(LIMIT_IPC_FRAME / 2),
		.mappings = BUF_INIT(LIMIT_IPC_FRAME / 2) };
	memcpy(s->places.system_id, s->system_id, sizeof(s->system_id));
	memcpy(s->places.wal_dir, s->wal_dir, sizeof(s->wal_dir));
	co_call(&s->co, &s->places.co, seq_places_step);
}

/* Where pg_wal leads to, before it is removed. */
static void take_wal_dir(struct seq_clone *s)
{
	if (s->co.ok && s->co.data.len > 0 &&
		!str_copy(s->wal_dir, sizeof(s->wal_dir), buf_str(&s->co.data)))
		s->wal_dir[0] = '\0';
}

static bool source_left(const struct seq_clone *s)
{
	if (s->source_left == NULL || !s->source_left(&s->source, s->arg))
		return false;
	log_info("not retrying pg_basebackup from %s: it has left the cluster", s->source.name);
	return true;
}

/* X62: a backup or another replica may lack commits that /sync promises of this member (S4). The
 * leader removes the name when it sees the state "creating replica". A Patroni leader in strict
 * mode may not, and then only a base backup of the leader keeps the promise. */
static bool waits_for_sync(struct seq_clone *s)
{
	struct pg_target leader;
	if (s->source.kind != TARGET_MEMBER || s->named_in_sync == NULL ||
		!s->named_in_sync(&leader, s->arg))
		return false;
	bool other_method = false;
	for (s->method = 0; method_name(s) != NULL; s->method++)
		other_method |= !str_eq(method_name(s), "basebackup");
	if (!other_method && str_eq(s->source.name, leader.name))
		return false;
	if (s->sync_until_ms == 0) {
		int64_t wait_ms = 2 * s->p->set->loop_wait_ms + s->p->set->retry_timeout_ms;
		s->sync_until_ms = clock_boot_ms() + wait_ms;
		log_info("waiting up to %lld s for the leader to remove this member from /sync "
			 "before the clone rule=X62",
			(long long)wait_ms / 1000);
	}
	if (clock_boot_ms() < s->sync_until_ms)
		return true;
	log_warning("/sync still names this member, and a copy from another source may lack "
		    "acknowledged commits: running pg_basebackup from the leader rule=X62");
	s->source = leader;
	s->from_leader = true;
	return false;
}

void seq_clone_step(struct co *co)
{
	struct seq_clone *s = (struct seq_clone *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	if (s->stop_first) {
		s->stop = (struct seq_stop){
			.p = p, .mode = PG_STOP_IMMEDIATE, .timeout_ms = p->set->retry_timeout_ms
		};
		co_call(co, &s->stop.co, seq_stop_step);
		CO_WAIT(co);
	}
	pgctx_set_error(p, "");
	pgctx_set_role(p, PG_ROLE_UNINITIALIZED);
	pgctx_set_state(p, PG_STATE_CREATING_REPLICA);
	co_files(co, FILES_WAL_LINK, 0, 0, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	/* Without a response the link would be removed, and the WAL would lose its volume. */
	if (!co->ok && co->sys_errno == 0) {
		pgctx_set_state(p, PG_STATE_STOPPED);
		CO_RETURN(co, false, "could not read the link pg_wal: %s", co->note);
	}
	take_wal_dir(s);
	for (s->method = 0; method_name(s) != NULL; s->method++) {
		if (co_job_adopt(co, job_name(s))) {
			announce_job(s);
			CO_WAIT(co);
			if (co->ok)
				goto copied;
			log_error("replica method %s of the previous worker failed: %s",
				method_name(s), co->note);
			break;
		}
	}
	while (!co->cancelled && waits_for_sync(s)) {
		co_sleep(co, SYNC_LOOK_MS);
		CO_WAIT(co);
	}
	for (s->method = 0; !co->cancelled && method_name(s) != NULL; s->method++) {
		s->use_basebackup = strcmp(method_name(s), "basebackup") == 0;
		s->keep_data = !s->use_basebackup && method_flag(s, "keep_data");
		if (s->source.kind == TARGET_NONE &&
			(s->use_basebackup || !method_flag(s, "no_leader")))
			continue;
		if (s->wal_dir[0] != '\0' && str_eq(method_name(s), REPOSITORY_METHOD))
			continue; /* Only pg_basebackup keeps the WAL on its volume. */
		for (s->attempt = 0; s->attempt < (s->use_basebackup ? BASEBACKUP_TRIES : 1);
			s->attempt++) {
			if (s->attempt > 0) {
				co_sleep(co, BASEBACKUP_PAUSE_MS);
				CO_WAIT(co);
				if (source_left(s))
					break;
			}
			/* While it is removed, or restored over what is there, pg_control may look
			 * whole. */
			mark_examined_dir(co, PG_MARK_REPLACING, s->dir_token);
			CO_WAIT(co);
			if (!co->ok)
				goto unmarked;
			p->unsaved_reset_lsn = 0;
			/* A later attempt may remove only what this one leaves. */
			s->dir_token = FILES_DIR_DISPOSABLE;
			s->filled_token = 0;
			if (!s->keep_data) {
				remove_data(co, REMOVE_MS);
				CO_WAIT(co);
				if (!co->ok) {
					log_error("could not remove the data directory: %s",
						co->note);
					pgctx_set_error(p, co->note);
					if (co->cancelled)
						break;
					continue;
				}
				mark_for_method(s);
				CO_WAIT(co);
				if (!co->ok && !co->cancelled)
					goto unmarked;
				s->filled_token = s->use_basebackup ? co->value : 0;
			}
			if (co->cancelled)
				break;
			write_passfile(s);
			CO_WAIT(co);
			if (!co->ok)
				log_error("passfile: %s", co->note);
			if (s->use_basebackup) {
				prepare_places(s);
				CO_WAIT(co);
				if (!co->ok) {
					log_error("could not clone the replica: %s", co->note);
					pgctx_set_error(p, co->note);
					continue;
				}
				/* What options it has is not known before there is a data
				 * directory. */
				control_ask_version(&s->co, s->p, "pg_basebackup");
				CO_WAIT(co);
				if (co->cancelled)
					break;
				take_version(s);
			} else if (s->wal_dir[0] != '\0') {
				log_warning("pg_wal was a link to %s: its new location depends on "
					    "replica method %s",
					s->wal_dir, method_name(s));
			}
			log_info("creating replica method=%s source=%s", method_name(s),
				s->source.kind == TARGET_NONE	  ? "none"
				: s->source.kind == TARGET_REMOTE ? s->source.host
								  : s->source.name);
			if (s->use_basebackup)
				run_basebackup(s);
			else
				run_method(s);
			announce_job(s);
			CO_WAIT(co);
			if (co->ok)
				goto copied;
			log_error("replica method %s failed: %s", method_name(s), co->note);
			pgctx_set_error(p, co->note);
			if (co->cancelled)
				break;
		}
		if (co->cancelled)
			break;
	}
	if (!s->keep_data) {
		remove_data(co, cleans_up_before_exit(s) ? CLEAN_UP_MS : REMOVE_MS);
		co->outlasts_cancel = cleans_up_before_exit(s);
		CO_WAIT(co);
		if (co->ok) {
			mark_data_dir(co, PG_MARK_NONE);
			co->outlasts_cancel = cleans_up_before_exit(s);
			CO_WAIT(co);
		}
	}
	pgctx_set_state(p, PG_STATE_STOPPED);
	CO_RETURN(co, false, "no method succeeded%s%s", p->last_error[0] != '\0' ? ": " : "",
		p->last_error);
unmarked:
	pgctx_set_error(p, co->note);
	pgctx_set_state(p, PG_STATE_STOPPED);
	CO_RETURN(co, false, "could not prepare the data directory: %s", p->last_error);
copied:
	pgctx_set_error(p, "");
	sync_data_files(co, p);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not sync the cloned files: %s", co->note);
	co_files(co, FILES_SETTLE_COPY, 0, s->filled_token, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	if (!co->ok && co->sys_errno != ENOSYS)
		CO_RETURN(co, false, "could not finish the cloned tablespaces: %s", co->note);
	if (s->restore_id != 0) {
		mark_as_restored(s);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "could not write " RESTORE_MARK_FILE ": %s", co->note);
	}
	mark_data_dir(co, s->mark == PG_MARK_BOOTSTRAP ? PG_MARK_ROLES : PG_MARK_NONE);
	CO_WAIT(co);
	/* With it the copy is made anew, should this worker end now. */
	if (!co->ok)
		CO_RETURN(co, false, "could not update the data directory's progress marker: %s",
			co->note);
	control_copy_configs(&s->co, s->p->config_dir, FILES_RESTORE_CONFIGS);
	CO_WAIT(co);
	co_files(co, FILES_REMOVE, 0, 0, 0, "promote", sizeof("promote"), FILES_MS);
	CO_WAIT(co);
	pgctx_set_state(p, PG_STATE_STOPPED);
	pgctx_set_target(p, &s->follow);
	s->start = (struct seq_start){ .p = p, .role = s->role, .target = s->follow };
	co_call(co, &s->start.co, seq_start_step);
	CO_WAIT(co);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}
