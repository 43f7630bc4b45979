/* Chooses the server of a pool, and checks it through a connection like PgBouncer's own. The DCS
 * names the server, and only the check says that it is usable. So a pool keeps working while the
 * DCS is down, and it resumes as soon as a promotion has ended. Worker process. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/commit_module.h"
#include "common/model/defaults.h"
#include "common/model/session_options.h"
#include "worker/pooler/lookup.h"
#include "worker/pooler/parts.h"

#define CHECK_MS	 1000 /* between the checks of a usable server */
#define CHECK_TIMEOUT_MS 3000
/* While a server is awaited. A refused connection costs it a process and a line in its log, and a
 * query on an open connection costs almost nothing. */
#define EAGER_FOR_MS   3000
#define EAGER_QUERY_MS 3
#define EAGER_LOGIN_MS 20
#define LATE_QUERY_MS  25
#define LATE_LOGIN_MS  250
#define SHUN_MS	       5000  /* a replica that failed a check is not tried again before that */
#define UNFIT_MS       10000 /* every replica stops streaming for a moment when the leader changes */

/* The server's probes on this connection show when this machine is lost; see lost_poolers.c. */
#define CHECK_OPTIONS                                                                              \
	REMOTE_SESSION_OPTIONS " -c tcp_keepalives_idle=" DEFAULT_AS_TEXT(                         \
		KEEPALIVE_IDLE_S) " -c tcp_keepalives_interval=1 -c "                              \
				  "tcp_keepalives_count=" DEFAULT_AS_TEXT(KEEPALIVE_COUNT)

#define ROLE_SETTINGS_SQL                                                                          \
	"(SELECT coalesce(sum(hashtext(s::text)), 0) FROM pg_catalog.pg_db_role_setting s)"
#define CHECK_SQL                                                                                  \
	"SELECT pg_catalog.pg_is_in_recovery(),"                                                   \
	" (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000000)::bigint,"          \
	" " ADMITS_CLIENTS_SQL ", " LOOKUP_KIND_SQL ", " ROLE_SETTINGS_SQL
#define CHECK_WITH_DATABASES_SQL                                                                   \
	CHECK_SQL ", pg_catalog.current_setting('max_connections'), (SELECT"                       \
		  " pg_catalog.json_agg(datname ORDER BY datname) FROM pg_catalog.pg_database"     \
		  " WHERE datallowconn AND datname <> 'template1')"

static bool leads(const struct cluster *c, const char *member)
{
	return !cluster_unlocked(c) && str_eq(c->leader, member);
}

static bool says_it_leads(const struct member *m)
{
	return member_reports_leading(m) && str_eq(m->state, "running");
}

/* NULL: the present choice stays. In maintenance mode a primary may run without a leader key. */
static const struct member *choose_writer(const struct pool *pool)
{
	const struct cluster *c = pool->pooler->store->c;
	if (!cluster_unlocked(c))
		return cluster_leader_peek(c);
	for (unsigned i = 0; !pool->route.usable && i < c->member_count; i++) {
		if (says_it_leads(&c->members[i]))
			return &c->members[i];
	}
	return NULL;
}

static int64_t *shunned_until(struct route *r, const char *member)
{
	for (unsigned i = 0; i < ROUTE_SHUNNED; i++) {
		if (str_eq(r->shunned[i].member, member))
			return &r->shunned[i].until_ms;
	}
	return NULL;
}

static void shun(struct route *r, const char *member)
{
	int64_t *until_ms = shunned_until(r, member);
	if (until_ms == NULL) {
		unsigned oldest = 0;
		for (unsigned i = 1; i < ROUTE_SHUNNED; i++)
			oldest = r->shunned[i].until_ms < r->shunned[oldest].until_ms ? i : oldest;
		utf8_copy(r->shunned[oldest].member, LIMIT_NAME, member);
		until_ms = &r->shunned[oldest].until_ms;
	}
	*until_ms = clock_boot_ms() + SHUN_MS;
}

static bool may_serve_reads(struct pool *pool, const struct member *m)
{
	const int64_t *until_ms = shunned_until(&pool->route, m->name);
	return !leads(pool->pooler->store->c, m->name) && str_eq(m->role, "replica") &&
	       str_eq(m->state, "running") && !m->tags.noloadbalance &&
	       (until_ms == NULL || clock_boot_ms() >= *until_ms);
}

static uint64_t replayed(const struct member *m)
{
	return m->replay_lsn != 0 ? m->replay_lsn : m->xlog_location;
}

static bool lags(const struct pool *pool, const struct member *m)
{
	uint64_t last_lsn = pool->pooler->store->c->last_lsn;
	int64_t max_lag = pool->pooler->set.read_max_lag;
	return max_lag != 0 && last_lsn > replayed(m) && last_lsn - replayed(m) > (uint64_t)max_lag;
}

static bool is_current(const struct pool *pool, const struct member *m)
{
	return str_eq(m->replication_state, "streaming") && !lags(pool, m);
}

/* Without a leader, only its LSN tells a replica that has just stopped streaming from one that
 * stopped hours ago. */
static const struct member *most_advanced(struct pool *pool, const struct member *self)
{
	const struct cluster *c = pool->pooler->store->c;
	const struct member *best =
		self != NULL && may_serve_reads(pool, self) && !lags(pool, self) ? self : NULL;
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		if (may_serve_reads(pool, m) && !lags(pool, m) &&
			(best == NULL || replayed(m) > replayed(best)))
			best = m;
	}
	return best;
}

/* The local replica, else the present one, else the next after this member by name, else the
 * leader. So the read ports of different nodes spread over the replicas, and they seldom move. */
static const struct member *choose_reader(struct pool *pool)
{
	struct route *r = &pool->route;
	const struct cluster *c = pool->pooler->store->c;
	const struct member *self = cluster_member_peek(c, pool->pooler->g->welcome.name);
	const struct member *present = cluster_member_peek(c, r->server.member);
	int64_t now_ms = clock_boot_ms();
	bool stays = present != NULL && may_serve_reads(pool, present);
	bool has_leader = pool->pooler->pools[POOL_WRITE].route.usable;
	if (!stays || !has_leader || is_current(pool, present))
		r->unfit_ms = 0;
	else if (r->unfit_ms == 0)
		r->unfit_ms = now_ms;
	/* Without a leader no replica can stream, so the port stays where it is. */
	const struct member *meanwhile = has_leader ? NULL
					 : stays    ? present
						    : most_advanced(pool, self);
	if (meanwhile != NULL)
		return meanwhile;
	if (self != NULL && may_serve_reads(pool, self) && is_current(pool, self))
		return self;
	if (stays && (r->unfit_ms == 0 || now_ms - r->unfit_ms < UNFIT_MS))
		return present;
	unsigned first = self != NULL ? (unsigned)(self - c->members) : 0;
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[(first + i) % c->member_count];
		if (may_serve_reads(pool, m) && is_current(pool, m))
			return m;
	}
	return cluster_unlocked(c) ? NULL : cluster_leader_peek(c);
}

static bool same_server(const struct pool_server *a, const struct pool_server *b)
{
	return str_eq(a->member, b->member) && str_eq(a->host, b->host) && str_eq(a->port, b->port);
}

/* The address comes from the DCS and goes into PgBouncer's file. */
static bool server_of(const struct member *m, struct pool_server *out)
{
	static const char allowed[] =
		"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:";
	*out = (struct pool_server){ 0 };
	memcpy(out->member, m->name, sizeof(out->member));
	return pgctx_parse_url(
		       m->conn_url, out->host, sizeof(out->host), out->port, sizeof(out->port)) &&
	       out->host[0] != '\0' && out->host[strspn(out->host, allowed)] == '\0' &&
	       out->port[0] != '\0' && out->port[strspn(out->port, "0123456789")] == '\0';
}

/* The health check of the write port reads the member's report, which only a cycle writes. */
static void report_change(const struct pool *pool)
{
	if (pool->kind == POOL_WRITE)
		turn_want(pool->pooler->g, "pooler");
}

static void set_unusable(struct pool *pool, const char *why)
{
	struct route *r = &pool->route;
	if (r->usable) {
		r->eager_ms = clock_boot_ms() + EAGER_FOR_MS;
		report_change(pool);
	}
	r->known = true;
	r->usable = false;
	utf8_copy(r->why_not, sizeof(r->why_not), why);
	pool_wake(pool);
}

static void check(struct loop *l, void *arg);

static void check_in(struct pool *pool, int64_t ms)
{
	loop_timer_set(
		&pool->pooler->g->loop, &pool->route.timer, clock_boot_ms() + ms, check, pool);
}

static void begin_checking(struct pool *pool, const struct pool_server *server)
{
	struct route *r = &pool->route;
	r->checked = *server;
	r->eager_ms = clock_boot_ms() + EAGER_FOR_MS;
	r->outdated = pgc_busy(&r->conn);
	pgc_close(&r->conn);
	if (!r->outdated)
		check_in(pool, 0);
}

void route_choose(struct pool *pool)
{
	struct route *r = &pool->route;
	struct pool_server server;
	char why[sizeof(r->why_not)];
	if (!pool_wanted(pool) || !pool->pooler->store->fresh)
		return;
	if (pool->kind == POOL_READ && notices_find(pool->pooler, &r->server) != NULL)
		shun(r, r->server.member);
	const struct member *m =
		pool->kind == POOL_WRITE ? choose_writer(pool) : choose_reader(pool);
	if (m == NULL) {
		if (r->checked.member[0] == '\0')
			set_unusable(pool, "the cluster has no leader");
		return;
	}
	if (!server_of(m, &server)) {
		snprintf(why, sizeof(why), "%s has no valid postgresql.connect_address", m->name);
		shun(r, m->name);
		begin_checking(pool, &(struct pool_server){ 0 });
		set_unusable(pool, why);
		return;
	}
	if (same_server(&server, &r->checked))
		return;
	/* Reads go on at the previous server until the next one has passed its check. */
	if (pool->kind == POOL_WRITE && r->usable) {
		snprintf(why, sizeof(why), "%s has taken the leader key", m->name);
		set_unusable(pool, why);
	}
	begin_checking(pool, &server);
}

/* The DCS may tell of the next leader only after a client has come back. PgBouncer would then open
 * a connection to the lost machine, and that client would wait for one more TCP timeout. */
void pooler_member_was_fenced(struct pooler *pl, const char *member)
{
	struct pool *pool = &pl->pools[POOL_WRITE];
	char why[sizeof(pool->route.why_not)];
	if (!pool->route.usable || !str_eq(pool->route.server.member, member))
		return;
	snprintf(why, sizeof(why), "the short lease of %s has expired", member);
	set_unusable(pool, why);
}

static void passed(struct pool *pool, int64_t started_us)
{
	struct route *r = &pool->route;
	r->checked.started_us = started_us;
	bool changed = !r->usable || !same_server(&r->server, &r->checked) ||
		       r->server.started_us != started_us;
	if (!r->usable)
		report_change(pool);
	r->server = r->checked;
	r->known = r->usable = true;
	r->why_not[0] = '\0';
	if (changed)
		pool_wake(pool);
}

static void take_databases(struct pool *pool, const PGresult *res)
{
	struct route *r = &pool->route;
	int64_t max_connections = 0;
	if (PQnfields(res) != 7 || !str_to_i64(PQgetvalue(res, 0, 5), &max_connections))
		return;
	json_t *databases = json_read_repaired(PQgetvalue(res, 0, 6));
	if (pool->kind == POOL_WRITE && !json_equal(databases, r->databases)) {
		json_decref(r->sessions);
		r->sessions = ini_session_names(databases);
	}
	if (max_connections != r->max_connections || !json_equal(databases, r->databases))
		pool_wake(pool);
	json_decref(r->databases);
	r->databases = databases;
	r->max_connections = (int)max_connections;
}

static void take_lookup(struct pool *pool, const PGresult *res)
{
	bool old = str_eq(PQgetvalue(res, 0, 3), "function");
	if (old != pool->route.has_only_old_function)
		pool_wake(pool);
	pool->route.has_only_old_function = old;
}

static void failed(struct pool *pool, const char *cause)
{
	struct route *r = &pool->route;
	char why[sizeof(r->why_not) + LIMIT_NAME];
	snprintf(why, sizeof(why), "%s: %s", r->checked.member, cause);
	shun(r, r->checked.member);
	if (!r->usable || same_server(&r->server, &r->checked))
		set_unusable(pool, why);
}

/* A server that refuses only this login still serves the clients that are connected. */
static bool serves_regardless(const struct pool *pool)
{
	const struct member *m =
		cluster_member_peek(pool->pooler->store->c, pool->route.checked.member);
	return pool->kind == POOL_WRITE ? says_it_leads(m)
					: m != NULL && str_eq(m->state, "running");
}

static bool leader_is_better(const struct pool *pool)
{
	const struct route *writes = &pool->pooler->pools[POOL_WRITE].route;
	return pool->kind == POOL_READ && writes->usable && writes->login_error[0] == '\0' &&
	       !str_eq(writes->server.member, pool->route.checked.member);
}

/* A replica may refuse once because it has yet to replay a new password. So the port leaves its
 * present replica at the second refusal, and serves there until the next server has passed. */
static void replica_refused(struct pool *pool, const char *text)
{
	struct route *r = &pool->route;
	bool again = str_eq(r->refused_by, r->checked.member);
	memcpy(r->refused_by, r->checked.member, sizeof(r->refused_by));
	if (again) {
		memcpy(r->avoided, r->checked.member, sizeof(r->avoided));
		utf8_copy(r->avoided_error, sizeof(r->avoided_error), text);
	}
	if (again || !r->usable || !same_server(&r->server, &r->checked))
		shun(r, r->checked.member);
}

/* A replica that is no longer left out has been tried again, or is no longer needed. */
static void forget_refusals(struct pool *pool)
{
	struct route *r = &pool->route;
	const int64_t *until_ms = shunned_until(r, r->avoided);
	if (str_eq(r->refused_by, r->checked.member))
		r->refused_by[0] = '\0';
	if (until_ms == NULL || str_eq(r->avoided, r->checked.member) ||
		clock_boot_ms() >= *until_ms + SHUN_MS)
		r->avoided[0] = '\0';
}

static bool keeps_leading(const struct cluster *c, const char *member)
{
	return leads(c, member) &&
	       !(cluster_switchover_due(c, clock_wall_us()) && str_eq(c->failover_leader, member));
}

static int64_t next_check_ms(const struct pool *pool, enum pgc_failure f, bool good)
{
	const struct pooler *pl = pool->pooler;
	bool eager = clock_boot_ms() < pool->route.eager_ms;
	if (f == PGC_REFUSED)
		return eager ? LATE_LOGIN_MS : CHECK_MS;
	if (good)
		return CHECK_MS;
	/* Another server is awaited, and each refused login would delay this one's shutdown. */
	if (!keeps_leading(pl->store->c, pool->route.checked.member))
		return LATE_LOGIN_MS;
	if (f == PGC_OK)
		return eager ? EAGER_QUERY_MS : LATE_QUERY_MS;
	/* A server that restarts renews its notice until it accepts connections again. */
	return eager || notices_any(pl) ? EAGER_LOGIN_MS : LATE_LOGIN_MS;
}

/* A server that has started during a restore may have the restored data. The clients must not reach
 * it before /restore has shown whether they are to be disconnected. */
static bool awaits_restore(struct pool *pool, int64_t started_us)
{
	const struct store *store = pool->pooler->store;
	const struct restore *restore = restore_peek(store->c);
	struct route *r = &pool->route;
	if (!restore_runs(restore) || started_us == r->server.started_us)
		return false;
	if (r->held_us != started_us) {
		r->held_us = started_us;
		r->held_serial = store->serial;
		turn_want(pool->pooler->g, "pooler");
	}
	return restore->phase == RESTORE_SWITCHING ||
	       (!store->watch_current && store->serial == r->held_serial);
}

/* NULL: there is no reason. A major upgrade does not carry the views over, so the clients wait
 * until the new server has them. A server that has clients already is never paused for that. */
static const char *why_clients_wait(struct pool *pool, const PGresult *res, int64_t started_us)
{
	if (awaits_restore(pool, started_us))
		return "a restore is in progress";
	if (PQgetisnull(res, 0, 3) && started_us != pool->route.server.started_us)
		return "the leader has not created the schema " LOOKUP_SCHEMA
		       " for the lookup of passwords; it needs the section pooler";
	return NULL;
}

static void on_checked(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct pool *pool = arg;
	struct route *r = &pool->route;
	int64_t started_us = 0;
	if (r->outdated) {
		r->outdated = false;
		check_in(pool, 0);
		return;
	}
	if (r->in_doubt && pool->process.paused_until_ms != 0)
		pool_wake(pool);
	r->in_doubt = false;
	if (f == PGC_REFUSED && leader_is_better(pool)) {
		replica_refused(pool, text);
		check_in(pool, CHECK_MS);
		route_choose(pool);
		return;
	}
	forget_refusals(pool);
	bool answered = f == PGC_OK && PQntuples(res) == 1 && PQnfields(res) >= 5 &&
			str_to_i64(PQgetvalue(res, 0, 1), &started_us);
	bool needs_primary = pool->kind == POOL_WRITE && !pool->pooler->g->set.standby_cluster;
	bool admits = answered && str_eq(PQgetvalue(res, 0, 2), "t");
	bool good = answered ? admits && (!needs_primary || str_eq(PQgetvalue(res, 0, 0), "f"))
			     : f == PGC_REFUSED && serves_regardless(pool);
	if (f == PGC_REFUSED || answered) {
		if (r->login_error[0] != '\0' && answered)
			pool_wake(pool);
		utf8_copy(r->login_error, sizeof(r->login_error), answered ? "" : text);
		r->is_locked_out = !answered && !str_eq(c->sqlstate, "53300");
	}
	const char *held = good && answered ? why_clients_wait(pool, res, started_us) : NULL;
	if (good && held == NULL && answered) {
		take_lookup(pool, res);
		take_databases(pool, res);
		stale_servers_take_role_settings(pool, PQgetvalue(res, 0, 4));
	}
	if (good && held == NULL)
		passed(pool, started_us);
	else
		failed(pool, held != NULL ? held
			     : admits	  ? "PostgreSQL is in recovery"
			     : answered	  ? "other servers may lack the end of its WAL"
					  : text);
	check_in(pool, next_check_ms(pool, f, good && held == NULL));
	route_choose(pool);
}

bool route_configure(const struct pool *pool, const struct pool_server *server,
	const char *database, const char *options, struct pgc *conn)
{
	const struct pooler_settings *set = &pool->pooler->set;
	const char *const words[][2] = { { "host", server->host }, { "port", server->port },
		{ "user", set->user }, { "password", set->password }, { "dbname", database },
		{ "sslmode", set->sslmode }, { "sslrootcert", set->sslrootcert },
		{ "sslcert", set->sslcert }, { "sslkey", set->sslkey }, { "options", options },
		{ "gssencmode", "disable" }, { "application_name", "pgregent pooler check" } };
	struct pgc_params params = { .count = 0 };
	bool ok = true;
	for (unsigned i = 0; ok && i < ARRAY_LEN(words); i++)
		ok = !pgc_knows(words[i][0]) || pgc_params_set(&params, words[i][0], words[i][1]);
	conn->names = http_dns(pool->pooler->g->http);
	ok = ok && pgc_configure(conn, &params);
	pgc_params_done(&params);
	return ok;
}

static void check(struct loop *l, void *arg)
{
	struct pool *pool = arg;
	struct route *r = &pool->route;
	struct err err = ERR_INIT;
	(void)l;
	if (!pool_wanted(pool) || r->checked.member[0] == '\0' || pgc_busy(&r->conn))
		return;
	/* A login could only fail, and leave a FATAL in the log of a new cluster. */
	if (auth_role_is_coming(pool->pooler) &&
		str_eq(r->checked.member, pool->pooler->g->welcome.name)) {
		check_in(pool, CHECK_MS);
		return;
	}
	r->in_doubt = same_server(&r->server, &r->checked);
	const struct pooler_settings *set = &pool->pooler->set;
	const char *sql = set->limit_connections || set->list_databases ? CHECK_WITH_DATABASES_SQL
									: CHECK_SQL;
	if ((r->conn.state == PGC_CLOSED &&
		    !route_configure(pool, &r->checked, pool->pooler->pg->database, CHECK_OPTIONS,
			    &r->conn)) ||
		pgc_exec_prepared(&r->conn, "route", sql, clock_boot_ms() + CHECK_TIMEOUT_MS,
			on_checked, pool, &err) != ERR_OK)
		check_in(pool, CHECK_MS);
}

static void on_connection_lost(void *arg)
{
	struct pool *pool = arg;
	pool->route.in_doubt = true;
	check_in(pool, 0);
}

void route_init(struct pool *pool)
{
	pgc_init(&pool->route.conn, &pool->pooler->g->loop, "pooler check");
	pool->route.conn.on_idle_lost = on_connection_lost;
	pool->route.conn.on_idle_lost_arg = pool;
}

void route_recheck(struct pool *pool)
{
	struct route *r = &pool->route;
	if (!pool_wanted(pool)) {
		r->known = r->usable = r->is_locked_out = false;
		r->login_error[0] = r->avoided[0] = r->checked.member[0] = '\0';
	}
	begin_checking(pool, &r->checked);
	route_choose(pool);
}
