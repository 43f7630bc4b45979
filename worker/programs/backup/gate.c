/* See gate.h. */
#include "worker/programs/backup/gate.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "common/core/file.h"
#include "common/core/runfile.h"
#include "common/core/wait.h"
#include "common/ext/json.h"

#define ROLE_MS 30000
#define LOOK_MS 100

/* It is in pg_wal, because it must outlast a reboot, but no backup, clone or pg_rewind. It names
 * the member, because pg_rewind copies the file of its source. */
#define WRITTEN_FILE "pg_wal/pgregent.leader"

static struct path own_system_id(const struct job *j)
{
	struct pg_control control = data_control(j->data.s);
	return control.valid ? path_of("%" PRIu64, control.system_id) : path_of("%s", "");
}

/* NULL: there is no such file about this database system. */
static json_t *read_document(const struct job *j, const char *name, const char *system_id)
{
	AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
	struct err err = ERR_INIT;
	if (runfile_read(request_text(j, STEP_REQUEST_RUNTIME_DIR), name, &text, &err) != ERR_OK)
		return NULL;
	json_auto_t *doc = json_read(buf_str(&text), text.len, NULL);
	bool ours =
		system_id[0] == '\0' || str_eq(json_path_str(doc, GATE_FIELD_SYSTEM_ID), system_id);
	return ours ? json_incref(doc) : NULL;
}

struct path gate_history_path(const struct job *j, int64_t timeline)
{
	return path_of("%s/pg_wal/%08X.history", j->data.s, (uint32_t)timeline);
}

bool gate_take_file(struct gate *g, const char *text)
{
	if (g->history.exact || !leader_history_agrees(&g->history, g->history.timeline, text))
		return false;
	buf_adds(&g->file, text);
	g->history.rows = buf_str(&g->file);
	g->history.exact = true;
	return true;
}

struct gate gate_read(const struct job *j, const char *system_id)
{
	AUTO(buf) text = BUF_INIT(HISTORY_FILE_MAX);
	json_t *doc = read_document(
		j, LEADER_HISTORY_FILE, system_id[0] != '\0' ? system_id : own_system_id(j).s);
	struct gate g = { .doc = doc,
		.file = BUF_INIT(HISTORY_FILE_MAX),
		.published = request_text(j, BACKUP_REQUEST_MEMBER)[0] != '\0',
		.standby_cluster = request_flag(j, BACKUP_REQUEST_STANDBY_CLUSTER),
		.history = { .rows = "", .false_from = "" } };
	if (!g.published || g.standby_cluster)
		return g;
	g.history = (struct leader_history){ .timeline = json_path_int(doc, GATE_FIELD_TIMELINE),
		.reserved = json_path_int(doc, GATE_FIELD_RESERVED),
		.role = (enum archive_role)json_path_int(doc, GATE_FIELD_ROLE),
		.rows = json_path_or_empty(doc, GATE_FIELD_ROWS),
		.false_from = json_path_or_empty(doc, GATE_FIELD_FALSE_FROM),
		.unwritten_from = json_path_str(doc, GATE_FIELD_UNWRITTEN_FROM) };
	if (g.history.timeline > 1 && files_read(gate_history_path(j, g.history.timeline).s, &text))
		gate_take_file(&g, buf_str(&text));
	return g;
}

void gate_done(struct gate *g)
{
	json_decref(g->doc);
	g->doc = NULL;
	buf_done(&g->file);
}

/* A full volume must not stop the archiving that frees it, so a failed write is only logged. */
int64_t gate_written_timeline(const struct job *j, const struct gate *g)
{
	AUTO(buf) text = BUF_INIT(LIMIT_PATH);
	struct path file = path_of("%s/" WRITTEN_FILE, j->data.s);
	struct path ending = path_of(" %s\n", request_text(j, BACKUP_REQUEST_MEMBER));
	struct err err = ERR_INIT;
	char *rest = NULL;
	int64_t wrote = files_read(file.s, &text) ? strtoll(buf_str(&text), &rest, 10) : 0;
	wrote = str_eq(rest, ending.s) ? wrote : 0;
	if (g->history.role != ARCHIVE_LEADS || wrote == g->history.timeline)
		return wrote;
	struct path line = path_of("%" PRId64 "%s", g->history.timeline, ending.s);
	if (file_write(file.s, line.s, strlen(line.s),
		    (struct file_options){ .many_writers = true }, &err) != ERR_OK)
		fprintf(stderr, "pgregent-backup: could not record the leader's timeline: %s\n",
			err.text);
	return g->history.timeline;
}

/* One late query makes the worker doubt the role of its server, so that doubt is waited for. */
void gate_need_leader(const struct job *j, int64_t timeline)
{
	for (struct wait w = wait_begin(ROLE_MS, LOOK_MS); true;) {
		AUTO(gate) g = gate_read(j, "");
		if (!g.published ||
			(g.history.role == ARCHIVE_LEADS && g.history.timeline == timeline))
			return;
		if (g.history.role != ARCHIVE_HOLDS_KEY || !wait_more(&w))
			fail("this member is no longer known to be the leader on timeline %lld",
				(long long)timeline);
	}
}

struct timeline_range gate_unknown_timelines(const struct job *j)
{
	json_auto_t *doc = read_document(j, UNKNOWN_TIMELINES_FILE, own_system_id(j).s);
	return (struct timeline_range){ json_path_int(doc, GATE_FIELD_FIRST),
		json_path_int(doc, GATE_FIELD_LAST) };
}

void gate_note_unknown(const struct job *j, int64_t first, int64_t last)
{
	struct timeline_range old = gate_unknown_timelines(j);
	struct err err = ERR_INIT;
	/* Between two ranges there may be timelines of leaders, so the older one is forgotten. */
	if (last <= old.last)
		return;
	json_auto_t *doc = json_pack("{s:s,s:I,s:I}", GATE_FIELD_SYSTEM_ID, own_system_id(j).s,
		GATE_FIELD_FIRST,
		(json_int_t)(old.last != 0 && first <= old.last + 1 ? MIN(old.first, first)
								    : first),
		GATE_FIELD_LAST, (json_int_t)last);
	AUTO_FREE char *text = json_compact(doc);
	if (text == NULL || runfile_write(request_text(j, STEP_REQUEST_RUNTIME_DIR),
				    UNKNOWN_TIMELINES_FILE, text, strlen(text), &err) != ERR_OK)
		fprintf(stderr, "pgregent-backup: could not note timeline %" PRId64 ": %s\n", last,
			err.text);
}
