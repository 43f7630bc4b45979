/* See divergence_check.h. Worker process. */
#include "worker/postgres/operations/rewind/divergence_check.h"

#include <errno.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/model/history.h"
#include "worker/postgres/client/state_query.h"
#include "worker/postgres/operations/identify.h"
#include "worker/postgres/operations/rewind/branch.h"
#include "worker/postgres/operations/rewind/waldump.h"

#define FILES_MS	  30000
#define RECORD_HEADER	  24  /* of a WAL record: its length, its checksum */
#define FIRST_RECORD	  48  /* end of recovery, with its time */
#define CHECKPOINT_RECORD 256 /* at most, with a page header */
#define SQL_MS		  5000

static struct seq_divergence_check *check_of(struct co *part)
{
	return (struct seq_divergence_check *)((char *)part -
					       offsetof(struct seq_divergence_check, part));
}

/* As long as a member cannot follow its leader it is checked again and again: what was said before
 * is there at level DEBUG. */
enum told { TOLD_POSITIONS, TOLD_RESULT };
static void tell(struct pgctx *p, enum told what, const char *fmt, ...) PRINTF(3, 4);
static void tell(struct pgctx *p, enum told what, const char *fmt, ...)
{
	char text[sizeof(p->rewind_told[0])];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	log_line(strcmp(text, p->rewind_told[what]) == 0 ? LOG_DEBUG : LOG_INFO, "%s", text);
	memcpy(p->rewind_told[what], text, sizeof(text));
}

static void run_waldump(struct seq_divergence_check *s, uint64_t start_lsn, const char *option)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH], lsn[20];
	bool ok = pgctx_program(s->p, "pg_waldump", program, sizeof(program));
	str_from_lsn(start_lsn, lsn);
	host_cmd_arg(&cmd, program);
	host_cmd_argf(&cmd, "--path=%s/pg_wal", s->p->data_dir);
	host_cmd_argf(&cmd, "--timeline=%lld", (long long)s->local.timeline);
	host_cmd_argf(&cmd, "--start=%s", lsn);
	host_cmd_arg(&cmd, option);
	host_cmd_env(&cmd, "LC_ALL", "C");
	if (ok)
		co_job(&s->part, "pg_waldump", &cmd, JOB_KEEP_STDOUT, 30000, 1000);
	else
		co_wake(&s->part, co_ticket(&s->part), false, "path of pg_waldump is too long");
}

/* After FILES_HISTORY: is our timeline another branch than the leader's of that number? PostgreSQL
 * never removes history files, so a missing one (someone cleaned up) proves nothing: as Patroni,
 * which never compares, we then trust the numbers. */
static void compare_histories(struct seq_divergence_check *s)
{
	const struct buf *rows = &s->part.data;
	if (!s->part.ok) {
		log_warning("could not compare the local history of timeline %lld: %s",
			(long long)s->local.timeline, s->part.note);
		return;
	}
	s->other_branch = !branch_same((const struct history_row *)(const void *)rows->data,
		(unsigned)(rows->len / sizeof(struct history_row)), buf_str(&s->leader_history),
		s->local.timeline);
	if (s->other_branch)
		log_error("timeline %lld has a different history here than on the leader",
			(long long)s->local.timeline);
}

/* A record that begins past the end of the leader's WAL is not in it. Ours was written before the
 * leader was asked. */
static bool past_the_leader(const struct seq_divergence_check *s)
{
	if (s->leader_recovers || s->local.timeline != s->leader_timeline)
		return false;
	return s->local.in_recovery ? s->local.lsn > s->leader_lsn : s->local.lsn >= s->leader_lsn;
}

/* Such a standby may only lag, so its WAL proves nothing. The next check asks the next host. */
static bool ahead_of_remote_standby(const struct seq_divergence_check *s)
{
	return s->leader_recovers && s->local.timeline == s->leader_timeline &&

	       s->local.lsn + (s->local.was_shutdown ? RECORD_HEADER : 0) > s->leader_lsn;
}

/* Whether the last local records were written here, although the server may be a standby by now. */
static bool wrote_own_wal(const struct seq_divergence_check *s)
{
	return s->local.control.files.own_wal || s->p->crash_recovered;
}

/* Such a standby's WAL was all written by leaders of this cluster. */
static bool only_received_wal(const struct seq_divergence_check *s)
{
	return s->local.in_recovery && !wrote_own_wal(s) && !s->local.control.files.backup_label &&
	       s->leader.kind != TARGET_REMOTE;
}

static bool lacks_login(const struct seq_divergence_check *s)
{
	return s->refusal[0] != '\0';
}

/* Numbers and switch points say that we are an ancestor of the leader. Do the records? One that was
 * shut down as a primary has a last record of its own there. */
static void prepare_wal(struct seq_divergence_check *s)
{
	const struct pg_files *f = &s->local.control.files;
	s->wal = (struct seq_same_wal){ .p = s->p,
		.repl = only_received_wal(s) ? &s->repl : NULL,
		.repl_only = lacks_login(s),
		.timeline = (uint32_t)s->local.timeline,
		.history = buf_str(&s->leader_history),
		.latest_timeline = (uint32_t)s->leader_timeline,
		.in_recovery = s->local.in_recovery,
		.wrote_end = wrote_own_wal(s) &&
			     s->local.lsn - f->control.checkpoint_lsn < CHECKPOINT_RECORD,
		.begin = branch_begin(buf_str(&s->leader_history), s->local.timeline),
		.end = s->local.lsn + (s->local.was_shutdown ? RECORD_HEADER : 0),
		.segment = s->local.control.files.control.wal_segment_size };
	/* The standby replays its own pg_wal before it streams the leader's. */
	if (s->local.received_lsn > s->wal.end && s->local.received_lsn <= s->fork)
		s->wal.end = s->local.received_lsn;
	/* Rewound or copied, and not started since: the last WAL was copied while the leader wrote
	 * it, so that the end is not there yet, or is what stood in that file before. The record
	 * that began the timeline is older than the copy, and tells two of one number apart. */
	if (s->fresh && s->wal.begin == 0)
		s->wal.end = 0;
	else if (s->fresh && s->wal.end > s->wal.begin + FIRST_RECORD)
		s->wal.end = s->wal.begin + FIRST_RECORD;
}

/* ---- the source ---- */

static bool take_identity(struct seq_divergence_check *s, uint64_t *out_system_id)
{
	const PGresult *res = s->part.res;
	return s->part.ok && PQntuples(res) == 1 && PQnfields(res) >= 3 &&
	       str_to_u64(PQgetvalue(res, 0, 0), out_system_id) &&
	       str_to_i64(PQgetvalue(res, 0, 1), &s->leader_timeline) &&
	       str_to_lsn(PQgetvalue(res, 0, 2), &s->leader_lsn);
}

/* Without the login of pg_rewind's role the check fails. But a standby that gets no WAL first looks
 * for WAL that the leader has lost: when a clone is considered, the signs may be gone. */
static bool goes_on_without_login(const struct seq_divergence_check *s)
{
	const struct probe *probe = s->p->probe;
	bool streams = probe != NULL && probe->facts.valid && probe->facts.receiver_streaming;
	return !s->part.ok && !s->part.cancelled && (s->refused || s->p->remote.lacked_password) &&
	       s->evidence == NULL && only_received_wal(s) && !streams;
}

/* A physical replication connection runs no queries. Before 14 only a primary can show "off". */
static const char *recovery_sql(const struct seq_divergence_check *s)
{
	return s->p->major >= 14 ? "SHOW in_hot_standby" : "SHOW transaction_read_only";
}

static void source_step(struct co *co)
{
	struct seq_divergence_check *s = check_of(co);
	const struct pg_control *control = &s->local.control.files.control;
	struct pgctx *p = s->p;
	uint64_t system_id = 0;
	char sql[64];
	CO_BEGIN(co);
	if (!pgctx_params_remote(p, &p->remote, "rewind", "", s->leader.host, s->leader.port) ||
		!identify_configure(s->p, &s->repl, &s->leader))
		CO_RETURN(co, false, "connection parameters");
	co_sql(co, &p->remote, "SELECT pg_catalog.pg_is_in_recovery()", NULL, 0, SQL_MS);
	CO_WAIT(co);
	s->refused = identify_was_refused(co);
	if (goes_on_without_login(s)) {
		memcpy(s->refusal, co->note, sizeof(s->refusal));
		co_sql(co, &s->repl, recovery_sql(s), NULL, 0, SQL_MS);
		CO_WAIT(co);
	}
	if (!co->ok || PQntuples(co->res) != 1)
		CO_RETURN(co, false, "leader: %s", co->note);
	s->leader_recovers = !str_eq(PQgetvalue(co->res, 0, 0), lacks_login(s) ? "off" : "f");
	if (s->leader_recovers && s->leader.kind != TARGET_REMOTE)
		CO_RETURN(co, false, "leader is still in recovery");
	co_sql(co, &s->repl, "IDENTIFY_SYSTEM", NULL, 0, SQL_MS);
	CO_WAIT(co);
	s->refused |= identify_was_refused(co);
	if (!take_identity(s, &system_id))
		CO_RETURN(co, false, "leader: IDENTIFY_SYSTEM: %s", co->note);
	if (control->valid && system_id != control->system_id)
		CO_RETURN(co, false, "another cluster runs at the leader's address system_id=%llu",
			(unsigned long long)system_id);
	if (s->leader_timeline <= 1)
		CO_RETURN(co, true, "timeline 1 has no history");
	snprintf(sql, sizeof(sql), "TIMELINE_HISTORY %lld", (long long)s->leader_timeline);
	co_sql(co, &s->repl, sql, NULL, 0, SQL_MS);
	CO_WAIT(co);
	if (!co->ok || PQntuples(co->res) != 1 || PQnfields(co->res) < 2)
		CO_RETURN(co, false, "leader: TIMELINE_HISTORY: %s", co->note);
	buf_adds(&s->leader_history, PQgetvalue(co->res, 0, 1));
	if (s->leader_history.failed)
		CO_RETURN(co, false, "leader: TIMELINE_HISTORY over %zu bytes",
			s->leader_history.max);
	CO_END(co);
}

/* ---- timelines and switch points ---- */

/* For a local timeline below the leader's. Returns DIVERGENCE_UNKNOWN if the last checkpoint begins
 * before the switch point, because only its end can tell. */
static enum divergence against_switch_point(struct seq_divergence_check *s)
{
	const char *history = buf_str(&s->leader_history);
	bool listed = branch_switch_point(history, s->local.timeline, &s->fork);
	char lsn[20], fork[20];
	if (!listed)
		s->fork = branch_begin(history, s->local.timeline);
	str_from_lsn(s->local.lsn, lsn);
	str_from_lsn(s->fork, fork);
	tell(s->p, TOLD_POSITIONS,
		"rewind check: local timeline=%lld lsn=%s in_recovery=%d switchpoint=%s leader timeline=%lld",
		(long long)s->local.timeline, lsn, s->local.in_recovery, fork,
		(long long)s->leader_timeline);
	if (listed && s->local.in_recovery)
		return s->local.lsn > s->fork ? DIVERGENCE_REWINDABLE : DIVERGENCE_NONE;
	return listed && s->local.was_shutdown && s->local.lsn < s->fork ? DIVERGENCE_UNKNOWN
									 : DIVERGENCE_REWINDABLE;
}

static enum divergence by_timelines(struct seq_divergence_check *s)
{
	if (s->local.timeline > s->leader_timeline)
		return DIVERGENCE_REWINDABLE;
	/* Two promotions gave the same number. pg_rewind finds the common ancestor when the numbers
	 * differ now; when they are equal it calls the servers the same, and the receiver would
	 * append the leader's records to ours. Only a new copy helps then. */
	if (s->other_branch) {
		s->fork = branch_begin(buf_str(&s->leader_history), s->local.timeline);
		return s->local.timeline == s->leader_timeline ? DIVERGENCE_TWIN
							       : DIVERGENCE_REWINDABLE;
	}
	if (s->local.timeline == s->leader_timeline)
		return past_the_leader(s) ? DIVERGENCE_TWIN : DIVERGENCE_NONE;
	return against_switch_point(s);
}

/* A checkpoint that ends exactly at the switch point is no divergence. One that ends before it is
 * that of an older copy of the disk. pg_rewind would do nothing there, so the records are compared.
 */
static void take_checkpoint_end(struct seq_divergence_check *s)
{
	uint64_t end = waldump_checkpoint_end(buf_str(&s->part.data), s->part.note, s->local.lsn);
	if (end == 0)
		return;
	s->verdict = end > s->fork ? DIVERGENCE_REWINDABLE : DIVERGENCE_NONE;
	log_info("rewind check: end of the shutdown checkpoint %s the switchpoint",
		end == s->fork ? "is" : "is not");
}

static void timelines_step(struct co *co)
{
	struct seq_divergence_check *s = check_of(co);
	CO_BEGIN(co);
	if (s->local.timeline > 1 && s->local.timeline <= s->leader_timeline) {
		co_files(co, FILES_HISTORY, 0, 0, (uint64_t)s->local.timeline, NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (!co->ok && co->sys_errno != ENOENT)
			CO_RETURN(co, false, "could not read the local timeline history: %s",
				co->note);
		compare_histories(s);
	}
	s->verdict = by_timelines(s);
	if (s->verdict != DIVERGENCE_UNKNOWN)
		CO_RETURN(co, true, "done");
	run_waldump(s, s->local.lsn, "--limit=2");
	CO_WAIT(co);
	take_checkpoint_end(s);
	CO_RETURN(co, s->verdict != DIVERGENCE_UNKNOWN,
		"pg_waldump does not show the end of the shutdown checkpoint: %s", co->note);
	CO_END(co);
}

/* ---- the records ---- */

static void records_step(struct co *co)
{
	struct seq_divergence_check *s = check_of(co);
	CO_BEGIN(co);
	if (ahead_of_remote_standby(s))
		CO_RETURN(
			co, false, "the remote member is a standby that lacks the last local WAL");
	s->fresh = s->local.in_recovery && s->local.control.files.backup_label;
	prepare_wal(s);
	co_call(co, &s->wal.co, seq_same_wal_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not compare the local WAL with the leader's: %s",
			co->note);
	if (s->wal.result == SAMEWAL_OTHER)
		s->verdict = DIVERGENCE_TWIN;
	/* The leader removes old segments, and what differed cannot be seen any more. */
	if (s->wal.result == SAMEWAL_UNKNOWN && s->was_twin && !s->fresh)
		CO_RETURN(co, false, "the WAL that differed can no longer be compared");
	CO_END(co);
}

/* pg_rewind takes all WAL before the switch point for common. A server that was run by hand may
 * have parted earlier (X255), and so may a leader that has lost WAL in a crash (X350). pg_rewind
 * would then fail, leave the server inconsistent, or discard the only copy of those commits. */
static bool may_have_parted_before_fork(const struct seq_divergence_check *s)
{
	const struct pg_files *f = &s->local.control.files;
	bool standby = s->local.in_recovery && !f->backup_label && s->leader.kind != TARGET_REMOTE;
	return s->verdict == DIVERGENCE_REWINDABLE && !s->other_branch &&
	       s->local.timeline < s->leader_timeline && (f->own_wal || standby);
}

static void before_fork_step(struct co *co)
{
	struct seq_divergence_check *s = check_of(co);
	CO_BEGIN(co);
	s->fresh = false;
	prepare_wal(s);
	s->wal.end = s->fork;
	s->wal.wrote_end = wrote_own_wal(s);
	co_call(co, &s->wal.co, seq_same_wal_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not compare the local WAL with the leader's: %s",
			co->note);
	if (s->wal.result == SAMEWAL_OTHER)
		s->verdict = DIVERGENCE_TWIN;
	CO_END(co);
}

/* pg_waldump ends with an error at the end of the WAL, after it has printed its table. */
static void count_commits_step(struct co *co)
{
	struct seq_divergence_check *s = check_of(co);
	CO_BEGIN(co);
	run_waldump(s, s->fork, "--stats=record");
	CO_WAIT(co);
	s->commits = waldump_commits(buf_str(&co->data));
	CO_RETURN(co, true, "done");
	CO_END(co);
}

/* ---- the verdict ---- */

static bool interrupted(const struct seq_divergence_check *s)
{
	const struct pg_files *f = &s->local.control.files;
	return s->evidence != NULL && f->valid && f->mark == PG_MARK_REWIND;
}

/* Divergence usually means that the local WAL is obsolete. After pg_resetwal on the leader it is
 * the true history, and no setting allows its removal. */
static bool would_discard_wal(const struct seq_divergence_check *s)
{
	return !interrupted(s) && s->leader.kind != TARGET_REMOTE &&
	       (s->verdict == DIVERGENCE_REWINDABLE || s->verdict == DIVERGENCE_TWIN);
}

/* An earlier check may have found that the leader has lost WAL, in a segment that is gone now. */
static bool records_are_gone(const struct seq_divergence_check *s)
{
	return s->verdict == DIVERGENCE_NONE && s->wal.result == SAMEWAL_UNKNOWN && !s->fresh &&
	       s->leader.kind != TARGET_REMOTE && s->evidence == NULL;
}

/* This standby has only received its WAL, on a timeline that is the leader's. If the leader has
 * other records there, its crash recovery has ended early, as at a damaged record. */
static bool leader_lost_wal(const struct seq_divergence_check *s)
{
	const struct pg_files *f = &s->local.control.files;
	return s->verdict == DIVERGENCE_TWIN && !s->other_branch && s->local.in_recovery &&
	       !wrote_own_wal(s) && !f->backup_label;
}

/* Before an irreversible step a reset fails the check, so that it yields no evidence. */
static void reset_step(struct co *co)
{
	struct seq_divergence_check *s = check_of(co);
	const struct pg_control *c = &s->local.control.files.control;
	CO_BEGIN(co);
	s->reset = (struct seq_reset_check){ .p = s->p,
		.leader = &s->leader,
		.conn = lacks_login(s) ? NULL : &s->p->remote,
		.repl = records_are_gone(s) ? NULL : &s->repl,
		.segment_bytes = c->valid ? c->wal_segment_size : 0,
		.lost_lsn = leader_lost_wal(s) ? s->local.lsn + 1 : 0,
		.redo_lsn = c->valid ? c->checkpoint_redo : s->local.lsn };
	co_call(co, &s->reset.co, seq_reset_check_step);
	CO_WAIT(co);
	if (!s->reset.found || s->evidence != NULL)
		CO_RETURN(co, co->ok, "%s", co->note);
	s->leader_reset = true;
	s->refused = false;
	s->verdict = DIVERGENCE_TWIN;
	CO_END(co);
}

static uint32_t last_ended_timeline(const struct seq_divergence_check *s)
{
	struct history_reader reader = { .text = buf_str(&s->leader_history),
		.len = s->leader_history.len };
	struct history_row row;
	uint32_t ended = 0;
	/* Where the branches part is not known, and only timeline 1 is the same on all of them. */
	if (s->other_branch || s->verdict == DIVERGENCE_TWIN)
		return s->local.timeline > 1 && s->leader_timeline > 1;
	while (history_next_row(&reader, &row) && row.timeline <= s->local.timeline)
		ended = (uint32_t)row.timeline;
	return ended;
}

static void add_evidence(const struct seq_divergence_check *s)
{
	char lsn[20], fork[20] = "unknown";
	if (!s->leader_recovers)
		evidence_add(s->evidence, EVIDENCE_SOURCE, s->began_ms,
			"%s is a primary on timeline %lld",
			s->leader.kind == TARGET_REMOTE ? s->leader.host : s->leader.name,
			(long long)s->leader_timeline);
	str_from_lsn(s->local.lsn, lsn);
	if (s->fork != 0)
		str_from_lsn(s->fork, fork);
	if (interrupted(s))
		evidence_add(s->evidence, EVIDENCE_DIVERGED, s->began_ms,
			"an earlier pg_rewind did not finish");
	else if (s->verdict != DIVERGENCE_NONE && s->verdict != DIVERGENCE_RESTORED)
		evidence_add(s->evidence, EVIDENCE_DIVERGED, s->began_ms,
			"timeline %lld at %s, switch point %s", (long long)s->local.timeline, lsn,
			fork);
}

static void conclude(struct seq_divergence_check *s)
{
	if (s->verdict == DIVERGENCE_REWINDABLE && s->leader.kind == TARGET_REMOTE &&
		!interrupted(s) &&
		history_last_restore(buf_str(&s->leader_history), s->leader_timeline) >
			s->local.timeline)
		s->verdict = DIVERGENCE_RESTORED;
	if (s->verdict == DIVERGENCE_TWIN && s->fork == 0)
		s->fork = branch_begin(buf_str(&s->leader_history), s->local.timeline);
	s->ended_timeline = interrupted(s) ? 0 : last_ended_timeline(s);
	if (s->evidence != NULL)
		add_evidence(s);
	else if (s->verdict != DIVERGENCE_TWIN && s->verdict != DIVERGENCE_RESTORED)
		tell(s->p, TOLD_RESULT, "rewind is %sneeded",
			s->verdict == DIVERGENCE_NONE ? "not " : "");
}

static void finish(struct seq_divergence_check *s)
{
	struct co *co = &s->co;
	bool ok = co->ok;
	if (lacks_login(s) && !s->leader_reset) {
		ok = false;
		co_say(co, "leader: %s", s->refusal);
	}
	if (ok)
		conclude(s);
	else
		s->verdict = DIVERGENCE_UNKNOWN;
	pgc_done(&s->repl);
	buf_done(&s->leader_history);
	if (s->verdict == DIVERGENCE_TWIN)
		CO_RETURN(co, true,
			"timeline %lld has diverged: the leader has different WAL under the same timeline ID",
			(long long)s->local.timeline);
	CO_RETURN(co, ok, "%s", co->note);
}

/* The local position is read first, so that streaming cannot overtake the leader's LSN. */
void seq_divergence_check_step(struct co *co)
{
	struct seq_divergence_check *s = (struct seq_divergence_check *)co;
	CO_BEGIN(co);
	s->began_ms = clock_boot_ms();
	s->verdict = DIVERGENCE_UNKNOWN;
	s->fork = s->ended_timeline = 0;
	s->commits = -1;
	s->other_branch = s->leader_reset = s->refused = false;
	s->refusal[0] = '\0';
	s->local.p = s->p;
	co_call(co, &s->local.co, seq_local_position_step);
	CO_WAIT(co);
	if (co->cancelled || (!co->ok && !interrupted(s)))
		CO_RETURN(co, false, "local timeline is not known: %s", co->note);
	s->leader_history = (struct buf)BUF_INIT(LIMIT_HISTORY_TEXT);
	pgc_init(&s->repl, s->p->loop, "leader replication");
	co_call(co, &s->part, source_step);
	CO_WAIT(co);
	pgc_close(&s->repl);
	if (co->ok && interrupted(s)) {
		s->verdict = DIVERGENCE_REWINDABLE;
	} else if (co->ok) {
		co_call(co, &s->part, timelines_step);
		CO_WAIT(co);
	}
	if (co->ok && s->verdict == DIVERGENCE_NONE) {
		co_call(co, &s->part, records_step);
		CO_WAIT(co);
	} else if (co->ok && !interrupted(s) && may_have_parted_before_fork(s)) {
		co_call(co, &s->part, before_fork_step);
		CO_WAIT(co);
	}
	if (co->ok && s->verdict == DIVERGENCE_REWINDABLE && s->fork != 0 && s->evidence == NULL &&
		!lacks_login(s)) {
		co_call(co, &s->part, count_commits_step);
		CO_WAIT(co);
	}
	if (co->ok && (would_discard_wal(s) || records_are_gone(s))) {
		co_call(co, &s->part, reset_step);
		CO_WAIT(co);
	}
	finish(s);
	return;
	CO_END(co);
}
