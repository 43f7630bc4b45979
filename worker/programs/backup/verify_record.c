/* The results of verifications are a small JSON file in the stanza. So they survive the loss of any
 * member and of the DCS, and a repository or major version that was never verified has none. The
 * file is not encrypted, and therefore has only times, a label and names of members. Part of
 * pgregent-backup. */
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/programs/backup/verify.h"

static struct path record_path(const struct repo *r)
{
	return path_of("backup/%s/pgregent-verified-%s-%d.json", r->stanza, r->system_id,
		(int)r->db_ids[0]);
}

/* NULL: the repository could not be read. pgBackRest fails silently for a missing file. */
static json_t *try_read(const struct repo *r, struct buf *output)
{
	struct path path = record_path(r);
	if (!repo_try(r, ASK_S,
		    (const char *[]){ "repo-get", "--raw", "--ignore-missing", path.s, NULL },
		    output) &&
		output->len > 0)
		return NULL;
	json_auto_t *stored = json_read(buf_str(output), output->len, NULL);
	json_t *record = json_object();
	/* A damaged file counts as none, and the next verification replaces it. */
	static const char *const times[] = { "succeeded_ms", "failed_ms" };
	static const char *const texts[] = { "backup", "member", "failed_on" };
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
		fail("could not read %s in the repository: %s", record_path(r).s,
			output_end(&output));
	return record;
}

/* pgbackrest repo-put reads its standard input. */
static bool try_write(const struct repo *r, const json_t *record, struct buf *output)
{
	AUTO_FREE char *text = json_compact(record);
	AUTO_FD input = memfd_create("record", MFD_CLOEXEC);
	struct path path = record_path(r);
	if (text == NULL || input < 0 ||
		pwrite(input, text, strlen(text), 0) != (ssize_t)strlen(text) ||
		dup2(input, STDIN_FILENO) < 0) {
		buf_adds(output, "out of memory");
		return false;
	}
	return repo_try(r, ASK_S, (const char *[]){ "repo-put", "--raw", path.s, NULL }, output);
}

void record_write(const struct repo *r, const char *label)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	const char *member = request_text(r->j, "options.member");
	json_int_t now_ms = clock_wall_us() / 1000;
	json_auto_t *record = label != NULL ? json_pack("{s:I,s:s,s:s}", "succeeded_ms", now_ms,
						      "backup", label, "member", member)
					    : try_read(r, &output);
	if (label == NULL)
		json_object_update_new(
			record, json_pack("{s:I,s:s}", "failed_ms", now_ms, "failed_on", member));
	if (record == NULL || !try_write(r, record, &output))
		json_object_set_new(r->j->response, "unrecorded", text_json(output_end(&output)));
}

/* The record, and "oldest_ms": since when there is a backup to verify. */
void step_verify_state(struct job *j)
{
	struct repo r;
	if (!repo_open(j, "own", request_text(j, "system_id"), 0, &r))
		return;
	json_object_update_new(j->response, record_read(&r));
	for (size_t i = repo_backup_count(&r); i-- > 0;) {
		struct backup b = repo_backup(&r, i);
		if (b.json != NULL)
			respond_with(j, "oldest_ms", json_integer(b.stop_s * 1000));
	}
}
