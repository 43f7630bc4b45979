/* Sends the leader's PostgreSQL a liveness query on a connection that is held open. While the
 * response is overdue, it also tries a new connection and samples the server's processes in /proc.
 * pulse_looked() decides whether the server hangs (V12). Worker process; nothing here blocks. */
#include <errno.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/ha/outage/pulse.h"
#include "worker/postgres/process_state.h"
#include "worker/server/health/hang.h"

#define OPEN_MS	    3600000 /* request timeout; long, as a late response still shows liveness */
#define PATIENCE_MS 1000    /* sample the processes after this long without a response */
#define NEW_TRY_MS  30000   /* timeout of a new connection, which can be slow under load */

static void on_timer(struct loop *l, void *arg);

/* Whether hang detection applies. Only the leader is checked, since clients write only there. */
static bool is_asked(const struct server *srv)
{
	enum ha_lock lock = keeper_lock(&srv->store->keeper, clock_boot_ms());
	bool runs = srv->host.pg.state == PG_PROC_RUNNING || srv->host.pg.state == PG_PROC_STOPPING;
	return runs && (lock == LOCK_HELD || lock == LOCK_UNCERTAIN) &&
	       !srv->g->set.standby_cluster && srv->g->set.primary_hang_timeout_ms != 0;
}

bool hang_postmaster_is_stopped(struct server *srv)
{
	return look_stopped(&srv->hang.stat, (pid_t)srv->host.pg.pid);
}

/* ---- reporting the result ---- */

static void tell(struct server *srv, const struct pulse *was)
{
	const struct pulse *p = &srv->hang.pulse;
	int64_t silent_ms = clock_boot_ms() - (p->lasting ? p->silent_ms : was->silent_ms);
	if (p->lasting == was->lasting && p->hung == was->hung && p->why == was->why)
		return;
	if (p->lasting && !was->lasting)
		srv->hang.since_wall_us = clock_wall_us() - silent_ms * 1000;
	if (p->lasting)
		turn_note(srv->g, LOG_WARNING, "PostgreSQL does not answer: %s%s",
			pulse_word(p->why), p->hung ? ", it hangs" : "");
	else if (was->lasting)
		log_info("PostgreSQL answers again after %lld ms", (long long)silent_ms);
	if (p->lasting == was->lasting && p->hung == was->hung)
		return;
	stale_page(srv->g);
	stale_member(srv->g);
	/* A hung server will not respond to the state query, so the HA cycle must stop waiting. */
	if (p->hung)
		turn_facts(srv->g, FACT_SQL);
	turn_want(srv->g, "PostgreSQL does not answer, or does again");
}

void hang_answered(struct server *srv)
{
	struct pulse was = srv->hang.pulse;
	if (was.silent_ms == 0 || srv->hang.deaf)
		return;
	pulse_answered(&srv->hang.pulse);
	tell(srv, &was);
}

/* ---- liveness queries ---- */

static void ask_later(struct server *srv)
{
	int64_t every_ms = pulse_ask_every_ms(srv->g->set.primary_hang_timeout_ms);
	loop_timer_set(&srv->g->loop, &srv->hang.timer, clock_boot_ms() + every_ms, on_timer, srv);
}

/* Restarts the wait for the next liveness query, because another query has just shown that
 * PostgreSQL responds. This saves a wakeup, the main CPU cost of an idle worker. Each liveness
 * query is postponed only once; otherwise frequent HA cycles would leave its connection
 * untested. */
void hang_spare_question(struct server *srv)
{
	struct hang *h = &srv->hang;
	if (h->spared || !h->held_good || h->deaf || h->asked_ms != 0 ||
		hang_postmaster_is_stopped(srv))
		return;
	h->spared = true;
	ask_later(srv);
}

/* Counts the client sessions. The agent's own sessions are excluded by their application_name. */
static const char others_sql[] =
	"SELECT count(*) FROM pg_catalog.pg_stat_get_activity(NULL) a"
	" WHERE a.backend_type = 'client backend' AND a.application_name !~ '^Patroni '";

static void on_others(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)c;
	(void)text;
	srv->hang.deaf_asked_ms = 0;
	srv->hang.alone = f == PGC_OK && strcmp(PQgetvalue(res, 0, 0), "0") == 0;
	if (srv->hang.deaf || f != PGC_OK)
		return;
	srv->hang.asked_ms = 0;
	hang_answered(srv); /* the postmaster was resumed while the query ran */
	ask_later(srv);
}

static void on_held(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)res;
	if (c != &srv->hang.conn[srv->hang.held])
		return; /* on_new() has replaced this connection */
	srv->hang.held_good = f == PGC_OK;
	/* EAGAIN means that the listen queue is full because the postmaster accepts no connections.
	 * Treat the query as still unanswered. */
	if (f == PGC_CONNECT && strstr(text, strerror(EAGAIN)) != NULL)
		return;
	srv->hang.asked_ms = srv->hang.deaf_asked_ms = 0;
	if (f == PGC_CONNECT || f == PGC_TIMEOUT)
		return;
	hang_answered(srv);
	ask_later(srv);
}

/* Handles the result of the second connection, which is tried while the liveness query on the held
 * connection is overdue. Any response, even an error, shows that only the held session is stuck. On
 * success, the second connection replaces the held one. */
static void on_new(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	struct hang *h = &srv->hang;
	(void)res;
	(void)text;
	if (f == PGC_CONNECT || f == PGC_TIMEOUT || c == &h->conn[h->held])
		return;
	if (f == PGC_OK) {
		h->held ^= 1u;
		h->held_good = true;
		h->asked_ms = 0;
		pgc_close(&h->conn[h->held ^ 1u]);
	}
	hang_answered(srv);
}

static const char one_sql[] = "SELECT 1";

static void ask(struct server *srv, struct pgc *c, const char *sql, int64_t wait_ms, pgc_fn fn)
{
	struct err err = ERR_INIT;
	if (pgc_busy(c))
		return;
	if (pgc_exec(c, sql, NULL, 0, clock_boot_ms() + wait_ms, fn, srv, &err) != ERR_OK)
		log_warning("could not send a query to PostgreSQL: %s", err.text);
}

static void on_files(struct host *host, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	(void)host;
	srv->hang.files_open = false;
	if (r->code == ANSWER_OK)
		srv->hang.files_answered_ms = srv->hang.files_asked_ms;
}

/* Tests through pgregent-files whether the data directory's file system responds. /proc is not
 * enough, because a process that waits for FUSE or a network file system can appear idle. */
static void ask_files(struct server *srv, int64_t now_ms)
{
	if (srv->hang.files_open)
		return;
	srv->hang.files_open = true;
	srv->hang.files_asked_ms = now_ms;
	host_files(&srv->host, FILES_PROBE, 0, 0, 0, 0, NULL, 0, OPEN_MS, on_files, srv);
}

/* ---- sampling the server's processes ---- */

/* Whether existing sessions seem to get no service. Call only while a response is overdue. An
 * overdue response counts only on a connection that has worked before, because a catalog lock may
 * block just the logins. */
static bool nobody_heard(const struct hang *h, int64_t now_ms)
{
	if (!h->deaf)
		return h->held_good;
	/* The backends of a suspended postmaster may still serve clients. So require that no client
	 * has a session, or that the query that counts the sessions is overdue too. */
	return h->alone ||
	       (h->held_good && h->deaf_asked_ms != 0 && now_ms - h->deaf_asked_ms >= PATIENCE_MS);
}

/* If the liveness query is still open, it stands in for the count of the sessions: deaf_asked_ms
 * then measures its silence, until on_held() clears that field and the count can be sent. */
static void ask_others(struct server *srv, int64_t now_ms)
{
	struct hang *h = &srv->hang;
	if (!h->deaf || h->deaf_asked_ms != 0)
		return;
	h->deaf_asked_ms = now_ms;
	ask(srv, &h->conn[h->held], others_sql, OPEN_MS, on_others);
}

/* Checks in /proc whether the postmaster is suspended, as by SIGSTOP. The liveness query would miss
 * that, because existing backends keep responding. */
static void check_deaf(struct server *srv)
{
	struct hang *h = &srv->hang;
	bool deaf = hang_postmaster_is_stopped(srv);
	if (deaf == h->deaf)
		return;
	h->deaf = deaf;
	h->alone = false;
	h->deaf_asked_ms = 0;
	if (!deaf)
		h->asked_ms = 0; /* makes on_timer() send a new liveness query */
}

static void look(struct server *srv, int64_t now_ms)
{
	struct hang *h = &srv->hang;
	struct pulse was = h->pulse;
	struct pulse_look l = { .at_ms = now_ms,
		.files_answered_ms = h->files_answered_ms,
		.files_waiting_ms = h->files_open ? now_ms - h->files_asked_ms : 0,
		.held = nobody_heard(h, now_ms) };
	look_at((pid_t)srv->host.pg.pid, &l);
	pulse_looked(&h->pulse, &l, h->asked_ms, srv->g->set.primary_hang_timeout_ms);
	tell(srv, &was);
	ask_files(srv, now_ms);
	ask(srv, &h->conn[h->held ^ 1u], one_sql, NEW_TRY_MS, on_new);
	ask_others(srv, now_ms);
}

static void begin(struct server *srv)
{
	struct hang *h = &srv->hang;
	h->deaf = false;
	hang_answered(srv);		 /* clears any hang that was detected earlier */
	(void)look_stopped(&h->stat, 0); /* closes /proc/PID/stat, as the PID may be reused */
	h->generation = srv->host.pg.generation;
	h->held_good = h->deaf = h->alone = false;
	h->asked_ms = h->deaf_asked_ms = 0;
	pgc_close(&h->conn[0]);
	pgc_close(&h->conn[1]);
}

static void on_timer(struct loop *l, void *arg)
{
	struct server *srv = arg;
	struct hang *h = &srv->hang;
	int64_t now_ms = clock_boot_ms(), next_ms = now_ms + PULSE_LOOK_MS;
	if (h->generation != srv->host.pg.generation || !is_asked(srv))
		begin(srv);
	if (!is_asked(srv))
		return; /* hang_watch() restarts the timer when needed */
	check_deaf(srv);
	if (h->asked_ms == 0) {
		h->asked_ms = now_ms;
		h->spared = false;
		if (!h->deaf)
			ask(srv, &h->conn[h->held], one_sql, OPEN_MS, on_held);
	}
	if (now_ms - h->asked_ms >= PATIENCE_MS)
		look(srv, now_ms);
	else
		next_ms = h->asked_ms + PATIENCE_MS;
	loop_timer_set(l, &h->timer, next_ms, on_timer, srv);
}

void hang_watch(struct server *srv)
{
	if (srv->hang.generation != srv->host.pg.generation)
		begin(srv);
	/* Sample the processes at once if the postmaster was resumed after SIGSTOP. Otherwise the
	 * HA cycle would act on a hang that is over. Other hangs get no extra sample: it could
	 * catch a backend that the worker's own query woke, and any activity clears the hang. */
	if (srv->hang.pulse.hung && srv->hang.deaf && !hang_postmaster_is_stopped(srv))
		look(srv, clock_boot_ms());
	if (srv->hang.timer.at_ms == 0 && is_asked(srv))
		loop_timer_set(&srv->g->loop, &srv->hang.timer, clock_boot_ms(), on_timer, srv);
}

void hang_describe(const struct server *srv, json_t *out)
{
	char since[40];
	if (!srv->hang.pulse.lasting)
		return;
	clock_iso8601(srv->hang.since_wall_us, since, sizeof(since));
	char *t = strchr(since, 'T');
	if (t != NULL)
		*t = ' ';
	json_object_set_new(out, "not_answering_since", json_string(since));
	json_object_set_new(
		out, "not_answering_reason", json_string(pulse_word(srv->hang.pulse.why)));
}

void hang_configure(struct server *srv)
{
	pgctx_params_local(&srv->pg, &srv->hang.conn[0], "0");
	pgctx_params_local(&srv->pg, &srv->hang.conn[1], "0");
}

void hang_init(struct server *srv)
{
	pgc_init(&srv->hang.conn[0], &srv->g->loop, "pulse");
	pgc_init(&srv->hang.conn[1], &srv->g->loop, "pulse");
}
