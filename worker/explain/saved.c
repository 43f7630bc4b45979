/* The file events.json in the runtime directory: {"format": 1, "conditions": [...], "events":
 * [...]}. pgregent-files reads and writes it, because the worker must not wait for a disk. Worker
 * process. */
#include <errno.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/files_msgs.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"

#define FILE_FORMAT	 1
#define FILES_MS	 30000
#define CONDITIONS_BYTES (8 * 1024)
#define SAVE_DELAY_MS	 200 /* the events of one change are written together */
#define RETRY_MS	 60000

static void add_path(const struct explain *ex, struct buf *tail)
{
	buf_addf(tail, "%s/events.json", ex->g->welcome.runtime_dir);
	buf_add(tail, "", 1);
}

static void on_read(struct host *h, const struct host_reply *r, void *arg)
{
	struct explain *ex = arg;
	(void)h;
	/* The next pgregent-files is asked when it connects. */
	if (r->no_helper) {
		ex->saved = SAVED_UNREAD;
		return;
	}
	ex->saved = SAVED_IDLE;
	json_auto_t *doc = r->code == ANSWER_OK ? json_read(r->data, r->data_len, NULL) : NULL;
	if (json_integer_value(json_object_get(doc, "format")) != FILE_FORMAT) {
		if (r->sys_errno != ENOENT)
			log_info("could not read the earlier events from events.json: %s",
				r->code == ANSWER_OK ? "the content is not valid" : r->text);
		return;
	}
	journal_restore(ex->g, json_object_get(doc, "events"));
	conditions_inherit(&ex->conditions, json_object_get(doc, "conditions"), clock_boot_ms());
}

void saved_load(struct explain *ex)
{
	AUTO(buf) path = BUF_INIT(2 * LIMIT_PATH);
	if (ex->saved != SAVED_UNREAD)
		return;
	ex->saved = SAVED_READING;
	add_path(ex, &path);
	host_files(&ex->server->host, FILES_READ, 0, 0, 2 * LIMIT_IPC_FRAME, 0, path.data, path.len,
		FILES_MS, on_read, ex);
}

static void on_save_due(struct loop *l, void *arg);

static void on_written(struct host *h, const struct host_reply *r, void *arg)
{
	struct explain *ex = arg;
	bool failed = r->code != ANSWER_OK;
	(void)h;
	ex->saved = SAVED_IDLE;
	if (failed && r->sys_errno != 0 && !ex->save_failed)
		log_warning("could not save the events, so a restart of the agent loses them: %s",
			r->text);
	ex->save_failed = failed;
	if (failed)
		loop_timer_set(
			&ex->g->loop, &ex->save_timer, clock_boot_ms() + RETRY_MS, on_save_due, ex);
}

static void save(struct explain *ex)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME - 256);
	json_auto_t *stored =
		conditions_stored(&ex->conditions, CONDITIONS_SAVED, CONDITIONS_BYTES);
	AUTO_FREE char *conditions = json_compact(stored);
	add_path(ex, &tail);
	buf_addf(&tail, "{\"format\":%d,\"conditions\":%s,\"events\":[\n", FILE_FORMAT,
		conditions != NULL ? conditions : "[]");
	journal_write(ex->g, &tail);
	buf_adds(&tail, "]}\n");
	if (tail.failed)
		return;
	ex->saved = SAVED_WRITING;
	host_files(&ex->server->host, FILES_WRITE_ATOMIC, 0600, 0, 0, 0, tail.data, tail.len,
		FILES_MS, on_written, ex);
}

/* pgregent-files works in order, so the write must not come between the steps of a promotion or a
 * demotion. */
static bool changes_role(const struct explain *ex)
{
	return ex->server->task == TASK_PROMOTE || ex->server->task == TASK_DEMOTE;
}

static void on_save_due(struct loop *l, void *arg)
{
	struct explain *ex = arg;
	(void)l;
	if (ex->saved == SAVED_IDLE && !changes_role(ex))
		save(ex);
}

void saved_follow(struct explain *ex)
{
	if (ex->saved != SAVED_IDLE || !ex->g->journal.unsaved || changes_role(ex))
		return;
	if (ex->seen.shutdown && !ex->save_failed)
		save(ex);
	else if (ex->save_timer.at_ms == 0)
		loop_timer_set(&ex->g->loop, &ex->save_timer, clock_boot_ms() + SAVE_DELAY_MS,
			on_save_due, ex);
}
