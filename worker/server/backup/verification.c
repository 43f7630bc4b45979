/* Starts the jobs that verify backups, and cancels an automatic verification when another operation
 * takes precedence. See verification.h. Worker process. */
#include "worker/server/backup/verification.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/config/secrets.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/server/backup/temporary_copy.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/operations.h"

#define OPERATION	 "verification of the backup"
#define READ_EVERY_MS	 600000
#define RETRY_LONGEST_MS INT64_C(86400000)
/* After a failed verification, the retry waits at least this many times the failed run's
 * duration. */
#define REST_FACTOR 3
/* A cancelled verification has this long to remove its scratch copy. A later job removes any files
 * that remain. The value must be below 5 s, because an upgrade of the agent waits only that long
 * for all jobs to end. */
#define GRACE_MS 2000

struct verification *verification_new(struct server *srv)
{
	struct verification *v = calloc(1, sizeof(*v));
	if (v != NULL)
		v->srv = srv;
	return v;
}

static int64_t min_ms(int64_t a, int64_t b)
{
	return a < b ? a : b;
}

static int64_t max_ms(int64_t a, int64_t b)
{
	return a > b ? a : b;
}

static void changed(struct server *srv)
{
	stale_member(srv->g);
	stale_page(srv->g);
	turn_want(srv->g, "verification");
}

static uint64_t start_step(struct verification *v, const char *step, host_fn fn)
{
	json_auto_t *options = json_pack("{s:s}", VERIFY_OPTION_MEMBER, v->srv->pg.name);
	return backup_job_with_grace(v->srv, step, NULL, options, GRACE_MS, fn, v);
}

static void job_begins(struct verification *v, unsigned kind, uint64_t job)
{
	v->job = job;
	v->job_kind = kind;
	v->job_cancelled = false;
	v->began_ms = clock_boot_ms();
}

static void cancel_job(struct verification *v)
{
	if (v->job != 0 && !v->job_cancelled)
		host_job_cancel(&v->srv->host, v->job);
	v->job_cancelled = true;
}

/* ---- reading the verification results from the repository ---- */

static void on_state(struct host *h, const struct host_reply *r, void *arg)
{
	struct verification *v = arg;
	json_auto_t *doc = backup_response(v->srv, r->data, r->data_len, r->text);
	(void)h;
	v->job = 0;
	if (r->cancelled || v->record.next_ms == 0) {
		v->record.next_ms = 0;
		return;
	}
	v->record.failed = step_outcome_of(doc) != STEP_OK;
	v->record.current = !v->record.failed;
	changed(v->srv);
	if (v->record.failed) {
		v->record.pause_ms = min_ms(
			max_ms(2 * v->record.pause_ms, v->srv->g->set.loop_wait_ms), READ_EVERY_MS);
		v->record.next_ms = clock_boot_ms() + v->record.pause_ms;
		return;
	}
	json_decref(v->record.doc);
	v->record.doc = json_incref(doc);
	v->record.pause_ms = 0;
}

/* Schedules a new read of the verification results if the system identifier, the last backup or the
 * settings have changed. A failed verification is then retried sooner, because the change may have
 * removed the cause. */
static void notice_changes(struct verification *v)
{
	const struct cluster *c = v->srv->store->c;
	const struct member *leader = cluster_leader_peek(c);
	verification_read_keys(v);
	if (!str_eq(v->record.system_id, c->init)) {
		snprintf(v->record.system_id, sizeof(v->record.system_id), "%s", c->init);
		json_decref(v->record.doc);
		v->record.doc = NULL;
		v->record.next_ms = v->retry_at_ms = v->retry_pause_ms = 0;
		v->last.verdict = RUN_GOOD;
	}
	if (leader != NULL && (leader->last_backup_s != v->record.last_backup_s ||
				      v->srv->pg.settings_serial != v->record.settings_serial)) {
		v->record.last_backup_s = leader->last_backup_s;
		v->record.settings_serial = v->srv->pg.settings_serial;
		v->record.next_ms = 0;
		v->retry_at_ms =
			min_ms(v->retry_at_ms, v->last.ended_ms + REST_FACTOR * v->last.took_ms);
	}
	if (v->record.next_ms == 0)
		v->record.current = false;
}

/* ---- runs ---- */

static void note_verdict(struct verification *v, const json_t *result, bool automatic)
{
	const char *verdict = json_path_str(result, VERIFY_FIELD_VERDICT);
	const char *unrecorded = json_path_str(result, VERIFY_FIELD_UNRECORDED);
	v->last.verdict = step_outcome_of(result) == STEP_OK		   ? RUN_GOOD
			  : str_eq(verdict, VERIFY_IMPOSSIBLE)		   ? RUN_IMPOSSIBLE
			  : str_eq(verdict, VERIFY_POSTPONED) && automatic ? RUN_POSTPONED
									   : RUN_FAILED;
	utf8_copy(v->last.error, sizeof(v->last.error), json_path_str(result, STEP_FIELD_ERROR));
	if (v->last.verdict != RUN_GOOD || unrecorded == NULL)
		return;
	/* Treat a success that could not be written to the repository as a failure, so that the
	 * retry delay applies. The schedule counts from the last success in the repository, so the
	 * next verification would otherwise start at once. */
	AUTO(buf) text = BUF_INIT(LIMIT_JOB_OUTPUT);
	buf_adds(&text,
		"the restore succeeded, but its result could not be written to the repository: ");
	secrets_mask(v->srv->g->tree, unrecorded, &text);
	utf8_copy(v->last.error, sizeof(v->last.error), buf_str(&text));
	v->last.verdict = RUN_IMPOSSIBLE;
}

static void run_ended(
	struct verification *v, const json_t *result, int64_t began_ms, bool automatic)
{
	struct server *srv = v->srv;
	int64_t now_ms = clock_boot_ms(), took_ms = now_ms - began_ms;
	note_verdict(v, result, automatic);
	bool good = v->last.verdict == RUN_GOOD, postponed = v->last.verdict == RUN_POSTPONED;
	v->last.ended_ms = now_ms;
	v->last.ended_wall_ms = clock_wall_us() / 1000;
	v->last.took_ms = took_ms;
	v->record.next_ms = 0;
	v->retry_pause_ms = good ? 0 : max_ms(2 * v->retry_pause_ms, srv->g->set.ttl_ms);
	v->retry_pause_ms = min_ms(v->retry_pause_ms,
		min_ms(srv->backup->set.verify_interval_s * 1000, RETRY_LONGEST_MS));
	v->retry_at_ms = good ? 0 : now_ms + max_ms(v->retry_pause_ms, REST_FACTOR * took_ms);
	if (good)
		event(srv->g, EVENT_OPERATION_FINISHED, .operation = OPERATION,
			.duration_ms = took_ms);
	else if (!postponed)
		event(srv->g, EVENT_OPERATION_FAILED, .operation = OPERATION,
			.duration_ms = took_ms, .reason = v->last.error);
	log_line(good || postponed ? LOG_INFO : LOG_WARNING,
		OPERATION " ended after_ms=%lld result=%s%s", (long long)took_ms,
		good	    ? "ok"
		: postponed ? "postponed: "
			    : "failed: ",
		v->last.error);
}

/* Parses the job's response. A job that did not exit normally may have left its scratch copy, so a
 * cleanup is scheduled then. */
static json_t *take_result(struct verification *v, const struct host_reply *r)
{
	if (r->code != ANSWER_OK)
		v->clean_at_ms = clock_boot_ms();
	changed(v->srv);
	return backup_response(v->srv, r->data, r->data_len, r->text);
}

static void on_automatic(struct host *h, const struct host_reply *r, void *arg)
{
	struct verification *v = arg;
	json_auto_t *result = take_result(v, r);
	(void)h;
	v->job = 0;
	if (!r->cancelled) {
		run_ended(v, result, v->began_ms, true);
		return;
	}
	log_info(OPERATION " was cancelled in favour of another operation, and runs later");
	v->record.next_ms = 0;
}

static void on_manual(struct host *h, const struct host_reply *r, void *arg)
{
	struct verification *v = arg;
	struct backup_run *run = &v->srv->backup->verify;
	(void)h;
	run->job = 0;
	run->result = take_result(v, r);
	if (r->cancelled)
		json_object_set_new(run->result, STEP_FIELD_ERROR,
			json_string(backup_configured(v->srv)
					    ? "it was cancelled: the agent stops"
					    : "it was cancelled: the section backup was removed"));
	else
		run_ended(v, run->result, run->began_ms, false);
}

static void on_cleaned(struct host *h, const struct host_reply *r, void *arg)
{
	struct verification *v = arg;
	json_auto_t *doc = backup_response(v->srv, r->data, r->data_len, r->text);
	bool done = step_outcome_of(doc) == STEP_OK;
	(void)h;
	v->job = 0;
	v->clean_at_ms = done ? 0 : clock_boot_ms() + (r->cancelled ? 0 : READ_EVERY_MS);
	if (!done && !r->cancelled)
		log_warning("could not remove the scratch copy of a verification: %s",
			json_path_str(doc, STEP_FIELD_ERROR));
}

void verification_give_way(struct server *srv)
{
	struct verification *v = srv->backup->verification;
	v->calm_at_ms = clock_boot_ms() + srv->g->set.ttl_ms;
	if (v->job_kind == VERIFY_JOB_RUN)
		cancel_job(v);
}

const struct backup_run *verification_start(struct server *srv)
{
	struct backup_run *run = &srv->backup->verify;
	verification_give_way(srv);
	if (run->job == 0)
		backup_run_begin(
			run, start_step(srv->backup->verification, BACKUP_JOB_VERIFY, on_manual));
	return run;
}

/* ---- the schedule ---- */

static void adopt_jobs(struct verification *v)
{
	static const char manual[] = BACKUP_JOB_NAME(BACKUP_JOB_VERIFY);
	static const char automatic[] = BACKUP_JOB_NAME(BACKUP_JOB_AUTOVERIFY);
	struct backup_run *run = &v->srv->backup->verify;
	struct host *h = &v->srv->host;
	if (run->job == 0 && host_job_there(h, manual))
		backup_run_begin(run, host_job_adopt(h, manual, on_manual, v));
	if (v->job == 0 && host_job_there(h, automatic))
		job_begins(v, VERIFY_JOB_RUN, host_job_adopt(h, automatic, on_automatic, v));
}

/* The cluster has a leader, and nothing is being done to this member's PostgreSQL. */
static bool is_steady(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	return srv->host.pg.state == PG_PROC_RUNNING && !pgu_runs(srv) &&
	       (srv->task == TASK_NONE || srv->task == TASK_REWIND_CHECK) && !cluster_unlocked(c) &&
	       cluster_init_valid(c) && (!c->failover_present || c->failover_scheduled);
}

/* Whether another operation, or low disk space on this primary, forbids an automatic verification.
 * A verification restores a backup to a local disk, which may also hold the WAL. A primary whose
 * WAL volume is about to fill up requests a switchover (X111). */
static bool is_in_the_way(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	return !server_may_run(srv, CMD_AUTO_VERIFY) ||
	       (srv->g->mem->space.low && backup_is_primary(srv) && c->member_count > 1);
}

/* Returns whether this member is available for a verification. OFFER_NONE leaves the verification
 * to the other members. If all replicas publish OFFER_NONE, the primary verifies. */
static enum verify_offer offer_of(const struct verification *v)
{
	const struct server *srv = v->srv;
	bool waits = clock_boot_ms() < v->retry_at_ms;
	bool lacks_backup = v->record.current && v->record.last_backup_s != 0 &&
			    verification_recorded(v, VERIFIED_FIELD_OLDEST_MS) == 0;
	if (srv->backup->verify.job != 0 || (v->job != 0 && v->job_kind == VERIFY_JOB_RUN))
		return OFFER_RUNNING;
	if (srv->backup->set.verify_interval_s == 0 || v->record.failed || lacks_backup ||
		pgu_keeps(srv->store->c, srv->pg.name) || temporary_copy_exists(v->srv) ||
		(waits && v->last.verdict == RUN_POSTPONED))
		return OFFER_NONE;
	return waits ? OFFER_RETRIES_LATER : OFFER_AVAILABLE;
}

static void start_next_job(struct verification *v, bool steady)
{
	int64_t now_ms = clock_boot_ms();
	bool user_runs = v->srv->backup->verify.job != 0;
	if (v->clean_at_ms != 0 && now_ms >= v->clean_at_ms && !user_runs) {
		job_begins(v, VERIFY_JOB_CLEAN, start_step(v, BACKUP_JOB_VERIFY_CLEAN, on_cleaned));
	} else if (steady && now_ms >= v->record.next_ms) {
		v->record.next_ms = now_ms + READ_EVERY_MS;
		job_begins(v, VERIFY_JOB_STATE, start_step(v, BACKUP_JOB_VERIFY_STATE, on_state));
	} else if (steady && now_ms >= v->calm_at_ms && v->offer == OFFER_AVAILABLE &&
		   verification_is_due(v)) {
		log_info(OPERATION " begins");
		job_begins(v, VERIFY_JOB_RUN, start_step(v, BACKUP_JOB_AUTOVERIFY, on_automatic));
	}
}

static void publish_offer(struct verification *v)
{
	enum verify_offer offer = offer_of(v);
	if (offer != v->offer)
		stale_member(v->srv->g);
	v->offer = offer;
}

void verification_follow(struct server *srv, enum verify_demand demand)
{
	struct verification *v = srv->backup->verification;
	/* A power failure may have left a scratch copy. Remove it only after loop_wait, so that the
	 * removal does not delay the agent's start. */
	if (!v->seen_section && backup_configured(srv)) {
		v->seen_section = true;
		v->clean_at_ms = clock_boot_ms() + srv->g->set.loop_wait_ms;
	}
	if (!v->seen_section || !srv->host.told || !srv->store->fresh)
		return;
	adopt_jobs(v);
	uint64_t manual = srv->backup->verify.job;
	if (manual != 0 && manual != v->cancelled_manual && !backup_configured(srv)) {
		v->cancelled_manual = manual;
		host_job_cancel(&srv->host, manual);
	}
	notice_changes(v);
	publish_offer(v);
	bool steady = backup_configured(srv) && srv->backup->files_written && is_steady(srv);
	if (!steady || demand != DEMAND_NONE || is_in_the_way(srv) ||
		srv->backup->set.verify_interval_s == 0)
		verification_give_way(srv);
	else if (!verification_is_my_turn(v))
		v->calm_at_ms = clock_boot_ms() + srv->g->set.ttl_ms;
	if (demand == DEMAND_NO_JOB)
		cancel_job(v);
	else if (v->job == 0)
		start_next_job(v, steady);
	publish_offer(v);
}
