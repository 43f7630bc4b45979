/* Saves the dynamic configuration in the data directory, and reads it at the start, when the DCS
 * may not have one. Worker process. */
#include <errno.h>
#include <string.h>

#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/ext/json.h"
#include "worker/config/config.h"

#define DYNAMIC_FILE "patroni.dynamic.json"
#define READ_MS	     30000

static void on_cache(struct co *co, void *arg)
{
	struct config *cf = arg;
	buf_done(&cf->cache_text);
	if (!co->result_ok)
		log_warning("patroni.dynamic.json: %s", co->result_text);
	dynamic_file_save(cf);
}

void dynamic_file_save(struct config *cf)
{
	if (cf->server->pg.role == PG_ROLE_UNINITIALIZED || !cf->cache_dirty || cf->never_managed ||
		co_busy(&cf->cache.co))
		return;
	AUTO_FREE char *text = json_compact(cf->dynamic);
	cf->cache_text = (struct buf)BUF_INIT(FILES_READ_MAX);
	if (text != NULL)
		buf_adds(&cf->cache_text, text);
	cf->cache_dirty = false;
	if (text == NULL || cf->cache_text.failed) {
		log_warning("could not write patroni.dynamic.json: the configuration is too long");
		buf_done(&cf->cache_text);
		return;
	}
	cf->cache = (struct seq_put){ .path = DYNAMIC_FILE, .text = &cf->cache_text };
	co_start(&cf->cache.co, &cf->server->host, seq_put_step, on_cache, cf);
}

/* A bootstrap that copies another cluster copies that cluster's file too. With it, a standby
 * cluster would lose the section standby_cluster, and resume its bootstrap as a primary. A finished
 * restore is meant to keep the settings of its backup. */
static bool is_of_another_cluster(const struct config *cf, enum pg_mark mark)
{
	return mark == PG_MARK_BOOTSTRAP || (mark == PG_MARK_ROLES && cf->g->set.standby_cluster);
}

void dynamic_file_mark_known(struct config *cf, enum pg_mark mark)
{
	if (!cf->cache_awaits_mark)
		return;
	cf->cache_awaits_mark = false;
	if (!cf->dynamic_from_store && !is_of_another_cluster(cf, mark))
		config_take_cached(cf, buf_str(&cf->cache_read), cf->cache_read.len);
	buf_done(&cf->cache_read);
}

static void on_probed(struct host *h, const struct host_reply *r, void *arg)
{
	struct pg_files files;
	(void)h;
	if (r->code != ANSWER_OK || r->data_len != sizeof(files))
		return;
	memcpy(&files, r->data, sizeof(files));
	dynamic_file_mark_known(arg, files.mark);
}

static void on_cached(struct host *h, const struct host_reply *r, void *arg)
{
	struct config *cf = arg;
	(void)h;
	cf->never_managed = r->code != ANSWER_OK && r->sys_errno == ENOENT &&
			    json_is_true(json_path(cf->local.tree, "raft.managed")) &&
			    cf->server->pg.state != PG_STATE_RUNNING;
	if (r->code == ANSWER_OK) {
		cf->cache_read = (struct buf)BUF_INIT(r->data_len + 1);
		buf_add(&cf->cache_read, r->data, r->data_len);
		cf->cache_awaits_mark = true;
	}
	/* No response does not mean that there is no file. The next pgregent-files is asked when it
	 * connects. */
	cf->cache_asked = r->code != ANSWER_TIMEOUT && !r->no_helper;
	if (r->code == ANSWER_TIMEOUT)
		config_load_cache(cf);
}

void dynamic_file_load(struct config *cf)
{
	struct host *h = &cf->server->host;
	if (cf->cache_asked)
		return;
	cf->cache_asked = true;
	/* The responses come in this order, and both before that of the first HA cycle's probe. If
	 * this probe fails, the first successful probe of an HA cycle decides about the file. */
	host_files(h, FILES_READ, 0, 0, 0, 0, DYNAMIC_FILE, sizeof(DYNAMIC_FILE), READ_MS,
		on_cached, cf);
	host_files(h, FILES_PROBE, 0, 0, 0, 0, NULL, 0, READ_MS, on_probed, cf);
}
