/* Schedules the check of the WAL archive's timeline history files. Worker process. */
#include "worker/server/backup/archive_check.h"

#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "worker/postgres/operations/wal/archive_history.h"

#define PAUSE_MAX_MS 600000
/* After this many failed checks, a failing restore_command is treated as if none were set. */
#define RESTORE_TRIES 3
/* Limits the checks without a working restore_command. The agent then cannot see which history
 * files the archive has, and runs archive_command on each. A command that refuses to overwrite an
 * archived file fails every time, so the retries would otherwise never end. */
#define BLIND_TRIES 3

struct archive_check {
	struct seq_archive_history seq;
	struct pgc conn;
	uint64_t generation; /* of the postmaster that the following fields are about */
	int64_t timeline;
	bool finished;
	unsigned failures, blind_failures;
	int64_t next_ms, pause_ms;
};

struct archive_check *archive_check_new(struct server *srv)
{
	struct archive_check *c = calloc(1, sizeof(*c));
	if (c != NULL)
		pgc_init(&c->conn, &srv->g->loop, "archive check");
	return c;
}

static void on_done(struct co *co, void *arg)
{
	struct archive_check *c = arg;
	pgc_close(&c->conn);
	buf_done(&c->seq.history);
	if (co->cancelled)
		return;
	c->blind_failures += c->seq.blind;
	c->finished = co->result_ok || c->blind_failures >= BLIND_TRIES;
	if (c->finished)
		return;
	c->failures++;
	log_info("check of the archive's timeline history files is repeated in %lld s: %s",
		(long long)c->pause_ms / 1000, co->result_text);
	c->next_ms = clock_boot_ms() + c->pause_ms;
	c->pause_ms = c->pause_ms < PAUSE_MAX_MS / 2 ? c->pause_ms * 2 : PAUSE_MAX_MS;
}

void archive_check_follow(struct server *srv)
{
	struct archive_check *c = srv->archive_check;
	const struct pg_sql *f = &srv->probe.facts;
	bool primary = srv->host.pg.state == PG_PROC_RUNNING && srv->pg.role == PG_ROLE_PRIMARY;
	if (co_busy(&c->seq.co)) {
		if ((!primary || c->generation != srv->host.pg.generation) && !c->seq.co.cancelled)
			co_cancel(&c->seq.co);
		return;
	}
	/* The check covers only the timelines before the current one. The first timeline with a
	 * history file is timeline 2. So the check is needed only from timeline 3 on. */
	if (!primary || !f->valid || f->in_recovery || f->timeline < 3 || srv->task != TASK_NONE ||
		srv->pg.bootstrapping)
		return;
	if (c->generation != srv->host.pg.generation || c->timeline != f->timeline) {
		c->generation = srv->host.pg.generation;
		c->timeline = f->timeline;
		c->finished = false;
		c->failures = c->blind_failures = 0;
		c->next_ms = 0;
		c->pause_ms = srv->g->set.loop_wait_ms;
	}
	if (c->finished || clock_boot_ms() < c->next_ms)
		return;
	c->seq = (struct seq_archive_history){ .p = &srv->pg,
		.conn = &c->conn,
		.timeline = (uint32_t)f->timeline,
		.blind_allowed = c->failures >= RESTORE_TRIES,
		.history = BUF_INIT(FILES_READ_MAX + 1) };
	co_start(&c->seq.co, &srv->host, seq_archive_history_step, on_done, c);
}
