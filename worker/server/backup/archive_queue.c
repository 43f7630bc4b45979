/* Unblocks the archiver when it fails on a WAL segment that is not in the primary's history. Worker
 * process.
 *
 * A standby that did not stream up to the end of a timeline keeps its own version of that
 * timeline's last segment. If the standby is promoted later, it queues the segment for archiving.
 * If a former primary has archived another version, archive_command refuses the file for ever, and
 * no later WAL is archived. No recovery needs the segment, because the next timeline begins with a
 * copy of the segment's valid part. */
#include "worker/server/backup/archive_queue.h"

#include <string.h>

#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/postgres/operations/wal/archive.h"

#define FILES_MS	   30000
#define SEGMENT_NAME_BYTES 24

static bool is_past_end_of_timeline(const struct server *srv, const char *name)
{
	const struct cluster *c = srv->store->c;
	uint32_t size = srv->files.control.wal_segment_size;
	if (size == 0 || !c->history_valid || strlen(name) != SEGMENT_NAME_BYTES ||
		strspn(name, "0123456789ABCDEF") != SEGMENT_NAME_BYTES)
		return false;
	for (unsigned i = 0; i < c->history_count; i++) {
		const struct history_row *row = &c->history[i];
		char last[SEGMENT_NAME_BYTES + 1];
		archive_segment_name(last, (uint32_t)row->timeline, row->lsn, size);
		if (strncmp(name, last, 8) == 0)
			return row->timeline < srv->probe.facts.timeline && strcmp(name, last) >= 0;
	}
	return false;
}

/* Called after the attempt to rename the segment's .ready file to .done. Errors are ignored,
 * because the file may have been renamed before: the agent takes the segment's name from
 * pg_stat_archiver, which shows the failure until another segment is archived. */
static void on_marked(struct host *h, const struct host_reply *r, void *arg)
{
	(void)h;
	(void)arg;
	if (r->code == ANSWER_OK)
		log_warning(
			"skipped a WAL segment that archive_command refuses, because it is past the end of an earlier timeline");
}

void archive_queue_unblock(struct server *srv, const char *failed)
{
	if (failed != NULL && srv->task == TASK_NONE && srv->probe.facts.valid &&
		!srv->probe.facts.in_recovery && str_eq(srv->store->c->leader, srv->pg.name) &&
		is_past_end_of_timeline(srv, failed))
		host_files(&srv->host, FILES_ARCHIVE_DONE, 0, 0, 0, 0, failed, strlen(failed) + 1,
			FILES_MS, on_marked, NULL);
}
