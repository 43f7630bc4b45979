/* Which backups the retention keeps, and the removal of the others. pgBackRest's own retention
 * counts every full backup alike, also a damaged one or one of an upgrade that was undone. So the
 * choice is made here, and pgBackRest only carries it out. Part of pgregent-backup. */
#include <stdlib.h>
#include <string.h>

#include "common/config/sections/retention.h"
#include "common/ext/json.h"
#include "worker/programs/backup/dates.h"
#include "worker/programs/backup/gate.h"
#include "worker/programs/backup/verify.h"

/* The retention is applied to each of these kinds separately, and a backup stays if one of them
 * keeps it. */
enum kind {
	KIND_ANY = 1 << 0,
	KIND_SOUND = 1 << 1,	      /* whole, undamaged, and part of the cluster's history */
	KIND_OWN = 1 << 2,	      /* part of that history, also if all are damaged */
	KIND_BEFORE_UPGRADE = 1 << 3, /* sound, of the version that --back returns to */
	KIND_BEFORE_RESTORE = 1 << 4, /* sound, of the time that --undo returns to */
	KIND_END = 1 << 5,
};

/* A full backup with the backups that depend on it. */
struct set {
	const char *label;
	int64_t stop_s;
	unsigned kinds;
	bool kept;
	bool wal_continues_elsewhere; /* under a later ID of the same database system */
};

/* pgbackrest info lists the database systems by ascending ID. An upgrade was undone if its version
 * is followed by one that is not newer. */
static void place_system(const struct repo *r, const json_t *backup, struct path *out_system_id,
	bool *out_abandoned, bool *out_returned)
{
	json_int_t id = json_path_int(backup, "database.id");
	long major = 0;
	json_t *db;
	size_t i;
	*out_system_id = path_of("%s", "");
	*out_abandoned = *out_returned = false;
	json_array_foreach(json_object_get(r->info, "db"), i, db)
	{
		const char *version = json_path_str(db, "version");
		long db_major = version != NULL ? strtol(version, NULL, 10) : 0;
		if (json_path_int(db, "id") == id) {
			*out_system_id = repo_system_id(db);
			major = db_major;
		} else if (str_eq(repo_system_id(db).s, out_system_id->s)) {
			*out_abandoned = false;
			*out_returned = true;
		} else if (major != 0 && db_major <= major) {
			*out_abandoned = true;
		}
	}
}

static struct set set_of(const struct repo *r, const struct lineage *l, size_t index)
{
	const json_t *json = json_array_get(json_object_get(r->info, "backup"), index);
	const struct pg_upgrade *u = &r->j->u;
	struct backup own = repo_backup(r, index);
	struct set s = { .label = json_path_str(json, "label"),
		.stop_s = json_path_int(json, "timestamp.stop"),
		.kinds = KIND_ANY };
	struct path system_id;
	bool abandoned, sound = !json_is_true(json_object_get(json, "error"));
	sound = sound && (own.json == NULL || soundness_has_files(r, &own));
	place_system(r, json, &system_id, &abandoned, &s.wal_continues_elsewhere);
	if (own.json != NULL ? lineage_has(l, own.timeline, own.stop_lsn) : !abandoned)
		s.kinds |= KIND_OWN | (sound ? KIND_SOUND : 0);
	if (sound && u->phase != PGU_NONE && !pgu_ended(u) && str_eq(system_id.s, u->old_system_id))
		s.kinds |= KIND_BEFORE_UPGRADE;
	if (sound && !abandoned && s.stop_s <= option_number(r->j, EXPIRE_OPTION_RESTORED_AT))
		s.kinds |= KIND_BEFORE_RESTORE;
	return s;
}

/* The start of a span is recoverable only from a backup that had ended before it. */
static void keep_kind(const struct repo *r, struct set *sets, size_t count, unsigned kind)
{
	const struct job *j = r->j;
	int64_t span_s = option_number(j, EXPIRE_OPTION_SPAN_S), seen = 0;
	int64_t from_s = dates_span_start(r, span_s);
	bool covered = span_s == 0;
	for (size_t i = count; i-- > 0;) {
		if ((sets[i].kinds & kind) == 0)
			continue;
		sets[i].kept |= seen++ < option_number(j, EXPIRE_OPTION_COUNT) || !covered;
		covered |= sets[i].stop_s < from_s;
	}
}

/* A differential backup is sound if the damage of its full backup had been repaired. */
static void keep_newest_sound(
	const struct repo *r, const struct lineage *l, struct set *sets, size_t count)
{
	for (size_t i = repo_backup_count(r); i-- > 0;) {
		struct backup b = repo_backup(r, i);
		if (b.json == NULL || b.damaged || !lineage_has(l, b.timeline, b.stop_lsn))
			continue;
		for (size_t k = 0; k < count; k++)
			sets[k].kept |= str_starts(b.label, sets[k].label);
		return;
	}
}

static void remove_set(const struct repo *r, const char *label)
{
	gate_need_leader(r->j, request_number(r->j, BACKUP_REQUEST_TIMELINE));
	repo_run(r, request_number(r->j, BACKUP_REQUEST_TIMEOUT_S),
		(const char *[]){ "expire", "--set", label, "--repo1-retention-archive-type=full",
			"--repo1-retention-archive=" RETENTION_FOREVER, NULL });
}

/* Removes all but the last full backups, and the WAL before them. pgBackRest takes each ID of a
 * system for a history of its own, so after pg-upgrade --back it would remove the WAL that leads
 * from the earlier backups to the present. The user's limits for WAL and differential backups count
 * unsound backups too, and so apply only while there are none. */
static void remove_oldest(const struct repo *r, const struct set *sets, size_t count)
{
	size_t kept = 0;
	bool usual = true, all_wal = false;
	for (size_t i = 0; i < count; i++) {
		kept += sets[i].kept;
		usual &= !sets[i].kept || sets[i].kinds == (KIND_ANY | KIND_SOUND | KIND_OWN);
		all_wal |= sets[i].kept && sets[i].wal_continues_elsewhere;
	}
	struct path full = path_of("--repo1-retention-full=%zu", kept);
	struct path wal = all_wal ? path_of("--repo1-retention-archive=" RETENTION_FOREVER)
				  : path_of("--repo1-retention-archive=%zu", kept);
	const char *args[] = { "expire", full.s, wal.s, "--repo1-retention-archive-type=full",
		"--repo1-retention-diff=" RETENTION_FOREVER, NULL };
	if (usual && !all_wal)
		args[2] = NULL;
	gate_need_leader(r->j, request_number(r->j, BACKUP_REQUEST_TIMELINE));
	repo_run(r, request_number(r->j, BACKUP_REQUEST_TIMEOUT_S), args);
}

/* The backup that has just ended proves that the list is of this moment, and of this repository. A
 * worker of an earlier release does not name it. */
static void need_complete_list(const struct repo *r)
{
	const char *taken = option_text(r->j, EXPIRE_OPTION_AFTER);
	bool found = taken[0] == '\0';
	for (size_t i = 0; i < repo_backup_count(r); i++) {
		const json_t *b = json_array_get(json_object_get(r->info, "backup"), i);
		if (json_path_text(b, "label") == NULL || json_path_text(b, "type") == NULL ||
			json_path_int(b, "timestamp.stop") <= 0)
			fail("pgbackrest info shows a backup without its label, type or time");
		found |= str_eq(repo_backup(r, i).label, taken);
	}
	if (!found)
		fail("pgbackrest info does not show the new backup %s", taken);
}

/* Why the newer backups may be unusable, which only a restore would show; "" = no reason. */
static struct path doubt_about_newer(const struct repo *r, const struct lineage *l)
{
	json_auto_t *record = record_read(r);
	if (json_path_int(record, VERIFIED_FIELD_FAILED_MS) != 0)
		return path_of("the last verification of a backup has failed");
	if (json_object_get(record, VERIFIED_FIELD_UNREADABLE) != NULL)
		return path_of(
			"the result of the last verification could not be read; pgregentctl backup verify writes a new one");
	struct foreign found = foreign_find(r, l);
	return found.segment[0] != '\0'
		       ? path_of("the archive has a false WAL segment, %s", found.segment)
		       : path_of("%s", "");
}

/* The worker logs this, also if a removal fails. */
static void respond_evidence(struct job *j, const struct set *sets, size_t count)
{
	size_t kept = 0;
	const char *oldest = "none";
	for (size_t i = count; i-- > 0;) {
		kept += sets[i].kept;
		oldest = sets[i].kept ? sets[i].label : oldest;
	}
	respond_with(j, EXPIRE_FIELD_EVIDENCE,
		json_sprintf(
			"full_backups=%zu expired=%zu oldest_kept=%s newest=%s timeline=%lld retention_count=%lld retention_s=%lld",
			count, count - kept, oldest, option_text(j, EXPIRE_OPTION_AFTER),
			(long long)request_number(j, BACKUP_REQUEST_TIMELINE),
			(long long)option_number(j, EXPIRE_OPTION_COUNT),
			(long long)option_number(j, EXPIRE_OPTION_SPAN_S)));
}

void step_expire(struct job *j)
{
	static struct lineage l; /* large */
	struct repo r;
	size_t count = 0;
	if (option_number(j, EXPIRE_OPTION_COUNT) <= 0 &&
		option_number(j, EXPIRE_OPTION_SPAN_S) <= 0)
		fail("the request has no retention");
	step_lock(j, "expire"); /* A restore chooses and reads its backup only afterwards. */
	repo_need(j, &r);
	need_complete_list(&r);
	lineage_need_own(&r, &l);
	struct path doubt = doubt_about_newer(&r, &l);
	if (doubt.s[0] != '\0') {
		respond_with(j, BACKUP_FIELD_NOT_EXPIRED, json_string(doubt.s));
		return;
	}
	AUTO_FREE struct set *sets = calloc(repo_backup_count(&r) + 1, sizeof(*sets));
	if (sets == NULL)
		fail("out of memory");
	for (size_t i = 0; i < repo_backup_count(&r); i++) {
		const json_t *json = json_array_get(json_object_get(r.info, "backup"), i);
		if (str_eq(json_path_str(json, "type"), "full"))
			sets[count++] = set_of(&r, &l, i);
	}
	for (unsigned kind = KIND_ANY; kind < KIND_END; kind <<= 1)
		keep_kind(&r, sets, count, kind);
	keep_newest_sound(&r, &l, sets, count);
	respond_evidence(j, sets, count);
	bool after_kept = false;
	for (size_t i = 0; i < count; i++) {
		if (after_kept && !sets[i].kept)
			remove_set(&r, sets[i].label);
		after_kept |= sets[i].kept;
	}
	if (count > 0)
		remove_oldest(&r, sets, count);
}
