/* Schedules backups and the periodic reads of the repository. Only the primary that holds the
 * leader key takes and deletes backups. See backup.h. Worker process. */
#include "worker/server/backup/backup.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/operations.h"
#include "worker/server/upkeep.h"
#include "worker/server/backup/expiry.h"
#include "worker/server/backup/leader_history.h"
#include "worker/server/backup/temporary_copy.h"
#include "worker/server/backup/verification.h"

#define READ_EVERY_MS	 600000
#define READ_SOON_MS	 15000 /* read interval while the repository or WAL archiving fails */
#define RETRY_FIRST_MS	 10000
#define RETRY_LONGEST_MS 3600000

struct backup *backup_new(struct server *srv)
{
	struct backup *b = calloc(1, sizeof(*b));
	if (b != NULL) {
		b->restore = restore_work_new(srv);
		b->verification = verification_new(srv);
		b->temporary_copy = temporary_copy_new(srv);
	}
	if (b == NULL || b->restore == NULL || b->verification == NULL ||
		b->temporary_copy == NULL) {
		free(b);
		return NULL;
	}
	b->srv = srv;
	b->retention_doubt = "";
	b->fetch_paused = true; /* the previous worker may have left the file fetch.paused */
	b->backup.b = b->verify.b = b;
	return b;
}

static bool leads(const struct server *srv)
{
	return srv->host.pg.state == PG_PROC_RUNNING && !pgu_runs(srv) &&
	       !cluster_unlocked(srv->store->c) && str_eq(srv->store->c->leader, srv->pg.name);
}

bool backup_is_primary(const struct server *srv)
{
	return leads(srv) && srv->probe.facts.valid && !srv->probe.facts.in_recovery &&
	       cluster_init_valid(srv->store->c) && !srv->pg.bootstrapping;
}

static void copy_text(char out[static BACKUP_TEXT_BYTES], const json_t *doc, const char *key)
{
	utf8_copy(out, BACKUP_TEXT_BYTES, json_path_or_empty(doc, key));
}

static int64_t doubled(int64_t ms, int64_t first_ms, int64_t longest_ms)
{
	return ms == 0 ? first_ms : 2 * ms < longest_ms ? 2 * ms : longest_ms;
}

static void changed(struct server *srv)
{
	stale_member(srv->g);
	stale_page(srv->g);
	turn_want(srv->g, "backup");
}

/* ---- reading the repository ---- */

static void on_read(struct host *h, const struct host_reply *r, void *arg)
{
	struct backup *b = arg;
	struct server *srv = b->srv;
	json_auto_t *doc = backup_response(srv, r->data, r->data_len, r->text);
	(void)h;
	b->seen.job = 0;
	if (r->cancelled)
		return;
	bool ok = step_outcome_of(doc) == STEP_OK;
	copy_text(b->seen.error, doc, STEP_FIELD_ERROR);
	copy_text(b->seen.rival, doc, MAINTAIN_FIELD_RIVAL);
	copy_text(b->seen.lost, doc, BACKUP_FIELD_LOST);
	b->seen.pause_ms =
		ok ? 0 : doubled(b->seen.pause_ms, srv->g->set.loop_wait_ms, READ_SOON_MS);
	changed(srv);
	if (!ok) {
		if (b->seen.next_ms != 0)
			b->seen.next_ms = clock_boot_ms() + b->seen.pause_ms;
		return;
	}
	/* Discard an outdated result. next_ms is 0 if a backup ended during the read, or if this
	 * member's role or settings changed. */
	if (b->seen.next_ms == 0)
		return;
	utf8_copy(b->seen.label, sizeof(b->seen.label),
		json_path_or_empty(doc, MAINTAIN_FIELD_LABEL));
	b->seen.known = true;
	if (b->own_rival.ended_ms != 0 && b->seen.began_ms >= b->own_rival.ended_ms)
		memset(&b->own_rival, 0, sizeof(b->own_rival));
	utf8_copy(b->seen.missing, sizeof(b->seen.missing),
		json_path_or_empty(doc, BACKUP_FIELD_MISSING));
	json_decref(b->seen.backups);
	b->seen.backups = json_incref(json_object_get(doc, MAINTAIN_FIELD_BACKUPS));
	b->seen.last_s = json_path_int(doc, MAINTAIN_FIELD_LAST);
	b->seen.last_start_s = json_path_int(doc, MAINTAIN_FIELD_LAST_START);
	copy_text(b->seen.damaged, doc, MAINTAIN_FIELD_DAMAGED);
	utf8_copy(b->seen.false_segment, sizeof(b->seen.false_segment),
		json_path_or_empty(doc, BACKUP_FIELD_FALSE_SEGMENT));
	b->seen.foreign_timeline = json_path_int(doc, BACKUP_FIELD_FOREIGN_TIMELINE);
	b->seen.lacks_backup = b->seen.last_s < b->seen.leader_last_s;
	if (json_path_str(doc, MAINTAIN_FIELD_SETTINGS_ERROR) != NULL)
		log_warning("could not save the settings in the backup repository: %s",
			json_path_str(doc, MAINTAIN_FIELD_SETTINGS_ERROR));
	if (json_path_str(doc, BACKUP_FIELD_NOTE_ERROR) != NULL)
		log_warning("could not save the leader's timeline in the backup repository: %s",
			json_path_str(doc, BACKUP_FIELD_NOTE_ERROR));
	if (json_path_str(doc, BACKUP_FIELD_MISSING) != NULL)
		event(srv->g, EVENT_ARCHIVE_INCOMPLETE,
			.segment = json_path_str(doc, BACKUP_FIELD_MISSING));
}

static void read_when_due(struct backup *b, bool primary)
{
	struct server *srv = b->srv;
	const struct member *leader = cluster_leader_peek(srv->store->c);
	int64_t leader_last_s = !primary && leader != NULL ? leader->last_backup_s : 0;
	int64_t timeline = primary ? srv->probe.facts.timeline : 0;
	bool standby_leader = backup_configured(srv) && srv->g->set.standby_cluster && leads(srv) &&
			      srv->probe.facts.in_recovery;
	bool other = primary != b->seen.as_primary || standby_leader != b->seen.as_standby_leader ||
		     timeline != b->seen.timeline || backup_is_in_future(b->seen.began_wall_s) ||
		     srv->host.pg.generation != b->seen.generation ||
		     srv->pg.settings_serial != b->seen.settings_serial;
	/* Read the repository again after a change of role, timeline, postmaster, settings or
	 * clock. Let a running read finish first: on a primary, the same job creates a missing
	 * stanza. */
	if (other) {
		b->seen.known = false;
		b->seen.next_ms = b->seen.pause_ms = b->retry_ms = 0;
	}
	/* A replica reads the repository only to check that it finds the leader's last backup, so
	 * it waits until the leader reports one. A standby leader notes the demotion there. */
	if (b->seen.job != 0 || (!primary && !standby_leader && leader_last_s == 0) ||
		(!other && leader_last_s == b->seen.leader_last_s &&
			clock_boot_ms() < b->seen.next_ms))
		return;
	b->seen.as_primary = primary;
	b->seen.as_standby_leader = standby_leader;
	b->seen.timeline = timeline;
	b->seen.generation = srv->host.pg.generation;
	b->seen.settings_serial = srv->pg.settings_serial;
	b->seen.leader_last_s = leader_last_s;
	b->seen.began_ms = clock_boot_ms();
	b->seen.began_wall_s = clock_wall_us() / 1000000;
	b->seen.next_ms = b->seen.began_ms + READ_EVERY_MS;
	json_auto_t *options =
		standby_leader
			? json_pack("{s:s}", MAINTAIN_OPTION_UPSTREAM, srv->g->set.standby_host)
			: json_pack("{s:b}", MAINTAIN_OPTION_FLUSH, b->own_rival.ended_ms != 0);
	b->seen.job = backup_job(srv, BACKUP_JOB_MAINTAIN, NULL, options, on_read, b);
}

void backup_suspend_expiry(struct server *srv, const char *why)
{
	if (srv->backup != NULL)
		srv->backup->retention_doubt = why;
}

void backup_read_soon(struct server *srv)
{
	struct backup *b = srv->backup;
	if (backup_configured(srv) && b->seen.error[0] == '\0' &&
		b->seen.next_ms > b->seen.began_ms + READ_SOON_MS)
		b->seen.next_ms = b->seen.began_ms + READ_SOON_MS;
}

/* The archive lacks the WAL of that time. The next read closes the gap, or reports it. */
void backup_note_rival(struct server *srv, const char *setting)
{
	struct backup *b = srv->backup;
	if (setting != NULL) {
		utf8_copy(b->own_rival.setting, sizeof(b->own_rival.setting), setting);
		b->own_rival.ended_ms = 0;
	} else if (b->own_rival.setting[0] != '\0' && b->own_rival.ended_ms == 0) {
		b->own_rival.ended_ms = clock_boot_ms();
		b->seen.next_ms = 0;
		turn_want(srv->g, "backup");
	}
}

void backup_read_now(struct server *srv)
{
	struct backup *b = srv->backup;
	b->seen.false_segment[0] = '\0';
	b->seen.foreign_timeline = 0;
	b->seen.next_ms = b->retry_ms = 0;
	changed(srv);
}

/* ---- backups ---- */

void backup_run_end(struct backup_run *run, json_t *result)
{
	struct backup *b = run->b;
	struct server *srv = b->srv;
	const char *what = "backup";
	int64_t took_ms = clock_boot_ms() - run->began_ms;
	run->job = 0;
	run->result = result;
	bool ok = step_outcome_of(run->result) == STEP_OK;
	copy_text(run->error, run->result, STEP_FIELD_ERROR);
	expiry_note_error(srv, run->error);
	if (ok)
		event(srv->g, EVENT_OPERATION_FINISHED, .operation = what, .duration_ms = took_ms);
	else
		event(srv->g, EVENT_OPERATION_FAILED, .operation = what, .duration_ms = took_ms,
			.reason = run->error);
	log_line(ok ? LOG_INFO : LOG_WARNING, "%s ended after_ms=%lld result=%s%s%s", what,
		(long long)took_ms, ok ? "ok" : "failed", ok ? "" : ": ", run->error);
	if (json_path_str(run->result, BACKUP_FIELD_FUTURE_MOVED_TO) != NULL)
		log_warning("moved the backups that a wrong clock had dated in the future to %s",
			json_path_str(run->result, BACKUP_FIELD_FUTURE_MOVED_TO));
	if (json_path_str(run->result, BACKUP_FIELD_NOT_EXPIRED) != NULL)
		log_warning("no old backup was deleted: %s",
			json_path_str(run->result, BACKUP_FIELD_NOT_EXPIRED));
	b->retry_pause_ms = ok ? 0 : doubled(b->retry_pause_ms, RETRY_FIRST_MS, RETRY_LONGEST_MS);
	b->retry_ms = clock_boot_ms() + b->retry_pause_ms;
	b->seen.known = false;
	b->seen.next_ms = 0;
	changed(srv);
}

/* A standby leader holds the key too. While PostgreSQL does not answer, its role stays. */
static bool may_back_up(const struct server *srv)
{
	return leads(srv) && !(srv->probe.facts.valid && srv->probe.facts.in_recovery);
}

static const char *cancel_reason(const struct server *srv)
{
	if (!backup_configured(srv) && !backup_scripted(srv))
		return "it was cancelled, because the section backup was removed";
	return may_back_up(srv)
		       ? "it was cancelled, because the agent is stopping"
		       : "it was cancelled, because this member is no longer the primary, as after a switchover, a failover or a restart: take the backup again";
}

static void on_run(struct host *h, const struct host_reply *r, void *arg)
{
	struct backup_run *run = arg;
	struct backup *b = run->b;
	json_t *result = backup_response(b->srv, r->data, r->data_len, r->text);
	(void)h;
	if (r->cancelled)
		json_object_set_new(result, STEP_FIELD_ERROR, json_string(cancel_reason(b->srv)));
	if (step_outcome_of(result) != STEP_OK || !expiry_begin_after(b, result))
		backup_run_end(run, result);
}

void backup_run_begin(struct backup_run *run, uint64_t job)
{
	json_decref(run->result);
	run->result = NULL;
	run->job = job;
	run->id = clock_wall_us() / 1000;
	run->began_ms = clock_boot_ms();
}

static struct backup_schedule schedule_of(const struct backup *b)
{
	return (struct backup_schedule){ .interval_s = b->set.interval_s,
		.full_interval_s = b->set.full_interval_s,
		.start_s = b->set.start_s };
}

const struct backup_run *backup_start(struct server *srv, const char *type)
{
	struct backup *b = srv->backup;
	struct backup_schedule schedule = schedule_of(b);
	if (b->backup.job != 0)
		return &b->backup;
	json_auto_t *options =
		json_pack("{s:s*,s:I}", BACKUP_OPTION_TYPE, type, BACKUP_OPTION_FULL_IF_BEFORE,
			(json_int_t)backup_full_if_before(&schedule, clock_wall_us() / 1000000));
	log_info("backup begins");
	backup_run_begin(
		&b->backup, backup_job(srv, BACKUP_JOB_BACKUP, NULL, options, on_run, &b->backup));
	stale_member(srv->g);
	return &b->backup;
}

static void adopt(struct backup_run *run, const char *name)
{
	struct host *h = &run->b->srv->host;
	if (run->job == 0 && host_job_there(h, name))
		backup_run_begin(run, host_job_adopt(h, name, on_run, run));
}

static void follow_schedule(struct backup *b)
{
	struct server *srv = b->srv;
	struct backup_schedule schedule = schedule_of(b);
	bool due = b->script.on
			   ? backup_script_due(b)
			   : backup_due(&schedule, b->seen.last_start_s, clock_wall_us() / 1000000);
	if (due && b->seen.known && b->seen.job == 0 && b->seen.error[0] == '\0' &&
		clock_boot_ms() >= b->retry_ms && server_may_run(srv, CMD_BACKUP))
		backup_start(srv, NULL);
}

static void cancel_unwanted(struct backup *b)
{
	struct server *srv = b->srv;
	if (b->backup.job == 0 || b->cancelled_job == b->backup.job)
		return;
	if ((backup_configured(srv) || backup_scripted(srv)) && may_back_up(srv) &&
		(b->taken == NULL || !expiry_is_outdated(b)))
		return;
	b->cancelled_job = b->backup.job;
	host_job_cancel(&srv->host, b->backup.job);
}

void backup_follow(struct server *srv)
{
	struct backup *b = srv->backup;
	leader_history_follow(srv);
	if (!srv->host.told || !srv->store->fresh)
		return;
	adopt(&b->backup, b->script.on ? BACKUP_SCRIPT_JOB : BACKUP_JOB_NAME(BACKUP_JOB_BACKUP));
	cancel_unwanted(b);
	expiry_follow(b);
	backup_repository_note_move(srv);
	if (!backup_configured(srv) && !backup_scripted(srv))
		return;
	if (!b->files_written)
		backup_write_files(srv);
	backup_repository_follow(srv);
	if (b->fetch_paused && srv->task != TASK_PROMOTE &&
		!(srv->host.pg.promote_sent && leads(srv) && !backup_is_primary(srv)))
		backup_pause_fetch(srv, false);
	if (b->rival != NULL || !srv->probe.facts.valid || srv->task != TASK_NONE ||
		srv->host.pg.state != PG_PROC_RUNNING || upkeep_reloading(srv))
		return;
	bool primary = backup_is_primary(srv);
	read_when_due(b, primary);
	if (primary)
		follow_schedule(b);
}

/* Adds the backup status to `out`. for_key selects the short form for the member key in the DCS. */
json_t *backup_report(const struct server *srv)
{
	const struct backup *b = srv->backup;
	if (!backup_configured(srv) || !backup_is_primary(srv) || !json_is_object(b->seen.backups))
		return json_null();
	json_t *report = json_copy(b->seen.backups);
	json_object_set_new(report, "running", json_boolean(b->backup.job != 0));
	return report;
}

void backup_describe(const struct server *srv, bool for_key, json_t *out)
{
	const struct backup *b = srv->backup;
	bool shown = backup_configured(srv) || (backup_scripted(srv) && !for_key);
	if (!shown || !b->seen.as_primary || !leads(srv) ||
		(for_key && b->seen.last_s == 0 && b->backup.job == 0 &&
			b->seen.false_segment[0] == '\0'))
		return;
	json_t *doc = json_pack("{s:I}", "last", (json_int_t)b->seen.last_s);
	if (!for_key || b->backup.job != 0)
		json_object_set_new(doc, "running", json_integer(b->backup.job != 0));
	if (for_key && b->seen.false_segment[0] != '\0')
		json_object_set_new(doc, FALSE_SEGMENT_FIELD, json_string(b->seen.false_segment));
	if (!for_key)
		verification_describe_metrics(srv, doc);
	json_object_set_new(out, "backup", doc);
}
