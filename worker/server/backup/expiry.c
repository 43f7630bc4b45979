/* See expiry.h. */
#include "worker/server/backup/expiry.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/evidence.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/server/operations.h"

#define ROOM_AGAIN_MS 60000
#define FULL_CYCLES   3 /* a failing archiver is noticed again within this many HA cycles */

/* Whether any member still has its data directory from before a restore, so that the restore may
 * yet be undone. Checking the leader is not enough: after a failover, the leader may be a member
 * that was cloned and has no old data. */
static bool any_keeps_old_data(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	bool keeps = restore_kept_peek(srv) != NULL;
	for (unsigned i = 0; i < c->member_count; i++)
		keeps = keeps || c->members[i].keeps_old_data;
	return keeps;
}

/* An operation such as a restore may need the old backups and their WAL. */
bool expiry_is_outdated(const struct backup *b)
{
	return !server_may_run(b->srv, CMD_EXPIRE) || b->retention_doubt[0] != '\0' ||
	       b->expiring.count != b->set.retention.count ||
	       b->expiring.span_s != b->set.retention.span_s;
}

/* This is decided at the last moment, because the retention settings may have changed during the
 * backup, and a restore or an upgrade may have begun. */
static bool may_expire(const struct backup *b)
{
	const struct retention *keep = &b->set.retention;
	return backup_configured(b->srv) && backup_is_primary(b->srv) &&
	       server_may_run(b->srv, CMD_EXPIRE) && b->retention_doubt[0] == '\0' &&
	       (keep->count != 0 || keep->span_s != 0);
}

static void add_setting(struct evidence *e, const struct backup *b, int64_t now_ms)
{
	evidence_add(e, EVIDENCE_SETTING, now_ms, "retention of %lld full backups and %lld s",
		(long long)b->set.retention.count, (long long)b->set.retention.span_s);
}

/* The job stops unless the repository lists the backup `newest`. */
static uint64_t start_job(struct backup *b, const char *newest, host_fn fn)
{
	const struct restore *restore = restore_peek(b->srv->store->c);
	bool can_undo = restore != NULL && any_keeps_old_data(b->srv);
	b->expiring = b->set.retention;
	json_auto_t *options = json_pack("{s:s,s:I,s:I,s:I}", EXPIRE_OPTION_AFTER, newest,
		EXPIRE_OPTION_COUNT, (json_int_t)b->expiring.count, EXPIRE_OPTION_SPAN_S,
		(json_int_t)b->expiring.span_s, EXPIRE_OPTION_RESTORED_AT,
		(json_int_t)(can_undo ? restore->data_id / 1000 : 0));
	return backup_job(b->srv, BACKUP_JOB_EXPIRE, NULL, options, fn, b);
}

/* Returns why the job has deleted nothing, or NULL. */
static const char *take_response(struct backup *b, const json_t *doc, bool cancelled)
{
	if (json_path_str(doc, EXPIRE_FIELD_EVIDENCE) != NULL)
		log_info("expiry of backups was decided on %s",
			json_path_str(doc, EXPIRE_FIELD_EVIDENCE));
	utf8_copy(b->expiry_error, sizeof(b->expiry_error),
		cancelled ? "" : json_path_or_empty(doc, STEP_FIELD_ERROR));
	if (b->expiry_error[0] == '\0')
		return json_path_str(doc, BACKUP_FIELD_NOT_EXPIRED);
	log_warning("could not remove the expired backups: %s", b->expiry_error);
	return b->expiry_error;
}

/* ---- after a backup ---- */

static void on_expired(struct host *h, const struct host_reply *r, void *arg)
{
	struct backup *b = arg;
	json_auto_t *doc = backup_response(b->srv, r->data, r->data_len, r->text);
	const char *why_not = take_response(b, doc, r->cancelled);
	json_t *result = b->taken;
	(void)h;
	b->taken = NULL;
	if (why_not != NULL)
		json_object_set_new(result, BACKUP_FIELD_NOT_EXPIRED, json_string(why_not));
	backup_run_end(&b->backup, result);
}

bool expiry_begin_after(struct backup *b, json_t *result)
{
	struct evidence e = { 0 };
	struct err err = ERR_INIT;
	int64_t now_ms = clock_boot_ms();
	const char *label =
		json_path_text(result, FIELD_IN(BACKUP_FIELD_BACKUP, ENTRY_FIELD_LABEL));
	if (b->retention_doubt[0] != '\0' && backup_configured(b->srv))
		json_object_set_new(
			result, BACKUP_FIELD_NOT_EXPIRED, json_string(b->retention_doubt));
	if (!may_expire(b))
		return false;
	if (label != NULL)
		evidence_add(&e, EVIDENCE_BACKED_UP, now_ms, "%s", label);
	add_setting(&e, b, now_ms);
	if (!evidence_permits(&e, IRREVERSIBLE_EXPIRE, now_ms, &err)) {
		json_object_set_new(result, BACKUP_FIELD_NOT_EXPIRED, json_string(err.text));
		return false;
	}
	b->taken = result;
	b->backup.job = start_job(b, label, on_expired);
	return true;
}

/* ---- in a full repository ---- */

void expiry_note_error(struct server *srv, const char *error)
{
	/* pgBackRest translates no message. The last two are those of S3 servers with a quota. */
	static const char *const signs[] = { "No space left on device", "Disk quota exceeded",
		"QuotaExceeded", "XMinioStorageFull" };
	for (unsigned i = 0; i < ARRAY_LEN(signs); i++) {
		const char *directory = json_path_str(srv->backup->set.own.options, "repo1-path");
		/* A volume of this node can be full too, and the message names the file. */
		if (strstr(error, signs[i]) != NULL && directory != NULL &&
			strstr(error, directory) != NULL)
			srv->backup->room.full_until_ms =
				clock_boot_ms() + FULL_CYCLES * srv->g->set.loop_wait_ms;
	}
}

bool expiry_repository_is_full(const struct backup *b)
{
	return clock_boot_ms() < b->room.full_until_ms;
}

static void on_room_made(struct host *h, const struct host_reply *r, void *arg)
{
	struct backup *b = arg;
	json_auto_t *doc = backup_response(b->srv, r->data, r->data_len, r->text);
	const char *why_not = take_response(b, doc, r->cancelled);
	(void)h;
	b->room.job = 0;
	b->room.again_ms = clock_boot_ms() + ROOM_AGAIN_MS;
	utf8_copy(b->room.why_not, sizeof(b->room.why_not), why_not != NULL ? why_not : "");
	b->seen.next_ms = 0;
}

static void make_room(struct backup *b)
{
	struct evidence e = { 0 };
	struct err err = ERR_INIT;
	int64_t now_ms = clock_boot_ms();
	const char *newest = b->srv->store->c->repository.backup;
	if (!expiry_repository_is_full(b) || b->backup.job != 0 || !may_expire(b) ||
		newest[0] == '\0' || (now_ms < b->room.again_ms && !expiry_is_outdated(b)))
		return;
	evidence_add(&e, EVIDENCE_REPOSITORY_FULL, now_ms, "%s", newest);
	add_setting(&e, b, now_ms);
	b->room.cancelled = false;
	if (evidence_permits(&e, IRREVERSIBLE_EXPIRE_FOR_ROOM, now_ms, &err))
		b->room.job = start_job(b, newest, on_room_made);
}

static void on_abandoned(struct host *h, const struct host_reply *r, void *arg)
{
	(void)h;
	(void)r;
	(void)arg;
}

void expiry_follow(struct backup *b)
{
	struct host *host = &b->srv->host;
	/* Nothing tells by which settings the previous worker began an expiry. */
	uint64_t orphan =
		host_job_adopt(host, BACKUP_JOB_NAME(BACKUP_JOB_EXPIRE), on_abandoned, NULL);
	if (orphan != 0)
		host_job_cancel(host, orphan);
	if (b->room.job == 0) {
		make_room(b);
	} else if (!b->room.cancelled && (!may_expire(b) || expiry_is_outdated(b))) {
		b->room.cancelled = true;
		host_job_cancel(host, b->room.job);
	}
}
