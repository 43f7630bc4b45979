/* See service_checks.h. The checks of a new session, the volumes and the leader's address run
 * concurrently, and no HA cycle waits for them. */
#include "worker/server/health/service_checks.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/status/catalogue.h"
#include "worker/ha/outage/unfit_leader.h"
#include "worker/server/health/hang.h"

#define SESSION_MS	 8000
#define GREETING_MS	 4000
#define SYNC_MS		 10000 /* an unfinished write test counts as failed after this long */
#define FILES_MS	 30000
#define POLL_FIRST_MS	 20
#define POLL_LONGEST_MS	 1000
#define AGAIN_MS	 2000 /* interval while a check fails or the leader is reported as failing */
#define RARE_INTERVALS	 4
#define REFRESH_MS	 3000
#define FIRST_MS	 1000 /* delays the first check, so as not to slow a start or promotion */
#define SILENT_FROM_12_0 120000

struct service_checks *service_checks_new(struct server *srv)
{
	struct service_checks *sc = calloc(1, sizeof(*sc));
	if (sc != NULL) {
		sc->srv = srv;
		pgc_init(&sc->conn, &srv->g->loop, "service check");
	}
	return sc;
}

static bool leads(const struct server *srv)
{
	return !cluster_unlocked(srv->store->c) && str_eq(srv->store->c->leader, srv->pg.name);
}

/* Whether the checks should run now. They pause while PostgreSQL starts, stops or is promoted,
 * because problems in those states are reported separately. */
static bool are_wanted(const struct server *srv)
{
	return srv->g->set.service_check_interval_ms != 0 && srv->store->fresh &&
	       srv->host.pg.state == PG_PROC_RUNNING && srv->pg.state == PG_STATE_RUNNING &&
	       srv->task == TASK_NONE && !srv->probe.facts.rejecting;
}

static void derive_facts(struct service_checks *sc)
{
	sc->facts.fault = sc->volumes.outcome == CHECK_FAULT   ? SERVICE_FAULT_VOLUME
			  : sc->session.outcome == CHECK_FAULT ? SERVICE_FAULT_SESSIONS
							       : SERVICE_FAULT_NONE;
	/* The name of a segment is the same in every language of the message. */
	sc->facts.lost_shared_memory = sc->session.outcome == CHECK_FAULT &&
				       strstr(sc->session.reason, "/PostgreSQL.") != NULL;
	bool own = str_eq(sc->address_of, sc->srv->pg.name);
	sc->facts.own_address_fails = own && sc->address.outcome == CHECK_FAULT;
	sc->facts.own_address_passed_ms =
		own && sc->address.outcome == CHECK_PASSED ? sc->address.proved_ms : 0;
}

/* Whether the HA rules wait for a run of `c` that starts later than run_ms. A leader that has lost
 * all its standbys may itself be unreachable, so it checks its own address again before it removes
 * them from /sync. Once removed, none of them could take over (X197). */
static bool is_awaited(
	const struct service_checks *sc, const struct service_check *c, int64_t run_ms)
{
	return c == &sc->address && sc->facts.own_address_passed_ms != 0 &&
	       run_ms < sc->srv->g->mem->sync.alone_since_ms;
}

static void record(struct service_checks *sc, struct service_check *c, enum check_outcome outcome,
	const char *reason)
{
	struct server *srv = sc->srv;
	if (sc->stale)
		return;
	bool troubled = c->outcome >= CHECK_FAILED || outcome >= CHECK_FAILED;
	bool differs = c->outcome != outcome, awaited = is_awaited(sc, c, c->proved_ms);
	c->outcome = outcome;
	c->proved_ms = c->began_ms;
	utf8_copy(c->reason, sizeof(c->reason), reason);
	derive_facts(sc);
	if (sc->doubt_since_ms != 0 || (troubled && differs))
		stale_member(srv->g);
	if ((troubled && differs) || awaited)
		turn_want(srv->g, "service check");
}

static void end_run(struct service_checks *sc, struct service_check *c)
{
	c->runs = false;
	c->ended_ms = clock_boot_ms();
	sc->changed(sc->arg);
}

/* ---- a new session ---- */

/* Whether the error can be specific to this machine: a lack of resources, a file or library that
 * cannot be used, or damaged data. PostgreSQL reports EROFS and EACCES as 42501. Locks, used-up
 * connections and wrong passwords do not count, because they would follow the clients to the next
 * leader. A cause that a standby shares already keeps that standby from passing its own check. */
static bool is_fault_of_machine(const char *sqlstate)
{
	return (str_starts(sqlstate, "53") && !str_eq(sqlstate, "53300")) ||
	       str_starts(sqlstate, "58") || str_starts(sqlstate, "XX") ||
	       str_starts(sqlstate, "F0") || str_eq(sqlstate, "42501");
}

static void end_session(struct service_checks *sc, enum check_outcome outcome, const char *reason)
{
	record(sc, &sc->session, outcome, reason);
	pgc_close(&sc->conn);
	end_run(sc, &sc->session);
}

/* Whether a failure without an error code is the server's. It is not if the agent's own parameters
 * have never worked. A server that is suspended, or whose open sessions are silent too, is left to
 * hang.c. */
static bool server_is_to_blame(struct service_checks *sc, bool silent)
{
	struct server *srv = sc->srv;
	bool worked = sc->has_logged_in && sc->login_serial == srv->pg.settings_serial;
	return (srv->probe.facts.valid || (worked && !silent)) && !hang_postmaster_is_stopped(srv);
}

/* No backend has responded: fork() has failed, the backend has died, or the socket is gone. A
 * server that is just exiting looks the same, so only the second such failure in a row counts. */
static void take_lost_connection(struct service_checks *sc, const char *text, bool repeated)
{
	sc->session_in_doubt = !sc->conn.lacked_password &&
			       server_is_to_blame(sc, strstr(text, strerror(EAGAIN)) != NULL &&
							      strstr(text, "fork") == NULL);
	end_session(sc, sc->session_in_doubt && repeated ? CHECK_FAULT : CHECK_UNKNOWN, text);
}

static void on_greeting(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct service_checks *sc = arg;
	(void)c;
	(void)res;
	(void)text;
	if (f == PGC_TIMEOUT && server_is_to_blame(sc, true))
		end_session(sc, CHECK_FAULT,
			"a new connection gets no response at all, although open sessions work; PostgreSQL's log may say why");
	else
		end_session(sc, CHECK_FAILED, "the login has not finished within 8 s");
}

/* A login may wait for a lock or a disk, or for a postmaster that accepts no connections, as one
 * without free file descriptors. A backend rejects an invalid value of `replication` before it
 * reads any catalog, so that request tells the two apart. */
static bool ask_for_greeting(struct service_checks *sc)
{
	struct pgc_params params = { .count = 0 };
	bool ok = pgc_params_copy(&params, &sc->conn.params) &&
		  pgc_params_set(&params, "replication", "pgregent service check") &&
		  pgc_configure(&sc->conn, &params) &&
		  pgc_exec(&sc->conn, "SELECT 1", NULL, 0, clock_boot_ms() + GREETING_MS,
			  on_greeting, sc, NULL) == ERR_OK;
	pgc_params_done(&params);
	return ok;
}

static void on_session(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct service_checks *sc = arg;
	bool repeated = sc->session_in_doubt;
	(void)res;
	sc->session_in_doubt = false;
	if (f == PGC_OK) {
		sc->has_logged_in = true;
		sc->login_serial = sc->srv->pg.settings_serial;
		end_session(sc, c->by_walsender ? CHECK_FAILED : CHECK_PASSED,
			c->by_walsender ? c->full : "");
	} else if (f == PGC_REJECTING || str_starts(c->sqlstate, "28") ||
		   str_starts(c->sqlstate, "57P")) {
		/* These errors do not show that clients are affected: the agent's own password may
		 * be wrong (class 28), or the server is starting or stopping (57P). */
		end_session(sc, CHECK_UNKNOWN, text);
	} else if (f == PGC_CONNECT) {
		take_lost_connection(sc, text, repeated);
	} else if (f != PGC_TIMEOUT) {
		end_session(
			sc, is_fault_of_machine(c->sqlstate) ? CHECK_FAULT : CHECK_FAILED, text);
	} else if (!ask_for_greeting(sc)) {
		end_session(sc, CHECK_FAILED, "the login has not finished within 8 s");
	}
}

static bool begin_session(struct service_checks *sc)
{
	pgctx_params_local(&sc->srv->pg, &sc->conn, "0");
	return pgc_exec(&sc->conn, "SELECT 1", NULL, 0, clock_boot_ms() + SESSION_MS, on_session,
		       sc, NULL) == ERR_OK;
}

/* ---- the volumes ---- */

/* Records the result of the write test. Returns false if the test is still running. */
static bool take_write_test(struct service_checks *sc, const struct buf *answer)
{
	struct files_write_test t;
	char reason[sizeof(sc->volumes.reason) + sizeof(t.path)];
	memcpy(&t, answer->data, sizeof(t));
	t.path[sizeof(t.path) - 1] = t.inodes_path[sizeof(t.inodes_path) - 1] = '\0';
	if (t.runs && clock_boot_ms() - sc->volumes.began_ms >= SYNC_MS) {
		snprintf(reason, sizeof(reason), "%s: the write has not finished within %d s",
			t.path, SYNC_MS / 1000);
		record(sc, &sc->volumes, CHECK_FAILED, reason);
	}
	if (t.runs)
		return false;
	bool no_inodes = t.sys_errno == ENOSPC && t.inodes_total != 0 && t.inodes_free == 0;
	snprintf(reason, sizeof(reason), "%s: %s", t.path,
		no_inodes ? "the file system has no free inodes" : strerror(t.sys_errno));
	sc->write_test = t;
	record(sc, &sc->volumes, t.sys_errno == 0 ? CHECK_PASSED : CHECK_FAULT,
		t.sys_errno == 0 ? "" : reason);
	return true;
}

static struct service_checks *of_volumes(struct co *co)
{
	return (struct service_checks *)(void *)((char *)co -
						 offsetof(struct service_checks, volumes_co));
}

static void volumes_step(struct co *co)
{
	struct service_checks *sc = of_volumes(co);
	CO_BEGIN(co);
	co_files(co, FILES_WRITE_TEST_BEGIN, 0, 0, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	for (sc->poll_ms = POLL_FIRST_MS; co->ok;
		sc->poll_ms *= sc->poll_ms < POLL_LONGEST_MS ? 2 : 1) {
		co_sleep(co, sc->poll_ms);
		CO_WAIT(co);
		co_files(co, FILES_WRITE_TEST_RESULT, 0, 0, 0, NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (co->ok && co->data.len == sizeof(struct files_write_test) &&
			take_write_test(sc, &co->data))
			CO_RETURN(co, true, "tested");
	}
	record(sc, &sc->volumes, CHECK_UNKNOWN, co->note);
	CO_END(co);
}

static void on_volumes(struct co *co, void *arg)
{
	struct service_checks *sc = arg;
	(void)co;
	end_run(sc, &sc->volumes);
}

/* ---- the leader's address ---- */

/* Returns the leader if this member should be able to connect to it, otherwise NULL. Also returns
 * NULL before PostgreSQL 12, which would log each of the check's empty connections. */
static const struct member *leader_to_check(const struct server *srv)
{
	const struct member *leader = cluster_leader_peek(srv->store->c);
	bool expected = leads(srv) || unfit_counts_standby(&srv->g->set.tags);
	return expected && member_reports_leading(leader) && str_eq(leader->state, "running") &&
			       srv->probe.facts.server_version >= SILENT_FROM_12_0
		       ? leader
		       : NULL;
}

static bool connect_to(struct service_checks *sc, const struct member *m)
{
	struct address_check *c = &sc->connect;
	c->names = sc->srv->pg.names;
	if (m == NULL ||
		!pgctx_parse_url(m->conn_url, c->host, sizeof(c->host), c->port, sizeof(c->port)))
		return false;
	co_call(&sc->address_co, &c->co, address_check_step);
	return true;
}

/* Records the result of connecting to the leader. The leader itself connects to its own address,
 * which some kinds of NAT never allow. So the leader records a failure only if it has reached the
 * same address before. */
static void take_address(struct service_checks *sc, const struct co *co)
{
	const struct member *leader = leader_to_check(sc->srv);
	const char *own_url = sc->srv->pg.conn_url;
	bool own = str_eq(sc->address_of, sc->srv->pg.name);
	if (leader == NULL || !str_eq(leader->name, sc->address_of))
		return;
	if (own && co->ok)
		utf8_copy(sc->reached_url, sizeof(sc->reached_url), own_url);
	record(sc, &sc->address,
		co->ok				   ? CHECK_PASSED
		: !own				   ? CHECK_FAILED
		: str_eq(sc->reached_url, own_url) ? CHECK_FAULT
						   : CHECK_UNKNOWN,
		co->ok ? "" : co->note);
}

static void address_step(struct co *co)
{
	struct service_checks *sc =
		(struct service_checks *)(void *)((char *)co -
						  offsetof(struct service_checks, address_co));
	const struct cluster *c = sc->srv->store->c;
	CO_BEGIN(co);
	if (!connect_to(sc, cluster_member_peek(c, sc->address_of)))
		CO_RETURN(co, false, "no address");
	CO_WAIT(co);
	take_address(sc, co);
	/* If this member is the leader and is reported as failing, test whether it can reach a
	 * healthy member. If it cannot, a firewall may have closed PostgreSQL's port on all nodes,
	 * and a failover would not help. */
	for (sc->member_at = 0;
		leads(sc->srv) && sc->doubt_since_ms != 0 && sc->member_at < c->member_count;
		sc->member_at++) {
		if (c->members[sc->member_at].service != SERVICE_PASSED ||
			!connect_to(sc, &c->members[sc->member_at]))
			continue;
		CO_WAIT(co);
		if (co->ok)
			CO_RETURN(co, true, "a member was reached");
	}
	CO_RETURN(co, false, "no member was reached");
	CO_END(co);
}

static void on_address(struct co *co, void *arg)
{
	struct service_checks *sc = arg;
	sc->facts.reaches_a_member = co->result_ok && !sc->stale;
	end_run(sc, &sc->address);
}

/* ---- the schedule ---- */

bool service_checks_run(const struct server *srv)
{
	const struct service_checks *sc = srv->service;
	return sc->session.runs || sc->volumes.runs || sc->address.runs;
}

/* Whether check `c` is one that first detects a failing leader: the leader's session and volume
 * checks, or a replica's check of the leader's address. The other checks matter only once the
 * leader is reported as failing, so they run less often until then. */
static bool finds_unfit_leader(const struct service_checks *sc, const struct service_check *c)
{
	return leads(sc->srv) != (c == &sc->address);
}

static int64_t due_ms(
	const struct service_checks *sc, const struct service_check *c, int64_t interval_ms)
{
	if (c->runs)
		return INT64_MAX;
	if (c->began_ms < sc->doubt_since_ms || is_awaited(sc, c, c->began_ms))
		return 0;
	bool again = c->outcome >= CHECK_FAILED || sc->doubt_since_ms != 0 ||
		     (c == &sc->session && sc->session_in_doubt);
	if (!again && c->outcome == CHECK_PASSED && interval_ms > REFRESH_MS &&
		!finds_unfit_leader(sc, c))
		interval_ms += (RARE_INTERVALS - 1) * sc->srv->g->set.service_check_interval_ms;
	return again && AGAIN_MS < interval_ms ? c->ended_ms + AGAIN_MS : c->began_ms + interval_ms;
}

static bool begins(struct service_checks *sc, struct service_check *c, int64_t interval_ms)
{
	if (clock_boot_ms() < due_ms(sc, c, interval_ms))
		return false;
	c->began_ms = clock_boot_ms();
	c->runs = true;
	return true;
}

static void begin_due(struct service_checks *sc, int64_t interval_ms)
{
	struct server *srv = sc->srv;
	if (!are_wanted(srv) || sc->stale || sc->changed == NULL)
		return;
	if (begins(sc, &sc->session, interval_ms))
		sc->session.runs = begin_session(sc);
	if (begins(sc, &sc->volumes, interval_ms))
		co_start(&sc->volumes_co, &srv->host, volumes_step, on_volumes, sc);
	if (begins(sc, &sc->address, interval_ms))
		co_start(&sc->address_co, &srv->host, address_step, on_address, sc);
}

static void on_timer(struct loop *l, void *arg)
{
	struct service_checks *sc = arg;
	(void)l;
	begin_due(sc, sc->srv->g->set.service_check_interval_ms);
}

/* Discards the check's result, and backdates began_ms so that the next run is due in FIRST_MS. */
static void forget(struct service_checks *sc, struct service_check *c)
{
	if (c->outcome >= CHECK_FAILED)
		stale_member(sc->srv->g);
	int64_t began_ms = clock_boot_ms() + FIRST_MS - sc->srv->g->set.service_check_interval_ms;
	*c = (struct service_check){ .runs = c->runs, .began_ms = began_ms };
	derive_facts(sc);
}

/* Discards all results when the postmaster changes. Discards the result of the address check when
 * the leader changes. */
static void forget_outdated(struct service_checks *sc)
{
	struct server *srv = sc->srv;
	const struct member *leader = leader_to_check(srv);
	bool on =
		srv->g->set.service_check_interval_ms != 0 && srv->host.pg.state == PG_PROC_RUNNING;
	uint64_t generation = on ? srv->host.pg.generation : 0;
	if (sc->generation != generation) {
		sc->generation = generation;
		sc->stale = true;
		sc->has_logged_in = sc->session_in_doubt = false;
		sc->write_test = (struct files_write_test){ 0 };
		forget(sc, &sc->session);
		forget(sc, &sc->volumes);
		forget(sc, &sc->address);
	}
	sc->stale = sc->stale && service_checks_run(srv);
	if (!str_eq(sc->address_of, leader != NULL ? leader->name : "")) {
		utf8_copy(
			sc->address_of, sizeof(sc->address_of), leader != NULL ? leader->name : "");
		forget(sc, &sc->address);
	}
}

static void follow_doubt(struct service_checks *sc)
{
	bool doubted = unfit_leader_is_in_doubt(sc->srv->store->c);
	if (doubted == (sc->doubt_since_ms != 0))
		return;
	sc->doubt_since_ms = doubted ? clock_boot_ms() : 0;
	sc->facts.reaches_a_member = false;
	stale_member(sc->srv->g);
}

void service_checks_follow(struct server *srv, void (*changed)(void *arg), void *arg)
{
	struct service_checks *sc = srv->service;
	const struct service_check *all[] = { &sc->session, &sc->volumes, &sc->address };
	int64_t at_ms = INT64_MAX, interval_ms = srv->g->set.service_check_interval_ms;
	sc->changed = changed;
	sc->arg = arg;
	if (!srv->store->fresh)
		return;
	forget_outdated(sc);
	follow_doubt(sc);
	pooler_check_follow(&sc->pooler, srv);
	standby_check_follow(
		&sc->standbys, srv, are_wanted(srv) && leads(srv) && leader_to_check(srv) != NULL);
	if (!leads(srv) || interval_ms == 0)
		standby_check_forget(&sc->standbys);
	bool reached = are_wanted(srv) && !leads(srv) && sc->address.outcome == CHECK_PASSED;
	login_check_follow(&sc->login, srv, reached ? leader_to_check(srv) : NULL);
	/* Also start the checks that are almost due, which saves the worker a separate wakeup. */
	begin_due(sc, interval_ms - interval_ms / 10);
	for (unsigned i = 0; are_wanted(srv) && !sc->stale && i < ARRAY_LEN(all); i++) {
		int64_t next_ms = due_ms(sc, all[i], interval_ms + interval_ms / 10);
		at_ms = next_ms < at_ms ? next_ms : at_ms;
	}
	if (at_ms == INT64_MAX)
		loop_timer_stop(&srv->g->loop, &sc->timer);
	else if (at_ms != sc->timer.at_ms)
		loop_timer_set(&srv->g->loop, &sc->timer, at_ms, on_timer, sc);
}

void service_checks_refresh(struct server *srv)
{
	begin_due(srv->service, REFRESH_MS);
	login_check_refresh(&srv->service->login);
}

/* ---- results for the member key and the status report ---- */

static bool passed_since(const struct service_check *c, int64_t since_ms, int64_t limit_ms)
{
	return c->outcome == CHECK_PASSED && c->proved_ms >= since_ms &&
	       !(c->runs && clock_boot_ms() - c->began_ms > limit_ms);
}

void service_checks_describe_in_key(const struct server *srv, json_t *out)
{
	const struct service_checks *sc = srv->service;
	if (sc->facts.fault != SERVICE_FAULT_NONE || sc->facts.own_address_fails)
		json_object_set_new(out, "service_checks", json_string("failed"));
	else if (sc->doubt_since_ms != 0 && !leads(srv) &&
		 passed_since(&sc->session, sc->doubt_since_ms, SESSION_MS) &&
		 passed_since(&sc->volumes, sc->doubt_since_ms, SYNC_MS))
		json_object_set_new(out, "service_checks", json_string("passed"));
	if (sc->address.outcome == CHECK_FAILED)
		json_object_set_new(out, "cannot_reach", json_string(sc->address_of));
	else if (sc->standbys.closed[0] != '\0' &&
		 !entry_is_ignored(CONDITION_CANNOT_REACH_STANDBY, srv->g->dynamic))
		json_object_set_new(out, "cannot_reach", json_string(sc->standbys.closed));
}

static json_t *describe(const struct service_check *c)
{
	static const char *const words[] = { [CHECK_UNKNOWN] = "unknown",
		[CHECK_PASSED] = "passed",
		[CHECK_FAILED] = "failed",
		[CHECK_FAULT] = "failed" };
	return json_pack("{s:s,s:o,s:s?}", "result", words[c->outcome], "age_ms",
		c->proved_ms != 0 ? json_integer(clock_boot_ms() - c->proved_ms) : json_null(),
		"reason", c->reason[0] != '\0' ? c->reason : NULL);
}

json_t *service_checks_report(const struct server *srv)
{
	const struct service_checks *sc = srv->service;
	if (srv->g->set.service_check_interval_ms == 0)
		return json_null();
	return json_pack("{s:o,s:o,s:o}", "session", describe(&sc->session), "volumes",
		describe(&sc->volumes), "leader_address", describe(&sc->address));
}
