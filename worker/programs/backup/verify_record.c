/* The results of verifications are a small JSON file beside the WAL of the database system. So they
 * survive the loss of any member and of the DCS, and a repository or major version that was never
 * verified has none. It is written with archive-push, which every pgBackRest has, and which
 * replaces a file that is no WAL segment. Part of pgregent-backup. */
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/runfile.h"
#include "common/ext/json.h"
#include "worker/programs/backup/verify.h"

#define RECORD_FILE "pgregent-verified.json"

/* NULL: the repository could not be read. */
static json_t *try_read(const struct repo *r, struct buf *output)
{
	struct path path = path_of("%s/" RECORD_FILE, r->archives[0].s);
	const char *const list[] = { "repo-ls", "--filter", "^" RECORD_FILE "$", r->archives[0].s,
		NULL };
	if (!repo_try(r, ASK_S, list, output))
		return NULL;
	bool listed = output->len > 0;
	bool found =
		listed && repo_try(r, ASK_S, (const char *[]){ "repo-get", path.s, NULL }, output);
	json_auto_t *stored = found ? json_read(buf_str(output), output->len, NULL) : NULL;
	json_t *record = json_object();
	/* The next verification replaces a damaged file. */
	if (listed && !json_is_object(stored))
		json_object_set_new(record, VERIFIED_FIELD_UNREADABLE, json_true());
	static const char *const times[] = { VERIFIED_FIELD_SUCCEEDED_MS,
		VERIFIED_FIELD_FAILED_MS };
	static const char *const texts[] = { VERIFIED_FIELD_BACKUP, VERIFIED_FIELD_MEMBER,
		VERIFIED_FIELD_FAILED_ON };
	for (unsigned i = 0; i < ARRAY_LEN(times); i++) {
		json_int_t ms = json_integer_value(json_object_get(stored, times[i]));
		if (ms > 0 && ms < INT64_MAX / 2000)
			json_object_set_new(record, times[i], json_integer(ms));
	}
	for (unsigned i = 0; i < ARRAY_LEN(texts); i++) {
		const char *text = json_path_str(stored, texts[i]);
		if (text != NULL && strlen(text) < LIMIT_NAME)
			json_object_set_new(record, texts[i], text_json(text));
	}
	return record;
}

json_t *record_read(const struct repo *r)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	json_t *record = try_read(r, &output);
	if (record == NULL)
		fail("could not list the archive: %s", output_end(&output));
	return record;
}

/* An error must not end the step, whose result is known. */
static bool try_write(const struct repo *r, const json_t *record, struct buf *output)
{
	AUTO_FREE char *text = json_compact(record);
	const char *dir = request_text(r->j, STEP_REQUEST_RUNTIME_DIR);
	struct path file = path_of("%s/" RECORD_FILE, dir);
	struct err err = ERR_INIT;
	buf_reset(output);
	if (text == NULL || runfile_write(dir, RECORD_FILE, text, strlen(text), &err) != ERR_OK) {
		buf_adds(output, text == NULL ? "out of memory" : err.text);
		return false;
	}
	bool ok = repo_try(r, ASK_S,
		(const char *[]){ "archive-push", "--no-archive-async", file.s, NULL }, output);
	unlink(file.s);
	return ok;
}

void record_write(const struct repo *r, const char *label)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	const char *member = option_text(r->j, VERIFY_OPTION_MEMBER);
	json_int_t now_ms = clock_wall_us() / 1000;
	json_auto_t *record =
		label != NULL ? json_pack("{s:I,s:s,s:s}", VERIFIED_FIELD_SUCCEEDED_MS, now_ms,
					VERIFIED_FIELD_BACKUP, label, VERIFIED_FIELD_MEMBER, member)
			      : try_read(r, &output);
	if (label == NULL)
		json_object_update_new(record, json_pack("{s:I,s:s}", VERIFIED_FIELD_FAILED_MS,
						       now_ms, VERIFIED_FIELD_FAILED_ON, member));
	if (record == NULL || !try_write(r, record, &output))
		json_object_set_new(
			r->j->response, VERIFY_FIELD_UNRECORDED, text_json(output_end(&output)));
}

/* The record, and "oldest_ms": since when there is a backup to verify. */
void step_verify_state(struct job *j)
{
	struct repo r;
	if (!repo_open(j, BACKUP_REQUEST_OWN, request_text(j, BACKUP_REQUEST_SYSTEM_ID), 0, &r))
		return;
	json_object_update_new(j->response, record_read(&r));
	for (size_t i = repo_backup_count(&r); i-- > 0;) {
		struct backup b = repo_backup(&r, i);
		if (b.json != NULL)
			respond_with(j, VERIFIED_FIELD_OLDEST_MS, json_integer(b.stop_s * 1000));
	}
}
