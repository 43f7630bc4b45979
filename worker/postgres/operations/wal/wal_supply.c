/* See wal_supply.h. Worker process. */
#include "worker/postgres/operations/wal/wal_supply.h"

#include <errno.h>
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/postgres/operations/argv.h"

#define FILES_MS    60000
#define SQL_MS	    5000
#define RESTORE_MS  600000
#define LABEL_BYTES 1024
/* The standby may have the segment in which its WAL ends, and lack the rest of a long record. */
#define RESTORED_MAX 3
/* Base backups and pg_rewind leave out what has this prefix. */
#define SCRATCH_DIR "pgsql_tmp.pgregent"

/* Without a running server's word, recovery begins where backup_label or pg_control say. */
static void begin_scan(struct seq_wal_supply *s, const char *label)
{
	const struct pg_control *c = &s->files.control;
	struct files_wal_scan from = { .end = c->checkpoint_redo,
		.timeline = c->checkpoint_tli,
		.segment_bytes = c->wal_segment_size };
	uint32_t high, low, timeline;
	if (s->replay_lsn != 0) {
		from.end = s->replay_lsn;
		from.last_start = c->checkpoint_redo < s->replay_lsn ? c->checkpoint_redo : 0;
		from.timeline = (uint32_t)s->replay_timeline;
	} else if (sscanf(label, "START WAL LOCATION: %" SCNx32 "/%" SCNx32 " (file %8" SCNx32,
			   &high, &low, &timeline) == 3) {
		from.end = (uint64_t)high << 32 | low;
		from.timeline = timeline;
	}
	if (from.end >= s->scan.end)
		s->scan = from;
	s->scan.finished = false;
}

/* A server that is starting does not tell how far it is. If it has the WAL to become consistent,
 * it will tell later: its replay may be delayed on purpose. */
static bool has_wal_to_replay(const struct seq_wal_supply *s)
{
	const struct pg_control *c = &s->files.control;
	if (s->replay_lsn != 0)
		return s->scan.end > s->replay_lsn;
	return !s->files.backup_label && s->scan.end > c->checkpoint_lsn &&
	       s->scan.end >= c->min_recovery_lsn;
}

/* After a record that continues in the next segment, the WAL receiver has asked for that one. */
static uint64_t needed_lsn(const struct seq_wal_supply *s)
{
	uint64_t size = s->scan.segment_bytes, next = (s->scan.end / size + 1) * size;
	return s->receive_lsn == next ? next : s->scan.end;
}

/* The segment in which a timeline begins belongs to that timeline. */
static void ask_upstream(struct seq_wal_supply *s)
{
	char sql[96], lsn[20];
	uint64_t size = s->scan.segment_bytes, start = s->out->needed_lsn / size * size;
	int64_t timeline = identify_timeline_at(&s->identify, start + size - 1);
	archive_segment_name(s->segment, (uint32_t)timeline, start, (uint32_t)size);
	str_from_lsn(start, lsn);
	snprintf(sql, sizeof(sql), "START_REPLICATION %s TIMELINE %" PRId64, lsn, timeline);
	co_sql(&s->sources, s->conn, sql, NULL, 0, SQL_MS);
}

/* The shell removes the copy itself, so that none is left if this worker exits. */
static void run_restore(struct seq_wal_supply *s)
{
	static const char script[] =
		"mkdir -p " SCRATCH_DIR " || exit 126; /bin/sh -c \"$1\"; s=$?;"
		" rm -rf " SCRATCH_DIR "; exit $s";
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	AUTO(buf) line = BUF_INIT(LIMIT_CONNINFO * 2);
	argv_archive_command(s->setting.value, SCRATCH_DIR, s->segment, &line);
	host_cmd_arg(&cmd, "/bin/sh");
	host_cmd_arg(&cmd, "-c");
	host_cmd_arg(&cmd, script);
	host_cmd_arg(&cmd, "sh");
	host_cmd_arg(&cmd, buf_str(&line));
	if (line.failed)
		co_wake(&s->sources, co_ticket(&s->sources), false, "command is too long");
	else
		co_job_in(&s->sources, "WAL lookup", &cmd, s->p->data_dir, JOB_DIES_WITH_US,
			RESTORE_MS, 1000);
}

static void say(
	char out[static REPAIR_TEXT_BYTES], const char *member, const char *what, const char *more)
{
	char text[LIMIT_NAME + 640];
	snprintf(text, sizeof(text), "%s %s%s", member, what, more);
	utf8_copy(out, REPAIR_TEXT_BYTES, text);
}

/* With an archive, this follows the failure of restore_command. */
static void report_removed(struct seq_wal_supply *s)
{
	char what[64];
	s->out->supply = SUPPLY_NONE;
	snprintf(what, sizeof(what), "has removed WAL segment %s", s->segment);
	say(s->out->detail, s->upstream.name, what,
		s->out->has_archive ? ", and restore_command does not deliver it" : "");
	if (s->out->has_archive && !archive_says_missing(&s->sources))
		snprintf(s->out->obstacle, sizeof(s->out->obstacle),
			"restore_command exits with status %d, so the archive may have the segment",
			s->exit_code);
}

/* Before version 12 restore_command is no setting of the server. */
static bool take_old_restore_command(struct seq_wal_supply *s)
{
	return str_copy(s->setting.value, sizeof(s->setting.value),
		json_path_or_empty(s->p->pg, "recovery_conf.restore_command"));
}

/* Runs with the upstream identified, and tries it and the archive for one segment after the other.
 */
static void sources_step(struct co *co)
{
	struct seq_wal_supply *s =
		(struct seq_wal_supply *)((char *)co - offsetof(struct seq_wal_supply, sources));
	CO_BEGIN(co);
	for (s->restored = 0; s->restored < RESTORED_MAX; s->restored++) {
		ask_upstream(s);
		CO_WAIT(co);
		if (co->ok) {
			s->out->supply = s->restored == 0 ? SUPPLY_UPSTREAM : SUPPLY_ARCHIVE;
			CO_RETURN(co, true, "the upstream has segment %s", s->segment);
		}
		if (co->cancelled || !str_eq(co->sqlstate, "58P01"))
			CO_RETURN(co, false, "START_REPLICATION: %s", co->note);
		if (has_wal_to_replay(s)) {
			s->out->supply = SUPPLY_LOCAL;
			CO_RETURN(co, true, "pg_wal has WAL that is not replayed yet");
		}
		pgc_close(s->conn); /* restore_command may take long */
		if (s->restored == 0 && s->p->major >= 12) {
			s->setting = (struct seq_setting){ .p = s->p, .name = "restore_command" };
			co_call(co, &s->setting.co, seq_setting_step);
			CO_WAIT(co);
			if (!co->ok || co->cancelled)
				CO_RETURN(co, false, "%s", co->note);
		} else if (s->restored == 0 && !take_old_restore_command(s)) {
			CO_RETURN(co, false, "restore_command is too long");
		}
		s->out->has_archive = s->setting.value[0] != '\0';
		if (s->out->has_archive) {
			run_restore(s);
			CO_WAIT(co);
			s->exit_code = co->exit_code;
			if (co->cancelled || co->timed_out || (!co->ok && co->exit_code <= 0))
				CO_RETURN(co, false, "restore_command did not finish");
		}
		if (!s->out->has_archive || !co->ok) {
			report_removed(s);
			CO_RETURN(co, true, "%s", s->out->detail);
		}
		s->out->needed_lsn += s->scan.segment_bytes;
	}
	s->out->supply = SUPPLY_ARCHIVE;
	CO_END(co);
}

static bool same_cluster(const struct seq_wal_supply *s)
{
	uint64_t id = 0;
	return str_to_u64(s->identify.system_id, &id) && id == s->files.control.system_id;
}

void seq_wal_supply_step(struct co *co)
{
	struct seq_wal_supply *s = (struct seq_wal_supply *)co;
	CO_BEGIN(co);
	if (!s->files.control.valid)
		CO_RETURN(co, false, "pg_control is not known");
	co_read(co, "backup_label", 0, LABEL_BYTES, FILES_MS);
	CO_WAIT(co);
	if (!co->ok && co->sys_errno != ENOENT)
		CO_RETURN(co, false, "could not read backup_label: %s", co->note);
	begin_scan(s, co->ok ? buf_str(&co->data) : "");
	while (!s->scan.finished) {
		co_files(co, FILES_WAL_SCAN, 0, 0, 0, &s->scan, sizeof(s->scan), FILES_MS);
		CO_WAIT(co);
		if (!co->ok || co->cancelled || co->data.len != sizeof(s->scan))
			CO_RETURN(co, false, "could not read pg_wal: %s", co->note);
		memcpy(&s->scan, co->data.data, sizeof(s->scan));
	}
	if (has_wal_to_replay(s) && !s->restore_hangs) {
		s->out->supply = SUPPLY_LOCAL;
		CO_RETURN(co, true, "pg_wal has WAL that is not replayed yet");
	}
	s->out->needed_lsn = needed_lsn(s);
	s->identify.p = s->p;
	s->identify.conn = s->conn;
	s->identify.member = &s->upstream;
	co_call(co, &s->identify.co, seq_identify_step);
	CO_WAIT(co);
	if (s->identify.refused) {
		s->out->supply = SUPPLY_LOGIN_REFUSED;
		say(s->out->detail, s->upstream.name,
			"refuses the replication connection: ", co->note);
	}
	if (!co->ok || co->cancelled)
		CO_RETURN(co, false, "%s", co->note);
	s->out->upstream_lacks_wal =
		same_cluster(s) &&
		!identify_has_wal(&s->identify,
			s->scan.end_timeline != 0 ? s->scan.end_timeline : s->scan.timeline,
			s->scan.end);
	if (!same_cluster(s) || s->out->upstream_lacks_wal)
		CO_RETURN(co, false, "the upstream is behind this member, or has another history");
	if (s->out->needed_lsn >= s->identify.lsn) {
		s->out->supply = SUPPLY_UPSTREAM;
		CO_RETURN(co, true, "the upstream has no more WAL");
	}
	co_call(co, &s->sources, sources_step);
	CO_WAIT(co);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}
