/* See leader_note.h. */
#include "worker/programs/backup/leader_note.h"

#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/programs/backup/gate.h"

json_t *leader_note_read(const struct repo *r)
{
	for (unsigned i = 0; i < r->db_count; i++) {
		AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
		struct path file = path_of("%s/" LEADER_NOTE_FILE, r->archives[i].s);
		const char *const list[] = { "repo-ls", "--filter", "^" LEADER_NOTE_FILE "$",
			r->archives[i].s, NULL };
		if (!repo_try(r, ASK_S, list, &output))
			repo_failed("repo-ls", &output);
		if (output.len == 0)
			continue;
		bool ok = repo_try(r, ASK_S, (const char *[]){ "repo-get", file.s, NULL }, &output);
		json_auto_t *note = ok ? json_read(buf_str(&output), output.len, NULL) : NULL;
		return json_is_object(note) ? json_incref(note) : NULL;
	}
	return NULL;
}

/* pgBackRest replaces a file that is no WAL segment. */
static void push(const struct repo *r, const json_t *note)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	AUTO_FD lock = step_lock(r->j, "note");
	AUTO_FREE char *text = json_compact(note);
	struct path file =
		path_of("%s/" LEADER_NOTE_FILE, request_text(r->j, STEP_REQUEST_RUNTIME_DIR));
	(void)lock;
	if (text == NULL)
		fail("out of memory");
	files_write(file.s, text);
	if (!repo_try(r, ASK_S,
		    (const char *[]){ "archive-push", "--no-archive-async", file.s, NULL },
		    &output))
		json_object_set_new(
			r->j->response, BACKUP_FIELD_NOTE_ERROR, text_json(output_end(&output)));
	unlink(file.s);
}

/* The archive is read before the role, so the timeline of a successor never counts as seen. */
void leader_note_save(const struct repo *r, const struct foreign *found)
{
	int64_t seen = timelines_highest(r);
	AUTO(gate) g = gate_read(r->j, "");
	if (g.history.role != ARCHIVE_LEADS)
		return;
	json_auto_t *note = json_pack("{s:I,s:s,s:I,s:s*}", "timeline",
		(json_int_t)g.history.timeline, "member", request_text(r->j, BACKUP_REQUEST_MEMBER),
		"seen", (json_int_t)seen, "false_segment",
		found->segment[0] != '\0' ? found->segment : NULL);
	if (json_object_size(found->false_files) > 0)
		json_object_set(note, "false_files", found->false_files);
	push(r, note);
}

static void push_end(const struct repo *r, json_t *old, const char *by, const char *to)
{
	json_auto_t *note = old != NULL ? json_incref(old) : json_object();
	json_object_set_new(note, "ended",
		json_pack("{s:s,s:I,s:o}", "by", by, "at", (json_int_t)(clock_wall_us() / 1000000),
			"to", text_json(to)));
	push(r, note);
}

bool leader_note_is_own_stanza(const struct job *j)
{
	return str_eq(
		request_text(j, BACKUP_REQUEST_KNOWN_PLACE), request_text(j, BACKUP_REQUEST_PLACE));
}

/* Both sites may use one stanza, and then the other site's note must stay. */
void leader_note_demotion(const struct repo *r)
{
	const struct job *j = r->j;
	if (r->db_count == 0)
		return;
	json_auto_t *note = leader_note_read(r);
	bool wrote_last =
		str_eq(json_path_str(note, "member"), request_text(j, BACKUP_REQUEST_MEMBER)) ||
		(leader_note_is_own_stanza(j) &&
			str_eq(stanza_newest_label(r).s,
				request_text(j, BACKUP_REQUEST_KNOWN_BACKUP)));
	if (wrote_last && json_object_get(note, "ended") == NULL)
		push_end(r, note, "demotion", option_text(j, MAINTAIN_OPTION_UPSTREAM));
}

void step_note_move(struct job *j)
{
	const char *to = option_text(j, MOVE_OPTION_TO);
	struct repo r;
	if (!repo_open(j, BACKUP_REQUEST_FORMER, request_text(j, BACKUP_REQUEST_SYSTEM_ID), 0, &r))
		return;
	json_auto_t *note = leader_note_read(&r);
	push_end(&r, note, to[0] != '\0' ? "move" : "removal", to);
}
