/* The data from which a new cluster is made. A stanza has a database system for each major version
 * that the cluster ran, also for one that pg-upgrade --back has abandoned. The installed programs
 * never choose among them. Part of pgregent-backup. */
#include <stdlib.h>
#include <string.h>

#include "common/ext/json.h"
#include "worker/programs/backup/settings.h"

#define STAMP "-00000000-000000" /* ends the stanza of a cluster of init --from-backup */

static int64_t last_archived_s(const struct repo *r)
{
	static struct lineage l; /* large */
	timelines_newest(r, &l);
	return repo_last_segment(r, l.timeline).archived_s;
}

/* The stanza's systems are in the order in which the cluster ran them. Returns the position of the
 * one with the last backup that leads to the target, or else of the newest. */
static size_t position_of_target(const struct repo *r, const char *target)
{
	const json_t *systems = json_object_get(r->info, "db"), *db_id = NULL;
	struct restore_target t;
	bool is_time = restore_target_parse(target, &t) && t.kind == TARGET_IS_TIME;
	for (size_t i = 0; i < repo_backup_count(r); i++) {
		const json_t *b = json_array_get(json_object_get(r->info, "backup"), i);
		int64_t stop_s = json_path_int(b, "timestamp.stop");
		if (is_time ? (stop_s + 1) * 1000000 <= t.wall_us
			    : str_eq(json_path_str(b, "label"), target))
			db_id = json_path(b, "database.id");
	}
	size_t at = 0;
	while (at + 1 < json_array_size(systems) &&
		!json_equal(json_object_get(json_array_get(systems, at), "id"), db_id))
		at++;
	return at;
}

static void open_at(const struct repo *newest, size_t position, struct repo *out)
{
	const json_t *system = json_array_get(json_object_get(newest->info, "db"), position);
	if (!repo_open(newest->j, BACKUP_REQUEST_SOURCE, repo_system_id(system).s, 0, out))
		fail("the stanza \"%s\" has changed while it was read", newest->stanza);
}

/* After pg-upgrade --back, a time is reached from the backups before the upgrade. The time of a
 * file is late in a repository that was copied; the replay then fails before the target. */
static void open_for_target(const struct repo *newest, const char *target, struct repo *out)
{
	size_t at = position_of_target(newest, target);
	size_t last = json_array_size(json_object_get(newest->info, "db")) - 1;
	struct restore_target t;
	*out = *newest;
	if (at == last)
		return;
	open_at(newest, at, out);
	if (restore_target_parse(target, &t) && t.kind == TARGET_IS_TIME &&
		(last_archived_s(out) + 1) * 1000000 <= t.wall_us)
		open_at(newest, at + 1, out);
}

static bool has_backup(const struct repo *r)
{
	for (size_t i = 0; i < repo_backup_count(r); i++) {
		if (repo_backup(r, i).json != NULL)
			return true;
	}
	return false;
}

static void open_source(struct job *j, struct repo *out)
{
	int asked = (int)request_number(j, BACKUP_REQUEST_SOURCE_VERSION);
	struct repo newest;
	if (!repo_open(j, BACKUP_REQUEST_SOURCE, "", 0, &newest))
		fail("the repository has no stanza \"%s\": pgbackrest info lists its stanzas",
			newest.stanza);
	if (asked == 0)
		open_for_target(&newest, request_text(j, BACKUP_REQUEST_SOURCE_TARGET), out);
	else if (!repo_open(j, BACKUP_REQUEST_SOURCE, "", asked, out))
		fail("the stanza \"%s\" has nothing of PostgreSQL %d; its newest data is of %d",
			newest.stanza, asked, newest.major);
	if (!has_backup(out))
		fail("the stanza \"%s\" has no backup of its PostgreSQL %d. "
		     "To restore another version that the cluster ran, without the commits of this one, name it with --from-version or backup.bootstrap_from.version",
			out->stanza, out->major);
	if (!str_eq(out->system_id, newest.system_id))
		source_warn(j,
			json_sprintf(
				"this is data of PostgreSQL %d, and the original ran PostgreSQL %d afterwards: those commits are not restored",
				out->major, newest.major));
}

void source_plan(struct job *j, struct repo *out, struct restore *plan)
{
	*plan = (struct restore){ .timeline = request_number(j, BACKUP_REQUEST_SOURCE_TIMELINE) };
	if (!str_copy(plan->target, sizeof(plan->target),
		    request_text(j, BACKUP_REQUEST_SOURCE_TARGET)))
		fail("the target is too long");
	plan->timeline_fixed = plan->timeline != 0;
	open_source(j, out);
	struct restore_target t;
	bool is_label = restore_target_parse(plan->target, &t) && t.kind == TARGET_IS_BACKUP;
	out->leaders_timeline = plan->timeline;
	if (plan->timeline == 0 && !is_label)
		source_find_timeline(out, plan->target);
	if (!is_label)
		source_find_continuation(j, out);
	plan_make(out, plan);
}

static size_t length_without_stamp(const char *stanza)
{
	size_t len = strlen(stanza), stem = len > strlen(STAMP) ? len - strlen(STAMP) : 0;
	for (size_t i = 0; stem > 0 && STAMP[i] != '\0'; i++) {
		char c = stanza[stem + i];
		if (STAMP[i] == '-' ? c != '-' : c < '0' || c > '9')
			return len;
	}
	return stem > 0 ? stem : len;
}

static void respond_later_stanza(struct job *j, const struct repo *r)
{
	AUTO(buf) names = BUF_INIT(OUTPUT_MAX);
	struct path last = path_of("%s", r->stanza);
	size_t stem = length_without_stamp(r->stanza);
	if (!repo_try(r, ASK_S, (const char *[]){ "repo-ls", "backup", NULL }, &names))
		fail("could not list the stanzas: %s", output_end(&names));
	for (const char *line = buf_str(&names); *line != '\0'; line += strspn(line, "\n")) {
		struct path name = path_of("%.*s", (int)strcspn(line, "\n"), line);
		if (length_without_stamp(name.s) == stem && strncmp(name.s, r->stanza, stem) == 0 &&
			strcmp(name.s, last.s) > 0)
			last = name;
		line += strlen(name.s);
	}
	if (!str_eq(last.s, r->stanza))
		respond_with(j, INSPECT_FIELD_LATER_STANZA, text_json(last.s));
}

void step_inspect(struct job *j)
{
	struct restore plan;
	struct repo repo = { .j = j,
		.config = request_text(j, BACKUP_REQUEST_SOURCE_CONFIG),
		.stanza = request_text(j, BACKUP_REQUEST_SOURCE_STANZA) };
	respond_later_stanza(j, &repo);
	source_plan(j, &repo, &plan);
	struct backup b = plan_find(&repo, plan.backup);
	respond_with(j, INSPECT_FIELD_MAJOR, json_integer(repo.major));
	respond_with(j, INSPECT_FIELD_BACKUP, json_string(plan.backup));
	respond_with(j, INSPECT_FIELD_ARCHIVED, json_integer(last_archived_s(&repo)));
	respond_with(j, INSPECT_FIELD_SETTINGS, settings_read(&repo, &b));
}
