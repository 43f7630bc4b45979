/* See stop_record.h. Worker process. */
#include "worker/server/stop_record.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/store/lineage.h"

#define FILES_MS 30000

static const char file_name[] = "pgregent.stopped";

static void on_read(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	struct store *st = srv->store;
	(void)h;
	srv->stop_record.reading = false;
	srv->stop_record.read = true;
	if (r->code != ANSWER_OK || r->data_len == 0 ||
		!str_copy_n(st->ended_holding, sizeof(st->ended_holding), r->data, r->data_len))
		return;
	if (st->fresh)
		store_judge_leader_key(st);
}

/* The volume may be mounted late, so the read is repeated for as long as the file could help. */
void stop_record_read(struct server *srv)
{
	if (srv->stop_record.reading || srv->stop_record.written ||
		(srv->stop_record.read && !srv->store->namesake))
		return;
	srv->stop_record.reading = true;
	host_files(&srv->host, FILES_READ, 0, 0, sizeof(srv->store->ended_holding), 0, file_name,
		sizeof(file_name), FILES_MS, on_read, srv);
}

static void on_changed(struct host *h, const struct host_reply *r, void *arg)
{
	(void)h;
	(void)arg;
	if (r->code != ANSWER_OK)
		log_warning(
			"could not update %s, so the next start may have to wait for the leader key to expire: %s",
			file_name, r->text);
}

/* The same evidence as for a release of the key (S2). In addition the agent is exiting, so it
 * starts no PostgreSQL again. In maintenance mode a user might. */
static bool holding_has_ended(const struct server *srv)
{
	return srv->g->mem->request.shutdown_seen && !srv->g->set.pause &&
	       srv->host.pg.state == PG_PROC_NONE &&
	       (srv->task == TASK_NONE || srv->task == TASK_DEMOTE) &&
	       keeper_lease_is_over(&srv->store->keeper, clock_boot_ms());
}

/* The file is written while the release is still under way, because a container may be killed
 * before that request has timed out. */
void stop_record_follow(struct server *srv)
{
	struct store *st = srv->store;
	char tail[sizeof(file_name) + sizeof(st->ended_holding)];
	char *line = tail + sizeof(file_name);
	if (srv->stop_record.written)
		return;
	if (holding_has_ended(srv) && lineage_describe_own(st, line)) {
		srv->stop_record.written = true;
		memcpy(tail, file_name, sizeof(file_name));
		host_files(&srv->host, FILES_WRITE_ATOMIC, 0, 0, 0, 0, tail,
			sizeof(file_name) + strlen(line), FILES_MS, on_changed, srv);
	} else if (st->ended_holding[0] != '\0' && st->fresh && !lineage_has_ended(st)) {
		/* A DCS that is set up again could give the same number to another key. */
		st->ended_holding[0] = '\0';
		host_files(&srv->host, FILES_REMOVE, 0, 0, 0, 0, file_name, sizeof(file_name),
			FILES_MS, on_changed, srv);
	}
}
