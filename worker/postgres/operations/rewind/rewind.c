/* The steps around pg_rewind: the evidence for it, the preparation of the data directory, and the
 * consequences of a failure. Worker process. */
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/postgres/operations/clone/bootstrap.h"

#define FILES_MS       30000
#define SQL_MS	       5000
#define REMOVE_MS      (24 * 3600 * 1000LL)
#define ARCHIVE_PASSES 2 /* so that one failure of archive_command loses no segment */
/* A checkpoint of a large remote server takes long; the task can be cancelled meanwhile. */
#define CHECKPOINT_MS 3600000

static struct seq_rewind *rewind_of(struct co *part)
{
	return (struct seq_rewind *)((char *)part - offsetof(struct seq_rewind, part));
}

/* Members say in their keys that they have made their checkpoint; a remote primary does not. The
 * superuser makes one there, a rewind user only looks whether there is one. */
static bool may_checkpoint(const struct pgctx *p)
{
	return str_eq(pgctx_auth(p, "rewind", "username"), pgctx_auth(p, "superuser", "username"));
}

static const char looked_sql[] =
	"SELECT ('x' || pg_catalog.substr(pg_catalog.pg_walfile_name("
	"pg_catalog.pg_current_wal_lsn()), 1, 8))::bit(32)::int = timeline_id "
	"FROM pg_catalog.pg_control_checkpoint()";

/* What has to be ended first, as pg_rewind wants a server that was shut down. X76: and before 16 it
 * takes the timeline of the last checkpoint for that of the server. A standby that has replayed the
 * first records of a timeline, but not its first checkpoint, is one timeline further: "source and
 * target cluster are on the same timeline", and nothing is rewound. */
static bool recovery_to_end(const struct seq_rewind *s)
{
	const struct pg_control *c = &s->check.local.control.files.control;
	bool further = s->p->major < 16 && c->state == PG_DB_SHUTDOWNED_IN_RECOVERY &&
		       c->min_recovery_tli > c->checkpoint_tli;
	return c->valid && (c->state == PG_DB_IN_ARCHIVE_RECOVERY || further);
}

/* After pg_rewind found nothing to do. */
static bool believed(struct seq_rewind *s)
{
	/* An earlier run was interrupted, maybe after its first write: whoever the leader is by
	 * now, the directory is between two states (X42). */
	if (s->marked) {
		snprintf(s->failure, sizeof(s->failure),
			"it found nothing to rewind from %s, although an interrupted run left the "
			"directory inconsistent",
			s->leader.name);
		return false;
	}
	/* The leader has changed its timeline since the check, or a number was used twice (X43). */
	if (s->run.same_timeline) {
		s->check_again = true;
		snprintf(s->failure, sizeof(s->failure),
			"it reports the same timeline as %s, which contradicts the divergence "
			"check",
			s->leader.name);
		return false;
	}
	return true; /* an ancestor */
}

/* pg_rewind takes the source's insert LSN for the minimum recovery point. Just after a page header
 * no record ends there, and the member would stay "starting" until an idle primary writes the next
 * one. This commit needs no privilege and waits for no synchronous standby. */
static const char wal_record_sql[] =
	"SELECT pg_catalog.set_config('synchronous_commit', 'off', true),"
	" pg_catalog.txid_current()";

/* pg_rewind reads the source's timeline from its last checkpoint. */
static void source_ready_step(struct co *co)
{
	struct seq_rewind *s = rewind_of(co);
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	if (!s->leader_checkpointed && s->leader.kind == TARGET_MEMBER)
		CO_RETURN(co, false, "waiting for checkpoint on %s before rewind", s->leader.name);
	co_sql(co, &p->remote, "SELECT pg_catalog.pg_is_in_recovery()", NULL, 0, SQL_MS);
	CO_WAIT(co);
	if (!co->ok || PQntuples(co->res) != 1 || PQgetvalue(co->res, 0, 0)[0] == 't')
		CO_RETURN(co, false, "leader cannot serve a rewind: %s",
			co->ok ? "it is in recovery" : co->note);
	if (s->leader.kind != TARGET_REMOTE)
		CO_RETURN(co, true, "ready");
	if (may_checkpoint(p)) {
		co_sql(co, &p->remote, "SET statement_timeout = 0", NULL, 0, SQL_MS);
		CO_WAIT(co);
		co_sql(co, &p->remote, "CHECKPOINT", NULL, 0, CHECKPOINT_MS);
		CO_WAIT(co);
		CO_RETURN(co, co->ok, "could not run a checkpoint on the remote primary: %s",
			co->note);
	}
	co_sql(co, &p->remote, looked_sql, NULL, 0, SQL_MS);
	CO_WAIT(co);
	if (!co->ok || PQntuples(co->res) != 1)
		CO_RETURN(co, false, "could not get the timeline of the remote primary: %s",
			co->note);
	if (PQgetvalue(co->res, 0, 0)[0] != 't')
		CO_RETURN(co, false, "the remote primary has not finished its checkpoint yet");
	CO_END(co);
}

static void check_divergence(struct co *co, struct seq_rewind *s)
{
	s->evidence = (struct evidence){ 0 };
	s->check = (struct seq_divergence_check){
		.p = s->p, .leader = s->leader, .evidence = &s->evidence
	};
	co_call(co, &s->check.co, seq_divergence_check_step);
}

/* After check_divergence(). Unless something merely could not be read, a result other than the
 * expected one sends the HA rules back to their own check. */
static bool still_diverged(struct co *co, struct seq_rewind *s)
{
	const struct seq_local_position *local = &s->check.local;
	if (s->check.verdict == DIVERGENCE_REWINDABLE)
		return true;
	s->check_again = co->ok || (local->control.files.valid && local->timeline == 0);
	if (co->ok)
		co_say(co, "the stopped server needs no pg_rewind from %s",
			s->leader.kind == TARGET_REMOTE ? s->leader.host : s->leader.name);
	return false;
}

/* A segment before the switch point is part of the cluster's history, and without it no backup can
 * be restored beyond it. The later ones have only WAL that the rewind is meant to discard.
 *
 * A command that has refused twice does not hold the rewind up if the user allows the removal of
 * the whole directory, if commits wait for a standby, or if another member may have archived the
 * same file. A command that gave no answer has not refused. */
static bool waits_for_archive(const struct seq_rewind *s)
{
	const struct seq_archive *a = &s->archive;
	uint32_t size = s->check.local.control.files.control.wal_segment_size;
	char fork[25];
	if (a->first_failed[0] == '\0')
		return false;
	if (s->check.fork != 0 && size != 0) {
		archive_segment_name(fork, 0, s->check.fork, size);
		if (strncmp(a->first_failed + 8, fork + 8, 16) >= 0)
			return false;
	}
	bool strict = s->p->set->sync_strict && settings_sync_mode(s->p->set) != SYNC_OFF;
	return a->unanswered || !(s->remove_failed || strict || a->always);
}

/* The check that led here may be old, or about an earlier leader. So it is repeated on the stopped
 * server, against the source that pg_rewind will use. */
static void evidence_step(struct co *co)
{
	struct seq_rewind *s = rewind_of(co);
	struct err err = ERR_INIT;
	CO_BEGIN(co);
	check_divergence(co, s);
	CO_WAIT(co);
	if (!still_diverged(co, s))
		CO_RETURN(co, false, "%s", co->note);
	/* The segments of the old timeline may be nowhere else: the new primary has recycled its
	 * own copies, and pg_rewind removes ours. */
	s->archive = (struct seq_archive){ .p = s->p,
		.last_timeline = s->check.ended_timeline,
		.why = "has ended in the source's history" };
	for (s->pass = 0; s->pass < ARCHIVE_PASSES && s->check.ended_timeline != 0; s->pass++) {
		co_call(co, &s->archive.co, seq_archive_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false,
				"could not archive the WAL segments of the old timeline: %s",
				co->note);
		if (s->archive.failed == 0)
			break;
	}
	if (waits_for_archive(s))
		CO_RETURN(co, false,
			"it would remove WAL segment %s, for which archive_command fails (%s). "
			"Repair the archive. Or give that segment up: rename its .ready file in "
			"pg_wal/archive_status to .done",
			s->archive.first_failed, s->archive.failure);
	if (!evidence_is_fresh(&s->evidence, EVIDENCE_DIVERGED, clock_boot_ms())) {
		check_divergence(co, s);
		CO_WAIT(co);
		if (!still_diverged(co, s))
			CO_RETURN(co, false, "%s", co->note);
	}
	control_add_stopped(s->p, &s->evidence);
	if (co->cancelled ||
		!evidence_permits(&s->evidence, IRREVERSIBLE_REWIND, clock_boot_ms(), &err))
		CO_RETURN(co, false, "%s", co->cancelled ? "cancelled" : err.text);
	CO_END(co);
}

static void prepare_directory_step(struct co *co)
{
	struct seq_rewind *s = rewind_of(co);
	CO_BEGIN(co);
	s->marked = s->check.local.control.files.mark == PG_MARK_REWIND;
	mark_examined_dir(co, PG_MARK_REWIND, s->check.local.control.dir_token);
	CO_WAIT(co);
	if (!co->ok) {
		snprintf(s->failure, sizeof(s->failure),
			"could not mark pg_rewind as in progress: %.400s", co->note);
		goto postponed;
	}
	if (recovery_to_end(s)) {
		log_info("finishing recovery in single-user mode before pg_rewind rule=X76");
		s->crash = (struct seq_crash){ .p = s->p, .for_rewind = true };
		s->recovered = true;
		co_call(co, &s->crash.co, seq_crash_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "before pg_rewind: %s", co->note);
	}
	co_files(co, FILES_REWIND_BEGIN, 0, 0, 0, NULL, 0, REMOVE_MS);
	CO_WAIT(co);
	if (co->ok)
		CO_RETURN(co, true, "prepared");
	snprintf(s->failure, sizeof(s->failure), "pg_rewind is postponed: %.400s", co->note);
postponed:
	if (!s->marked && !s->recovered) {
		mark_data_dir(co, PG_MARK_NONE);
		CO_WAIT(co);
	}
	CO_RETURN(co, false, "%s", s->failure);
	CO_END(co);
}

/* pg_rewind syncs every volume itself, unless postgresql.rewind has --no-sync or an abbreviation.
 * A needless sync could only do harm: if it is cancelled, the replica has to be cloned. */
static bool sync_is_turned_off(const struct pgctx *p)
{
	const json_t *options = json_object_get(p->pg, "rewind");
	AUTO_FREE char *text = options != NULL ? json_compact(options) : NULL;
	return options != NULL && (text == NULL || strstr(text, "no-s") != NULL);
}

static void succeeded_step(struct co *co)
{
	struct seq_rewind *s = rewind_of(co);
	CO_BEGIN(co);
	if (sync_is_turned_off(s->p)) {
		sync_data_files(co, s->p);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "could not sync the rewound files: %s", co->note);
	}
	mark_data_dir(co, PG_MARK_NONE);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not update the data directory's progress marker: %s",
			co->note);
	/* A standby cluster has no primary, and writes nothing on that of another site. */
	if (!s->p->set->standby_cluster && !co->cancelled) {
		co_sql(co, &s->p->remote, wal_record_sql, NULL, 0, SQL_MS);
		CO_WAIT(co);
		if (!co->ok)
			log_warning("could not write a WAL record on %s after pg_rewind: %s",
				s->leader.name, co->note);
	}
	CO_RETURN(co, true, "pg_rewind succeeded");
	CO_END(co);
}

/* Returns why the failure says nothing of this data directory, or NULL if it may. */
static const char *excuse(const struct seq_rewind *s)
{
	if (s->run.out_of_space)
		return "pg_rewind ran out of disk space and will be repeated";
	if (s->run.source_lost)
		return "lost the connection to the leader during pg_rewind";
	if (!s->run.ran)
		return "pg_rewind did not run to its end and will be repeated";
	/* A missing privilege can be granted while this member waits. It does not pass by itself,
	 * so a user who prefers a clone to waiting gets one. */
	if (s->run.source_refused && !(s->run.lacks_privilege && s->remove_failed))
		return "the source returned an error, pg_rewind will be repeated";
	return NULL;
}

/* pg_rewind cannot be repeated once it has written these two files, which it does last. */
static bool control_is_rewritten(const struct pg_files *f)
{
	return f->mark == PG_MARK_REWIND && f->backup_label && f->control.valid &&
	       f->control.state == PG_DB_IN_ARCHIVE_RECOVERY;
}

static bool removal_permitted(struct seq_rewind *s, struct err *err)
{
	int64_t now_ms = clock_boot_ms();
	evidence_add(&s->evidence, EVIDENCE_REWIND_FAILED, now_ms, "%s", s->failure);
	evidence_add(&s->evidence, EVIDENCE_SETTING, now_ms, "%s",
		s->p->set->remove_on_rewind_failure
			? "remove_data_directory_on_rewind_failure"
			: "remove_data_directory_on_diverged_timelines");
	control_add_stopped(s->p, &s->evidence);
	return evidence_permits(&s->evidence, IRREVERSIBLE_REMOVE_UNREWOUND, now_ms, err);
}

/* Always fails. Sets s->gave_up unless another attempt may succeed. */
static void failed_step(struct co *co)
{
	struct seq_rewind *s = rewind_of(co);
	struct err err = ERR_INIT;
	CO_BEGIN(co);
	if (excuse(s) != NULL)
		CO_RETURN(co, false, "%s: %s", excuse(s), s->failure);
	/* A leader that went away meanwhile is no verdict on this directory. */
	check_divergence(co, s);
	CO_WAIT(co);
	if (!still_diverged(co, s))
		CO_RETURN(co, false, "after pg_rewind failed: %s", co->note);
	s->failed_by_itself = true;
	if (!s->failed_before && !control_is_rewritten(&s->check.local.control.files))
		CO_RETURN(co, false, "pg_rewind failed and will be repeated once: %s", s->failure);
	if (s->remove_failed) {
		/* This records where pg_wal leads, for the clone that follows. */
		co_files(co, FILES_WAL_LINK, 0, 0, 0, NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (!co->ok || co->cancelled || !removal_permitted(s, &err))
			CO_RETURN(
				co, false, "the data directory is kept: %s%s", co->note, err.text);
		mark_examined_dir(co, PG_MARK_REPLACING, s->check.local.control.dir_token);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "could not mark the removal as in progress: %s",
				co->note);
		log_warning("pg_rewind failed: removing the data directory, as configured");
		co_files(co, FILES_REMOVE_DATA_DIR, 0, FILES_DIR_DISPOSABLE, 0, NULL, 0, REMOVE_MS);
		CO_WAIT(co);
		if (co->ok) {
			mark_data_dir(co, PG_MARK_NONE);
			CO_WAIT(co);
		}
	}
	s->gave_up = true;
	CO_RETURN(co, false, "pg_rewind failed: %s", s->failure);
	CO_END(co);
}

/* A repeated pg_rewind often fails only because of what the first one has left behind. */
static void note_failure(struct seq_rewind *s, const char *text)
{
	char latest[sizeof(s->first_failure)];
	utf8_copy(latest, sizeof(latest), text);
	if (s->first_failure[0] == '\0' && !s->co.cancelled)
		memcpy(s->first_failure, latest, sizeof(latest));
	if (s->first_failure[0] == '\0' || str_eq(s->first_failure, latest))
		utf8_copy(s->failure, sizeof(s->failure), text);
	else
		snprintf(s->failure, sizeof(s->failure), "%s; then: %s", s->first_failure, latest);
}

void seq_rewind_step(struct co *co)
{
	struct seq_rewind *s = (struct seq_rewind *)co;
	struct pgctx *p = s->p;
	CO_BEGIN(co);
	s->marked = true;
	if (!pgctx_params_remote(p, &p->remote, "rewind", "", s->leader.host, s->leader.port))
		CO_RETURN(co, false, "connection parameters");
	s->run.adopted = host_job_there(p->h, "pg_rewind");
	if (s->run.adopted)
		goto run;
	if (p->h->pg.state != PG_PROC_NONE) {
		s->stop = (struct seq_stop){ .p = p, .mode = PG_STOP_FAST };
		co_call(co, &s->stop.co, seq_stop_step);
		CO_WAIT(co);
	}
	co_call(co, &s->part, source_ready_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	co_call(co, &s->space.co, seq_rewind_space_step);
	CO_WAIT(co);
	if (!co->ok) {
		s->lacks = s->space.need;
		CO_RETURN(co, false, "pg_rewind is postponed: %s", co->note);
	}
	co_call(co, &s->part, evidence_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "pg_rewind is postponed: %s", co->note);
	co_call(co, &s->part, prepare_directory_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
run:
	s->run.p = p;
	s->run.leader = s->leader;
	co_call(co, &s->run.co, seq_rewind_run_step);
	CO_WAIT(co);
	s->rewound = co->ok;
	if (!co->ok)
		note_failure(s, co->note);
	co_files(co, FILES_REWIND_END, 0, 0, 0, NULL, 0, REMOVE_MS);
	CO_WAIT(co);
	if (!co->ok)
		log_warning("could not clean up after pg_rewind: %s", co->note);
	if (s->rewound && (!s->run.unneeded || believed(s))) {
		co_call(co, &s->part, succeeded_step);
		CO_WAIT(co);
		CO_RETURN(co, co->ok, "%s", co->note);
	}
	/* Between two states, or with records of its own at the end: seq_crash. */
	if (!s->run.touched && !s->marked && !s->recovered) {
		mark_data_dir(co, PG_MARK_NONE);
		CO_WAIT(co);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	if (s->check_again)
		CO_RETURN(co, false, "pg_rewind: %s", s->failure);
	co_call(co, &s->part, failed_step);
	CO_WAIT(co);
	CO_RETURN(co, false, "%s", co->note);
	CO_END(co);
}
