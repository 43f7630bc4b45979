/* See wal_end.h. pgregent-files scans pg_wal, one slice per request. The end LSN that it finds is
 * then reported as the standby's received LSN. */
#include "worker/server/wal_end.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"

#define SLICE_MS 60000 /* timeout of one scan request; long, as the disk may be slow */

static void ask_slice(struct server *srv, const struct files_wal_scan *scan);

static void on_slice(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	const struct pg_sql *f = &srv->probe.facts;
	struct files_wal_scan scan;
	char end[20], replayed[20];
	(void)h;
	srv->wal_scan.runs = false;
	if (r->code != ANSWER_OK || r->data_len != sizeof(scan)) {
		if (!r->no_helper)
			turn_note(srv->g, LOG_WARNING,
				"could not find the end of the WAL in pg_wal: %s; trying again",
				r->text);
		return;
	}
	memcpy(&scan, r->data, sizeof(scan));
	if (srv->wal_scan.epoch != srv->probe.wal_end.epoch) {
		wal_end_find(srv);
	} else if (!scan.finished) {
		ask_slice(srv, &scan);
	} else {
		str_from_lsn(scan.end, end);
		str_from_lsn(f->replay_lsn, replayed);
		if (f->wal_end_unknown && scan.end > f->replay_lsn)
			log_info(
				"standby has WAL that is not replayed yet end_lsn=%s replay_lsn=%s",
				end, replayed);
		bool news = f->wal_end_unknown || scan.end > f->replay_lsn;
		probe_set_wal_end(&srv->probe, scan.end, scan.end_timeline);
		if (news) {
			probe_ask(&srv->probe);
			turn_want(srv->g, "end of WAL");
		}
	}
}

static void ask_slice(struct server *srv, const struct files_wal_scan *scan)
{
	srv->wal_scan.runs = true;
	host_files(&srv->host, FILES_WAL_SCAN, 0, 0, 0, 0, scan, sizeof(*scan), SLICE_MS, on_slice,
		srv);
}

void wal_end_find(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	const struct pg_control *c = &srv->files.control;
	if (srv->wal_scan.runs || !probe_needs_wal_end(&srv->probe) || !c->valid)
		return;
	/* A recycled segment can contain old records. The scan rejects a record as old if its
	 * xl_prev is below last_start. The restartpoint's redo LSN is a safe bound, because the
	 * last replayed record cannot start before that LSN. */
	struct files_wal_scan scan = { .end = f->replay_lsn,
		.last_start = c->checkpoint_redo < f->replay_lsn ? c->checkpoint_redo : 0,
		.timeline = (uint32_t)srv->probe.replay_timeline,
		.segment_bytes = c->wal_segment_size };
	srv->wal_scan.epoch = srv->probe.wal_end.epoch;
	ask_slice(srv, &scan);
}

static void on_checked(struct co *co, void *arg)
{
	struct server *srv = arg;
	(void)co;
	srv->wal_check.runs = false;
	srv->wal_check.result = (struct ha_wal_check){ .ended_ms = clock_boot_ms(),
		.received_lsn = srv->wal_check.written.received_lsn,
		.end_lsn = srv->wal_check.written.end.lsn,
		.record_end = srv->wal_check.written.written.record_end };
	turn_want(srv->g, "check of WAL");
}

void wal_end_check(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	if (srv->wal_check.runs)
		return;
	srv->wal_check.runs = true;
	srv->wal_check.written = (struct seq_written_end){ .control = &srv->files.control,
		.from = { .timeline = f->timeline, .lsn = f->replay_lsn },
		.received_lsn = f->receive_lsn };
	co_start(&srv->wal_check.written.co, &srv->host, seq_written_end_step, on_checked, srv);
}
