/* See receiver_check.h. */
#include "worker/server/health/receiver_check.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/postgres/client/co_sql.h"
#include "worker/postgres/operations/identify.h"
#include "worker/server/installed.h"
#include "worker/server/remote_primary.h"

#define SQL_MS	   5000
#define STALLED_MS 3000 /* without streaming and replay, before the first check */
#define AGAIN_MS   6000 /* longer than the receiver's own pause between two attempts */
#define UPDATE_MS  1000 /* replaces STALLED_MS while another version is installed */

/* Before version 12 the slot is no setting of the server, and the result is NULL. */
static const char load_sql[] =
	"LOAD 'libpqwalreceiver'; SELECT current_setting('primary_slot_name', true)";

struct receiver_check {
	struct co co;
	struct server *srv;
	struct pgc local, remote;
	struct pg_target upstream,
		asked; /* the upstream of a standby leader may be a list of hosts */
	unsigned host_index;
	struct seq_identify identify;
	char slot[LIMIT_SLOT_NAME];
	struct findings {
		bool library_fails;
		int64_t reached_since_ms; /* the upstream has accepted each login; 0 = it has not */
		char error[400];
	} last, in_run;
	uint64_t generation, replay_lsn;
	int64_t idle_since_ms; /* not streaming; 0 = it streams, or is not meant to */
	int64_t replayed_ms, ended_ms;
	void (*changed)(void *arg);
	void *arg;
};

struct receiver_check *receiver_check_new(struct server *srv)
{
	struct receiver_check *rc = calloc(1, sizeof(*rc));
	if (rc == NULL)
		return NULL;
	rc->srv = srv;
	pgc_init(&rc->local, &srv->g->loop, "replica check");
	pgc_init(&rc->remote, &srv->g->loop, "replica check");
	return rc;
}

static void note_error(struct receiver_check *rc, const char *what)
{
	char text[sizeof(rc->co.note) + 80];
	snprintf(text, sizeof(text), "%s: %s", what, rc->co.note);
	if (rc->in_run.error[0] == '\0')
		utf8_copy(rc->in_run.error, sizeof(rc->in_run.error), text);
}

/* A library that is missing or does not link gives one of these two errors. */
static void take_library(struct receiver_check *rc)
{
	const struct co *co = &rc->co;
	rc->in_run.library_fails =
		!co->ok && (str_starts(co->sqlstate, "58") || str_eq(co->sqlstate, "XX000"));
	if (rc->in_run.library_fails)
		note_error(rc, "the WAL receiver cannot start");
	str_copy_or_empty(rc->slot, sizeof(rc->slot),
		co->ok && PQntuples(co->res) == 1 ? PQgetvalue(co->res, 0, 0) : "");
	pgc_close(&rc->local);
}

/* The request takes the slot for a moment. So it waits until the receiver has had time for an
 * attempt of its own at this upstream. It confirms no WAL, which leaves the slot where it is. */
static bool ask_for_wal(struct receiver_check *rc)
{
	const struct pg_sql *f = &rc->srv->probe.facts;
	char sql[LIMIT_SLOT_NAME + 128], from[20];
	if (!f->valid || pg_sql_gets_wal(f) || rc->in_run.library_fails ||
		clock_boot_ms() - rc->in_run.reached_since_ms < AGAIN_MS || rc->identify.lsn == 0)
		return false;
	uint64_t lsn =
		pg_sql_position(f) < rc->identify.lsn ? pg_sql_position(f) : rc->identify.lsn - 1;
	str_from_lsn(lsn, from);
	snprintf(sql, sizeof(sql), "START_REPLICATION %s%s%s%s TIMELINE %" PRId64,
		rc->slot[0] != '\0' ? "SLOT \"" : "", rc->slot, rc->slot[0] != '\0' ? "\" " : "",
		from, identify_timeline_at(&rc->identify, lsn));
	co_sql(&rc->co, &rc->remote, sql, NULL, 0, SQL_MS);
	return true;
}

static bool is_same_upstream(const struct pg_target *a, const struct pg_target *b)
{
	return str_eq(a->host, b->host) && str_eq(a->port, b->port);
}

static unsigned host_count(const struct receiver_check *rc)
{
	unsigned count = 1;
	for (const char *at = rc->upstream.host; *at != '\0'; at++)
		count += *at == ',';
	return count;
}

/* Of several hosts, only the primary says anything about the slot and the WAL. */
static bool asked_the_sender(const struct receiver_check *rc)
{
	const struct remote_facts *remote = remote_primary_peek(rc->srv);
	return host_count(rc) == 1 || (remote != NULL && is_same_upstream(&remote->at, &rc->asked));
}

/* Returns false for a host that is known not to be the primary. */
static bool choose_next_host(struct receiver_check *rc)
{
	rc->asked = rc->upstream;
	pgctx_one_host(&rc->asked, rc->host_index++);
	return asked_the_sender(rc) || remote_primary_peek(rc->srv) == NULL;
}

static void check_step(struct co *co)
{
	struct receiver_check *rc = (struct receiver_check *)co;
	CO_BEGIN(co);
	pgctx_params_database(&rc->srv->pg, &rc->local, rc->srv->pg.database, "");
	co_sql(co, &rc->local, load_sql, NULL, 0, SQL_MS);
	CO_WAIT(co);
	take_library(rc);
	if (rc->in_run.library_fails)
		installed_check(rc->srv, UPDATE_MS, rc->changed, rc->arg);
	rc->identify.p = &rc->srv->pg;
	rc->identify.conn = &rc->remote;
	rc->identify.member = &rc->asked;
	co->ok = false;
	for (rc->host_index = 0; !co->ok && !co->cancelled && rc->host_index < host_count(rc);) {
		if (!choose_next_host(rc))
			continue;
		pgc_close(&rc->remote);
		co_call(co, &rc->identify.co, seq_identify_step);
		CO_WAIT(co);
	}
	if (!co->ok) {
		note_error(rc, "a replication session there fails");
		CO_RETURN(co, false, "no login");
	}
	rc->in_run.reached_since_ms =
		rc->last.reached_since_ms != 0 ? rc->last.reached_since_ms : clock_boot_ms();
	if (!asked_the_sender(rc) || !ask_for_wal(rc))
		CO_RETURN(co, true, "logged in");
	CO_WAIT(co);
	if (!co->ok)
		note_error(rc, "the request for WAL fails");
	CO_END(co);
}

static void on_checked(struct co *co, void *arg)
{
	struct receiver_check *rc = arg;
	(void)co;
	pgc_close(&rc->remote);
	buf_done(&rc->identify.history);
	rc->ended_ms = clock_boot_ms();
	if (rc->idle_since_ms != 0)
		rc->last = rc->in_run;
	if (rc->last.library_fails)
		turn_want(rc->srv->g, "replica check");
	rc->changed(rc->arg);
}

static int32_t installed_update(const struct server *srv)
{
	int32_t installed = installed_version(srv), running = srv->probe.facts.server_version;
	return installed != running && installed / 10000 == running / 10000 ? installed : 0;
}

static bool should_stream(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	return f->valid && f->in_recovery && !f->replay_paused && srv->task == TASK_NONE &&
	       srv->pg.target.host[0] != '\0' && !srv->g->set.tags.nostream;
}

/* No timer is needed, because the HA cycles wake the event loop often enough. */
void receiver_check_follow(struct server *srv, void (*changed)(void *arg), void *arg)
{
	struct receiver_check *rc = srv->receiver_check;
	const struct pg_sql *f = &srv->probe.facts;
	int64_t now_ms = clock_boot_ms();
	rc->changed = changed;
	rc->arg = arg;
	if (!should_stream(srv) || pg_sql_gets_wal(f) ||
		rc->generation != srv->host.pg.generation ||
		!is_same_upstream(&rc->upstream, &srv->pg.target)) {
		rc->last = (struct findings){ 0 };
		rc->idle_since_ms = 0;
		if (!co_busy(&rc->co)) {
			rc->generation = srv->host.pg.generation;
			rc->upstream = srv->pg.target;
		}
		return;
	}
	if (co_busy(&rc->co))
		return;
	if (rc->idle_since_ms == 0 || f->replay_lsn != rc->replay_lsn)
		rc->replayed_ms = now_ms;
	if (rc->idle_since_ms == 0)
		rc->idle_since_ms = now_ms;
	rc->replay_lsn = f->replay_lsn;
	/* Replay from the archive can go on while the receiver's library is unusable. */
	bool update = installed_update(srv) != 0;
	bool stalled = update ? now_ms - rc->idle_since_ms >= UPDATE_MS
			      : now_ms - rc->replayed_ms >= STALLED_MS;
	if (!stalled || now_ms - rc->ended_ms < AGAIN_MS)
		return;
	rc->in_run = (struct findings){ 0 };
	co_start(&rc->co, &srv->host, check_step, on_checked, rc);
}

const char *receiver_check_error(const struct server *srv)
{
	const char *error = srv->receiver_check->last.error;
	return error[0] != '\0' ? error : NULL;
}

int32_t receiver_check_blocking_update(const struct server *srv)
{
	return srv->receiver_check->last.library_fails ? installed_update(srv) : 0;
}

bool receiver_check_reached_upstream(const struct server *srv)
{
	return srv->receiver_check->last.reached_since_ms != 0;
}
