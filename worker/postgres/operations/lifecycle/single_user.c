/* PostgreSQL in single-user mode, which ends what a recovery left open. Worker process. */
#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/supervisor_contract.h"
#include "worker/postgres/operations/wal/archive.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/operations/clone/bootstrap.h"

#define FILES_MS    30000
#define CLEAR_MS    600000
#define OPTIONS_MAX 16384 /* postmaster.opts */
/* The cluster may have no leader until crash recovery has ended. A segment that is not archived in
 * this time stays, and is archived after a promotion or before a rewind. */
#define ARCHIVE_MS 20000

static void remove_file(struct co *co, const char *name)
{
	co_files(co, FILES_REMOVE, 0, 0, 0, name, strlen(name) + 1, FILES_MS);
}

/* What its last life was started with; not there or not readable: the configuration file alone. */
static void read_options(struct co *co)
{
	static const char name[] = "postmaster.opts";
	co_files(co, FILES_READ, 0, OPTIONS_MAX, FILES_F_PARTIAL, name, sizeof(name), FILES_MS);
}

static void on_archive_status(struct co *co, const struct pgctx *p, uint32_t op, const char *name)
{
	char path[LIMIT_PATH];
	int n = snprintf(path, sizeof(path), "%s/archive_status%s%.255s", archive_wal_dir(p),
		name[0] != '\0' ? "/" : "", name);
	co_files(co, op, 0, 0, 0, path, (size_t)n + 1, CLEAR_MS);
}

/* A segment marked done may be recycled by the checkpoint at the end, and pg_rewind needs it:
 * without a mark, and with an archive that takes nothing, all stay. Segments that still wait keep
 * their mark, so that they are archived later. */
static void clear_status_step(struct co *co)
{
	struct seq_crash *s = (struct seq_crash *)((char *)co - offsetof(struct seq_crash, status));
	bool all = s->for_rewind || s->archive.all_done;
	CO_BEGIN(co);
	on_archive_status(co, s->p, all ? FILES_CLEAR_DIR : FILES_LIST, "");
	CO_WAIT(co);
	if (all || !co->ok)
		CO_RETURN(co, co->ok || co->sys_errno == ENOENT, "%s", co->note);
	s->names = co->data;
	co->data = (struct buf){ 0 };
	for (s->at = 0; co->ok && s->at < s->names.len;
		s->at += strlen(s->names.data + s->at) + 1) {
		if (!str_ends(s->names.data + s->at, ".done"))
			continue;
		on_archive_status(co, s->p, FILES_REMOVE, s->names.data + s->at + 1);
		CO_WAIT(co);
	}
	buf_done(&s->names);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}

static bool is_crashed_primary(const struct pg_files *f)
{
	return pg_control_shows_crash(&f->control) && !pg_files_are_unstarted_copy(f);
}

/* The HA rules decided on an earlier read of pg_control. */
static bool permitted(const struct seq_crash *s, struct err *err)
{
	const struct pg_files *f = &s->control.files;
	struct evidence e = { 0 };
	control_add_stopped(s->p, &e);
	if (is_crashed_primary(f))
		evidence_add(&e, EVIDENCE_CRASHED, clock_boot_ms(),
			"pg_control shows no shutdown, timeline %u", f->control.checkpoint_tli);
	return evidence_permits(&e, IRREVERSIBLE_CRASH_RECOVERY, clock_boot_ms(), err);
}

static void run_single(struct co *co, const struct pgctx *p)
{
	struct argv argv = ARGV_INIT;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH], conf[LIMIT_PATH * 2];
	bool ok = pgctx_program(p, "postgres", program, sizeof(program)) &&
		  str_format(conf, sizeof(conf), "%s/%s.conf", p->config_dir, p->conf_name);
	if (!co->ok)
		log_warning("postmaster.opts: %s", co->note);
	argv_single(&argv, program, p->data_dir, conf, p->major, co->ok ? buf_str(&co->data) : "");
	host_cmd_take(&cmd, &argv);
	if (ok)
		co_job(co, "crash recovery", &cmd, JOB_LOG_OUTPUT | JOB_DATA_DIR, 0, 1000);
	else
		co_wake(co, co_ticket(co), false, "path of postgres is too long");
}

void seq_crash_step(struct co *co)
{
	static const char *const recovery_files[] = { "recovery.conf", "recovery.signal",
		"standby.signal" };
	struct seq_crash *s = (struct seq_crash *)co;
	struct pgctx *p = s->p;
	struct err err = ERR_INIT;
	CO_BEGIN(co);
	if (co_job_adopt(co, "crash recovery")) {
		pgctx_set_long_job(p, LONG_RECOVERY, co->request, NULL);
		CO_WAIT(co);
		goto ended;
	}
	if (!s->for_rewind) {
		s->archive = (struct seq_archive){ .p = p,
			.last_timeline = s->led_timeline,
			.why = "was led by this member",
			.patience_ms = ARCHIVE_MS };
		co_call(co, &s->archive.co, seq_archive_step);
		CO_WAIT(co);
		if (co->cancelled)
			CO_RETURN(co, false, "cancelled");
		if (!co->ok)
			log_error("could not archive the pending WAL segments: %s", co->note);
		s->control.p = p;
		co_call(co, &s->control.co, seq_control_read_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "pg_control: %s", co->note);
		if (is_crashed_primary(&s->control.files)) {
			s->written.control = &s->control.files.control;
			co_call(co, &s->written.co, seq_written_end_step);
			CO_WAIT(co);
			if (!co->ok)
				log_warning("could not find the end of the WAL: %s", co->note);
		}
		if (!permitted(s, &err))
			CO_RETURN(co, false, "%s", err.text);
	}
	co_call(co, &s->status, clear_status_step);
	CO_WAIT(co);
	if (!co->ok)
		log_warning("could not clear archive_status: %s", co->note);
	for (s->file = 0; s->file < ARRAY_LEN(recovery_files); s->file++) {
		remove_file(co, recovery_files[s->file]);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s: %s", recovery_files[s->file], co->note);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	read_options(co);
	CO_WAIT(co);
	run_single(co, p);
	pgctx_set_long_job(p, LONG_RECOVERY, co->request, NULL);
	CO_WAIT(co);
ended:
	if (!co->ok)
		CO_RETURN(co, false, "crash recovery failed exit_code=%d: %s", co->exit_code,
			co->note);
	log_info("crash recovery finished");
	CO_END(co);
}
