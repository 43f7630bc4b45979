/* The file events.json in the runtime directory: {"format": 1, "boot_id": ..., "stopped": ...,
 * "conditions": [...], "notify": {...}, "events": [...]}. After a reboot, the copy that
 * pgregent-store has made is read instead. pgregent-files reads and writes it, because the worker
 * must not wait for a disk. Worker process. */
#include <errno.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/str.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"

#define FILE_FORMAT	 1
#define FILES_MS	 30000
#define CONDITIONS_BYTES (8 * 1024)
#define SAVE_DELAY_MS	 200 /* the events of one change are written together */
#define RETRY_MS	 60000

static void add_path(const char *dir, struct buf *tail)
{
	buf_addf(tail, "%s/" EVENTS_FILE, dir);
	buf_add(tail, "", 1);
}

static void on_read(struct host *h, const struct host_reply *r, void *arg);

static void read_from(struct explain *ex, const char *dir, enum saved_state state)
{
	AUTO(buf) path = BUF_INIT(2 * LIMIT_PATH);
	ex->saved = state;
	add_path(dir, &path);
	host_files(&ex->server->host, FILES_READ, 0, 0, 2 * LIMIT_IPC_FRAME, 0, path.data, path.len,
		FILES_MS, on_read, ex);
}

static bool read_copy(struct explain *ex)
{
	static struct raft_settings set; /* large */
	if (raft_node_count(ex->g->tree) == 0 ||
		raft_read(&set, json_object_get(ex->g->tree, "raft"), NULL) != ERR_OK ||
		set.self.text[0] == '\0')
		return false;
	read_from(ex, set.dir, SAVED_READING_COPY);
	return true;
}

static void note_reboot(struct explain *ex, const json_t *doc)
{
	const char *before = json_path_str(doc, "boot_id"), *now = ex->store->boot_id;
	if (before == NULL || before[0] == '\0' || now[0] == '\0' || str_eq(before, now))
		return;
	ex->rebooted = true;
	event(ex->g, EVENT_MACHINE_RESTARTED,
		.reason = json_is_true(json_object_get(doc, "stopped"))
				  ? "the agent had been stopped before"
				  : "the agent had not been stopped, as in a power cut or a crash");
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
	if (ex->saved == SAVED_READING && r->sys_errno == ENOENT && read_copy(ex))
		return;
	ex->saved = SAVED_IDLE;
	json_auto_t *doc = r->code == ANSWER_OK ? json_read(r->data, r->data_len, NULL) : NULL;
	if (json_path_int(doc, "format") != FILE_FORMAT) {
		if (r->sys_errno != ENOENT)
			log_info("could not read the earlier events from events.json: %s",
				r->code == ANSWER_OK ? "the content is not valid" : r->text);
		return;
	}
	journal_restore(ex->g, json_object_get(doc, "events"));
	conditions_inherit(&ex->conditions, json_object_get(doc, "conditions"), clock_boot_ms());
	notify_restore(ex->notify, json_object_get(doc, "notify"));
	note_reboot(ex, doc);
}

void saved_load(struct explain *ex)
{
	if (ex->saved == SAVED_UNREAD)
		read_from(ex, ex->g->welcome.runtime_dir, SAVED_READING);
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
	json_auto_t *described = notify_describe(ex->notify, true);
	AUTO_FREE char *notify = json_is_object(described) ? json_compact(described) : NULL;
	add_path(ex->g->welcome.runtime_dir, &tail);
	buf_addf(&tail, "{\"format\":%d,\"boot_id\":\"%s\",\"stopped\":%s,\"conditions\":%s,",
		FILE_FORMAT, ex->store->boot_id, ex->seen.shutdown ? "true" : "false",
		conditions != NULL ? conditions : "[]");
	if (notify != NULL)
		buf_addf(&tail, "\"notify\":%s,", notify);
	buf_adds(&tail, "\"events\":[\n");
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
