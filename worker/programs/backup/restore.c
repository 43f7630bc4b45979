/* The steps of pgregentctl restore on one member. The file "copy" in the work directory says which
 * attempt has a copy ready, and where. Part of pgregent-backup. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/dcs/restore_key.h"
#include "common/ext/json.h"
#include "common/model/restore_steps.h"
#include "worker/programs/backup/backup.h"

static struct restore request_of(const struct job *j)
{
	struct restore r;
	restore_decode(request_value(j, RESTORE_FIELD_RESTORE), &r);
	if (r.phase == RESTORE_NONE)
		fail("the request names no restore");
	return r;
}

static json_t *lsn_json(uint64_t lsn)
{
	char text[20];
	str_from_lsn(lsn, text);
	return json_string(text);
}

/* ---- the note ---- */

static struct path dir_of(const struct job *j, const json_t *note)
{
	return path_of("%s/%s", j->work.s, json_path_str(note, RESTORE_FIELD_DIR));
}

/* NULL: there is no copy. */
static json_t *read_note(const struct job *j)
{
	AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
	json_t *note = files_read(path_of("%s/copy", j->work.s).s, &text)
			       ? json_read(buf_str(&text), text.len, NULL)
			       : NULL;
	return json_path_text(note, RESTORE_FIELD_DIR) != NULL && files_exist(dir_of(j, note).s)
		       ? note
		       : NULL;
}

static int64_t id_of(const json_t *note)
{
	return json_path_int(note, RESTORE_FIELD_ID);
}

static json_t *need_note(const struct job *j, int64_t id)
{
	json_t *note = read_note(j);
	if (id_of(note) != id)
		fail("the restored copy in %s is gone", j->work.s);
	return note;
}

static void write_note(const struct job *j, const json_t *note)
{
	AUTO_FREE char *text = json_compact(note);
	if (text == NULL)
		fail("out of memory");
	/* After a power cut the copy must be in the state that the note reports. */
	files_sync_data(dir_of(j, note).s);
	files_write(path_of("%s/copy", j->work.s).s, text);
}

/* Data that was set aside stays, also if the note has named it for an undo. */
void restore_step_discard(struct job *j)
{
	files_remove(path_of("%s/copy", j->work.s).s);
	copies_remove(j->other.s);
	rmdir(j->work.s);
}

static json_t *kept_dirs(const struct job *j)
{
	json_auto_t *names = files_list(j->work.s);
	json_t *kept = json_array(), *name;
	size_t i;
	json_array_foreach(names, i, name)
	{
		if (str_starts(json_string_value(name), "before-"))
			json_array_append(kept, name);
	}
	return kept;
}

void restore_step_survey(struct job *j)
{
	AUTO(buf) mark = BUF_INIT(32);
	struct path file = path_of("%s/" RESTORE_MARK_FILE, j->data.s);
	if (files_exist(file.s) && !files_read(file.s, &mark))
		fail("could not read %s", file.s);
	respond_with(j, RESTORE_FIELD_MARK, json_integer(strtoll(buf_str(&mark), NULL, 10)));
	respond_with(j, RESTORE_FIELD_COPY_ID, json_integer(id_of(read_note(j))));
	respond_with(
		j, RESTORE_FIELD_KEPT, json_integer((json_int_t)json_array_size(kept_dirs(j))));
	respond_with(j, RESTORE_FIELD_WORK_DIR, text_json(j->work.s));
}

/* ---- before the switch ---- */

static uint64_t control_lsn(const struct pg_control *k)
{
	return k->min_recovery_lsn > k->checkpoint_lsn ? k->min_recovery_lsn : k->checkpoint_lsn;
}

static struct pg_control need_old_data(const struct job *j, const struct restore *r)
{
	struct pg_control k = data_control(copies_before(j, r->data_id).s);
	if (!k.valid)
		fail("this member does not have the data from before the restore");
	return k;
}

/* A member that was down has set aside data from before later failovers. It may follow, but as the
 * leader it would drop their commits. */
static struct pg_control need_old_data_to_lead(const struct job *j, const struct restore *r)
{
	struct pg_control k = need_old_data(j, r);
	if (pg_control_timeline(&k) < r->data_replaced)
		fail("its old data is of timeline %lld, and lacks the commits of timeline %lld",
			(long long)pg_control_timeline(&k), (long long)r->data_replaced);
	return k;
}

static void check_member(const struct repo *repo, const struct restore *r)
{
	struct backup b = plan_find(repo, r->backup);
	int major = postgres_major(repo->j);
	if (major != repo->major)
		fail("the backup is of PostgreSQL %d, and postgresql.bin_dir has %d", repo->major,
			major);
	copies_check_place(repo->j);
	/* For other targets only the WAL shows whether replay reaches the new tablespace. */
	if (str_eq(r->target, "latest"))
		plan_check_tablespaces(repo, r->backup);
	plan_check_room(repo, &b);
}

static void respond_position(struct job *j, struct pg_control k)
{
	if (!k.valid)
		fail("its data directory has no valid pg_control");
	respond_with(j, RESTORE_FIELD_TIMELINE, json_integer(pg_control_timeline(&k)));
	respond_with(j, RESTORE_FIELD_LSN, lsn_json(control_lsn(&k)));
	respond_with(j, RESTORE_FIELD_WAS_PRIMARY, json_boolean(k.min_recovery_lsn == 0));
}

static void respond_given_up(struct job *j, const struct repo *repo, const char *target)
{
	struct restore_target t;
	int64_t from_s, to_s;
	if (!restore_target_parse(target, &t) || t.kind != TARGET_IS_TIME)
		return;
	for (unsigned i = 0; repo_given_up(repo, i, &from_s, &to_s); i++) {
		if (from_s * 1000000 < t.wall_us && t.wall_us < to_s * 1000000)
			respond_with(j, RESTORE_FIELD_GIVEN_UP_FROM, json_integer(from_s));
	}
}

/* With a backup in the request, another member has made the plan. */
void restore_step_check(struct job *j)
{
	struct restore r = request_of(j);
	struct repo repo;
	if (str_eq(r.target, RESTORE_UNDO)) {
		respond_position(j, need_old_data_to_lead(j, &r));
		return;
	}
	if (option_flag(j, RESTORE_OPTION_POSITION)) {
		respond_position(j, data_control(j->data.s));
		return;
	}
	close(step_lock(j, "expire"));
	repo_need(j, &repo);
	if (option_flag(j, RESTORE_OPTION_FLUSH)) {
		archive_flush(&repo);
		return;
	}
	if (r.backup[0] == '\0') {
		if (r.timeline == 0)
			timelines_refuse_ambiguity(&repo);
		plan_make(&repo, &r);
		respond_given_up(j, &repo, r.target);
	}
	struct backup b = plan_find(&repo, r.backup);
	respond_with(j, RESTORE_FIELD_TARGET, json_string(r.target));
	respond_with(j, RESTORE_FIELD_TIMELINE_FIXED, json_boolean(r.timeline_fixed));
	respond_with(j, RESTORE_FIELD_BACKUP, json_string(r.backup));
	respond_with(j, RESTORE_FIELD_BACKUP_STOP, json_integer(b.stop_s));
	respond_with(j, RESTORE_FIELD_BYTES, json_integer(b.bytes));
	respond_with(j, RESTORE_FIELD_TIMELINE, json_integer(r.timeline));
	respond_with(j, RESTORE_FIELD_REPLAY_TO, lsn_json(r.replay_to));
	check_member(&repo, &r);
}

/* "" = to the end of WAL. */
struct path restore_setting(const struct restore *plan, bool to_end)
{
	struct restore_target t;
	char text[40];
	restore_target_parse(plan->target, &t);
	if (t.kind == TARGET_IS_TIME) {
		clock_iso8601(t.wall_us, text, sizeof(text));
		return path_of("recovery_target_time=%s", text);
	}
	if (t.kind == TARGET_IS_LATEST && (to_end || plan->replay_to == 0))
		return path_of("%s", to_end ? "" : "recovery_target=immediate");
	str_from_lsn(t.kind == TARGET_IS_LSN ? t.lsn : plan->replay_to, text);
	return path_of("recovery_target_lsn=%s", text);
}

/* Copying the files can take hours. For the target latest, the WAL of those hours would otherwise
 * be replayed while writes are paused. Only the primary goes further than the plan, because only it
 * is sure to have each tablespace that this WAL creates. */
static struct path setting_after_copy(const struct repo *repo, const struct restore *r)
{
	struct restore plan = *r;
	if (str_eq(r->target, "latest") && !r->timeline_fixed &&
		request_flag(repo->j, BACKUP_REQUEST_PRIMARY) &&
		request_number(repo->j, BACKUP_REQUEST_TIMELINE) == r->timeline) {
		uint64_t from =
			r->replay_to != 0 ? r->replay_to : plan_find(repo, r->backup).stop_lsn;
		uint64_t last = repo_last_segment(repo, r->timeline).lsn;
		if (last > from && repo_first_missing(repo, r->timeline,
					   from - from % repo->segment_size, last) == last)
			plan.replay_to = last;
	}
	return restore_setting(&plan, false);
}

static json_t *restore_copy(struct job *j, const struct restore *r)
{
	struct repo repo;
	struct stop stop;
	struct replay replay = {
		.repo = &repo, .dir = j->other.s, .timeline = r->timeline, .stop = &stop
	};
	close(step_lock(j, "expire"));
	repo_need(j, &repo);
	check_member(&repo, r);
	plan_guard_room(j);
	copies_restore(&repo, r->backup, "new");
	struct path setting = setting_after_copy(&repo, r);
	replay.setting = setting.s;
	stop_find(&repo, r, j->other.s, &stop);
	stop_check_unreplayed(&repo, r, j->other.s, stop.lsn);
	stop_check_tablespaces(&repo, r, j->other.s, &stop);
	replay_run(j, &replay);
	struct pg_control k = data_control(j->other.s);
	return json_pack("{s:s,s:s,s:b,s:o,s:o,s:b}", RESTORE_FIELD_DIR, "new",
		RESTORE_FIELD_STOPPED_AT, stop.lsn != 0 ? stop.text : "the end of the archived WAL",
		RESTORE_FIELD_ENDED_EARLY, stop.ended_early, RESTORE_FIELD_LSN,
		lsn_json(control_lsn(&k)), RESTORE_FIELD_STOP_LSN, lsn_json(stop.lsn),
		RESTORE_FIELD_STOP_INCLUSIVE, stop.inclusive);
}

void restore_step_prepare(struct job *j)
{
	struct restore r = request_of(j);
	json_t *note = read_note(j);
	if (id_of(note) != r.id) {
		restore_step_discard(j);
		if (str_eq(r.target, RESTORE_UNDO)) {
			need_old_data(j, &r);
			note = json_pack("{s:o}", RESTORE_FIELD_DIR,
				json_sprintf("before-%" PRId64, r.data_id));
		} else {
			note = restore_copy(j, &r);
		}
		json_object_set_new(note, RESTORE_FIELD_ID, json_integer(r.id));
		write_note(j, note);
	}
	json_object_update(j->response, note);
}

/* ---- the switch ---- */

/* The archive has the WAL of the earlier timelines, or a different version of it. */
static void unqueue_foreign_wal(const char *dir, int64_t timeline)
{
	json_auto_t *names = files_list(path_of("%s/pg_wal/archive_status", dir).s);
	struct path own = path_of("%08X", (uint32_t)timeline);
	json_t *entry;
	size_t i;
	json_array_foreach(names, i, entry)
	{
		const char *name = json_string_value(entry);
		if (!str_ends(name, ".ready") || str_starts(name, own.s))
			continue;
		struct path base = path_of("%s/pg_wal/archive_status/%.*s", dir,
			(int)(strlen(name) - strlen(".ready")), name);
		if (rename(path_of("%s.ready", base.s).s, path_of("%s.done", base.s).s) < 0)
			fail("could not rename %s.ready: %m", base.s);
	}
}

/* A new timeline gets an ID above all that the DCS and the archive know (X80). */
static int64_t highest_taken(const struct repo *r)
{
	int64_t taken = request_number(r->j, BACKUP_REQUEST_TAKEN_TIMELINE);
	int64_t highest = timelines_highest(r);
	return highest > taken ? highest : taken;
}

static int64_t newest_archived(const struct repo *r)
{
	static struct lineage newest; /* large */
	timelines_newest(r, &newest);
	return newest.timeline;
}

static void promote_above(const struct repo *r, struct replay *p, int64_t taken)
{
	AUTO(buf) history = BUF_INIT(OUTPUT_MAX);
	int64_t replaced = newest_archived(r);
	timelines_fetch(r, p->dir, p->timeline, taken);
	p->promote = true;
	replay_run(r->j, p);
	p->timeline = data_control(p->dir).checkpoint_tli;
	struct path file = path_of("%s/pg_wal/%08X.history", p->dir, (uint32_t)p->timeline);
	if (p->timeline <= taken || !files_read(file.s, &history))
		fail("the promotion did not begin a timeline after %lld", (long long)taken);
	buf_addf(&history, RESTORE_NOTE "\n", (long long)clock_wall_us(), (long long)replaced);
	files_write(file.s, buf_str(&history));
}

void restore_promote(const struct repo *r, struct replay *p)
{
	promote_above(r, p, highest_taken(r));
	unqueue_foreign_wal(p->dir, p->timeline);
}

/* Whether the replay includes the shutdown checkpoint of the last primary, and so all that its
 * subscriptions have confirmed. check_latest_reached() fails the restore if it ends earlier. */
static bool loses_nothing(const struct job *j, const struct replay *p)
{
	struct pg_control old = data_control(j->data.s);
	return p->more_wal != NULL && old.valid && old.state == PG_DB_SHUTDOWNED &&
	       old.checkpoint_tli == p->timeline &&
	       request_number(j, BACKUP_REQUEST_TAKEN_TIMELINE) <= p->timeline;
}

/* The target latest includes what was written during the preparation, archived or not. */
static void extend_to_latest(
	const struct repo *repo, const struct restore *r, struct replay *p, struct path *wal)
{
	static struct lineage l; /* large */
	if (r->timeline_fixed)
		return;
	timelines_newest(repo, &l);
	if (l.timeline != r->timeline)
		fail("the timeline has changed since the restore began");
	struct pg_control k = data_control(repo->j->data.s);
	if (k.valid && pg_control_timeline(&k) > r->timeline)
		fail("the archive has no WAL of timeline %lld yet, on which this member is: give --timeline %lld to restore without it",
			(long long)pg_control_timeline(&k), (long long)r->timeline);
	*wal = path_of("%s/pg_wal", repo->j->data.s);
	p->more_wal = files_exist(wal->s) ? wal->s : NULL;
}

/* PostgreSQL takes a segment that is neither in the archive nor in pg_wal for the end of WAL. */
static void check_latest_reached(const struct repo *repo, const struct replay *p, int64_t timeline)
{
	static struct lineage l; /* large */
	AUTO(buf) history = BUF_INIT(OUTPUT_MAX);
	struct pg_control old = data_control(repo->j->data.s);
	struct path file = path_of("%s/pg_wal/%08X.history", p->dir, (uint32_t)p->timeline);
	if (!files_read(file.s, &history))
		fail("could not read %s", file.s);
	lineage_parse(buf_str(&history), p->timeline, &l);
	if (old.valid && old.checkpoint_tli == timeline && l.count > 0 &&
		l.rows[l.count - 1].end < old.checkpoint_lsn)
		fail("WAL replay ended at segment %s, before this member's last checkpoint: the archive and pg_wal lack the WAL between them. "
		     "Give --timeline %lld to restore without the later commits",
			segment_name(repo, timeline, l.rows[l.count - 1].end).s,
			(long long)timeline);
}

/* The archive lacks the cluster's last timeline if archiving has failed. */
static int64_t replaced_timeline(const struct repo *r)
{
	struct pg_control k = data_control(r->j->data.s);
	int64_t archived = newest_archived(r);
	return k.valid && pg_control_timeline(&k) > archived ? pg_control_timeline(&k) : archived;
}

/* The publishers and the members' files have not gone back in time with the data. */
static void adapt_to_the_present(const struct job *j)
{
	inspect_detach_subscriptions(j);
	agent_roles_set_passwords(j);
}

/* Returns the new timeline. A copy that an earlier release has prepared has no stop in its note:
 * it was replayed to PostgreSQL's own target, or to the end of WAL. */
static int64_t promote_copy(const struct repo *repo, const struct restore *r, json_t *note)
{
	AUTO(buf) faults = BUF_INIT(OUTPUT_MAX);
	struct path dir = dir_of(repo->j, note), setting = restore_setting(r, true), wal;
	struct stop stop = { .inclusive = json_is_true(
				     json_object_get(note, RESTORE_FIELD_STOP_INCLUSIVE)) };
	bool to_end = setting.s[0] == '\0' ||
		      json_is_true(json_object_get(note, RESTORE_FIELD_ENDED_EARLY));
	struct replay replay = { .repo = repo,
		.dir = dir.s,
		.timeline = r->timeline,
		.stop = &stop,
		.setting = to_end ? NULL : setting.s,
		.faults = &faults };
	const char *stop_lsn = json_path_str(note, RESTORE_FIELD_STOP_LSN);
	if (stop_lsn != NULL && !str_to_lsn(stop_lsn, &stop.lsn))
		fail("%s/copy is damaged", repo->j->work.s);
	/* Without recovery.signal the next start would have replayed past the target. */
	if (json_object_get(note, RESTORE_FIELD_PROMOTING) != NULL)
		fail("the end of the recovery was interrupted");
	if (stop.lsn == 0)
		plan_check_tablespaces(repo, r->backup);
	if (str_eq(r->target, "latest"))
		extend_to_latest(repo, r, &replay, &wal);
	if (!loses_nothing(repo->j, &replay))
		replay.while_open = adapt_to_the_present;
	json_object_set_new(note, RESTORE_FIELD_PROMOTING, json_true());
	write_note(repo->j, note);
	restore_promote(repo, &replay);
	if (replay.more_wal != NULL)
		check_latest_reached(repo, &replay, r->timeline);
	if (faults.len > 0)
		fail("the restored data is damaged: %.200s Choose an earlier target, or restore the rest on another machine with pgregent init --from-backup",
			buf_str(&faults));
	return replay.timeline;
}

/* An undo only chooses its timeline ID here. If it is aborted, the running data may take the same
 * ID, so the data that was set aside must not change before the decision. */
void restore_step_promote(struct job *j)
{
	struct restore r = request_of(j);
	json_t *note = need_note(j, r.id);
	struct repo repo;
	bool undo = str_eq(r.target, RESTORE_UNDO);
	if (json_object_get(note, RESTORE_FIELD_TIMELINE) == NULL) {
		repo_need(j, &repo);
		if (undo)
			need_old_data_to_lead(j, &r);
		json_object_set_new(
			note, RESTORE_FIELD_REPLACES, json_integer(replaced_timeline(&repo)));
		int64_t timeline = undo ? highest_taken(&repo) + 1 : promote_copy(&repo, &r, note);
		json_object_set_new(note, RESTORE_FIELD_TIMELINE, json_integer(timeline));
		json_object_set_new(note, RESTORE_FIELD_PROMOTE_LATER, json_boolean(undo));
		write_note(j, note);
	}
	json_object_update(j->response, note);
}

/* After an interruption this may end on a later timeline, which the rules accept. The WAL that the
 * old data had not archived stays queued, because it is part of the new timeline's history. */
static void promote_old_data(const struct job *j, const struct restore *r, json_t *note)
{
	struct repo repo;
	struct path dir = dir_of(j, note);
	struct pg_control k = data_control(dir.s);
	struct replay replay = { .repo = &repo,
		.dir = dir.s,
		.timeline = pg_control_timeline(&k),
		.while_open = adapt_to_the_present };
	repo_need(j, &repo);
	promote_above(&repo, &replay, r->data_timeline - 1);
	json_object_del(note, RESTORE_FIELD_PROMOTE_LATER);
	write_note(j, note);
}

/* Where the data directory cannot be renamed, the rules replace it by a clone if nothing is lost.
 */
void restore_step_set_aside(struct job *j)
{
	struct path obstacle = layout_obstacle(j);
	if (obstacle.s[0] != '\0' && data_major(j->data.s) != 0) {
		bool archived = layout_data_is_archived(j);
		respond_with(j, RESTORE_FIELD_ARCHIVED, json_boolean(archived));
		fail("%s. %s", obstacle.s,
			archived
				? "The repository has all of the old data, so a clone replaces it"
				: "The old data may have commits that the repository lacks: pgregentctl reinit deletes it, and clones the leader");
	}
	copies_set_aside(j, request_of(j).data_id);
}

void restore_step_activate(struct job *j)
{
	struct restore r = request_of(j);
	json_t *note = need_note(j, r.data_id);
	if (json_path_int(note, RESTORE_FIELD_TIMELINE) != r.data_timeline)
		fail("the restored copy is not on timeline %lld", (long long)r.data_timeline);
	if (json_is_true(json_object_get(note, RESTORE_FIELD_PROMOTE_LATER)))
		promote_old_data(j, &r, note);
	copies_activate(j, dir_of(j, note).s, r.data_id);
	restore_step_discard(j);
}

/* With the history and the first segment of the new timeline in pg_wal, the standby cannot read on
 * in the abandoned one. */
void restore_step_follow(struct job *j)
{
	static struct lineage l; /* large */
	struct restore r = request_of(j);
	struct path dir = dir_of(j, need_note(j, r.data_id));
	struct pg_control k = data_control(dir.s);
	struct repo repo;
	repo_need(j, &repo);
	if (!lineage_read(&repo, r.data_timeline, &l) ||
		repo_last_segment(&repo, r.data_timeline).lsn == 0)
		fail_for_now("the leader has not archived timeline %lld yet",
			(long long)r.data_timeline);
	/* pg_control does not say where the WAL of a crashed primary ends. */
	bool crashed = k.min_recovery_lsn == 0 && k.state != PG_DB_SHUTDOWNED;
	if (!k.valid || crashed || pg_control_timeline(&k) >= r.data_timeline ||
		!lineage_has(
			&l, pg_control_timeline(&k), control_lsn(&k) + (k.min_recovery_lsn == 0)))
		fail("the copy in %s is not part of the history of timeline %lld", dir.s,
			(long long)r.data_timeline);
	int64_t highest = timelines_highest(&repo);
	timelines_fetch(&repo, dir.s, pg_control_timeline(&k), highest);
	struct path first = segment_name(&repo, r.data_timeline, l.rows[l.count - 1].end);
	struct path file = path_of("%s/pg_wal/%s", dir.s, first.s);
	repo_run(&repo, ASK_S,
		(const char *[]){ "archive-get", "--no-archive-async", "--pg1-path", dir.s, first.s,
			file.s, NULL });
	files_remove(path_of("%s/recovery.signal", dir.s).s);
	files_write(path_of("%s/standby.signal", dir.s).s, "");
	copies_activate(j, dir.s, r.data_id);
	restore_step_discard(j);
}

void restore_step_finish(struct job *j)
{
	json_t *kept = kept_dirs(j), *name;
	size_t i;
	json_array_foreach(kept, i, name)
	{
		copies_remove(path_of("%s/%s", j->work.s, json_string_value(name)).s);
	}
	rmdir(j->work.s);
	respond_with(j, RESTORE_FIELD_REMOVED, json_integer((json_int_t)json_array_size(kept)));
}
