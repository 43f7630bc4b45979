/* What makes an application fail while the server is healthy: locks, forgotten transactions, and
 * the settings of its database or role. The query follows that of vitals.c on the same connection.
 * It returns no query text, because conditions are served without authentication. Worker process.
 */
#include <stdio.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"
#include "worker/explain/md5_roles.h"
#include "worker/server/health/checksums.h"

#define XID_AGE_WARNING	  1600000000 /* where VACUUM enters its failsafe mode */
#define XID_AGE_LIMIT	  2144483647 /* from version 14 on */
#define XID_AGE_LIMIT_OLD 2146483647
#define CRASHES_MS	  600000

#define PASSWORD_WATCH_MS	3600000
#define COMMITS_MIN		200 /* before the share of rollbacks means anything */
#define ROLLBACKS_MIN		10
#define ROLLBACKS_PERCENT	20
#define ROLLBACKS_USUAL_PERCENT 5
#define ROLLBACKS_CYCLES	3
#define ROLLBACKS_UNUSUAL_MS	3600000
#define STATISTICS_DELAY_MS	15000 /* an idle session reports its statistics after 10 s */

/* For one row of `a`. Joining the names to all sessions would cost more than reading those. */
#define SESSION_NAMES                                                                              \
	" 'role', pg_get_userbyid(usesysid),"                                                      \
	" 'database', (SELECT datname FROM pg_database WHERE oid = datid)"

/* An open session that could not be opened again. A line with a group, a pattern or a host name may
 * or may not apply, so it counts if it admits the client, and never as the line that rejects it.
 * Roles and databases that no line names are all treated alike, so one stands for them. */
#define HBA_REJECTS                                                                                \
	"WITH r AS (SELECT *, row_number() OVER () AS place FROM pg_hba_file_rules)"               \
	" SELECT json_build_object('role', usename, 'database', datname, 'reason', "               \
	"host(client_addr),"                                                                       \
	" 'state', line_number::text) FROM (SELECT pg_get_userbyid(ids[1]) AS usename,"            \
	" (SELECT datname FROM pg_database WHERE oid = ids[2]), client_addr, ssl"                  \
	" FROM (SELECT min(ARRAY[usesysid, datid]) AS ids, client_addr, ssl FROM a"                \
	" WHERE backend_type = 'client backend' AND client_addr IS NOT NULL"                       \
	" AND usesysid NOT IN (SELECT usesysid FROM roles WHERE oid IS NULL)"                      \
	" AND usesysid IS NOT NULL AND datid IS NOT NULL"                                          \
	" AND application_name NOT LIKE ALL ('{Patroni%,pgregent%}') GROUP BY client_addr, ssl,"   \
	" CASE WHEN pg_get_userbyid(usesysid)::text IN (SELECT unnest(user_name) FROM r)"          \
	" THEN usesysid END, CASE WHEN datid IN (SELECT oid FROM pg_database"                      \
	" WHERE datname::text IN (SELECT unnest(database) FROM r)) THEN datid END) g LIMIT 500) c" \
	" LEFT JOIN LATERAL (SELECT line_number, auth_method FROM r"                               \
	" WHERE type NOT IN ('local', CASE WHEN ssl THEN 'hostnossl' ELSE 'hostssl' END)"          \
	" AND (auth_method <> 'reject' OR type !~ 'gss')"                                          \
	" AND (database && ARRAY['all', datname::text] OR auth_method <> 'reject'"                 \
	" AND array_to_string(database, ' ') ~ '(^| )(same|/)')"                                   \
	" AND (user_name && ARRAY['all', usename::text] OR auth_method <> 'reject'"                \
	" AND array_to_string(user_name, ' ') ~ '(^| )[+/]')"                                      \
	" AND CASE WHEN netmask IS NULL OR address ~ '%' THEN address = 'all' OR auth_method <> "  \
	"'reject'"                                                                                 \
	" WHEN family(client_addr) <> family(netmask::inet) THEN false"                            \
	" ELSE client_addr & netmask::inet = address::inet & netmask::inet END"                    \
	" ORDER BY place LIMIT 1) m ON true WHERE COALESCE(auth_method, 'reject') = 'reject'"      \
	" AND NOT EXISTS (SELECT FROM r WHERE type IS NULL) ORDER BY usename LIMIT 1"

/* A limit below 100 ms without a unit was meant as seconds, and one below 10 ms cancels ordinary
 * work in any case. This session has its own statement_timeout, so the server's comes from its
 * files. */
#define SHORT_TIMEOUT                                                                              \
	"SELECT json_build_object('setting', name, 'ms', substring(value FROM '[0-9]+')::int,"     \
	" 'role', rolname, 'database', datname, 'state', scope) FROM (SELECT name, value, "        \
	"rolname, datname,"                                                                        \
	" 'session' AS scope FROM settings UNION ALL SELECT lower(name), setting, NULL, NULL, "    \
	"NULL"                                                                                     \
	" FROM pg_file_settings WHERE applied) t WHERE name IN ('statement_timeout', "             \
	"'transaction_timeout',"                                                                   \
	" 'idle_in_transaction_session_timeout', 'idle_session_timeout')"                          \
	" AND value ~ '^ *([1-9][0-9]?|[1-9] *ms) *$' ORDER BY scope NULLS FIRST, rolname, "       \
	"datname LIMIT 1"

/* Sessions wait for advisory locks on purpose, and CREATE INDEX CONCURRENTLY waits for virtual
 * transactions without keeping anybody out. pg_locks has waitstart from version 14 on. A small
 * CONNECTION LIMIT is meant to be reached, and a NOLOGIN role without sessions is no longer in use.
 *
 * The planner expects one session where there can be thousands, and the plan is kept while the
 * catalogs grow. So large sets meet in a FULL JOIN, which is never a nested loop. Before version
 * 12, checksum_failures is no column of its view, and refers to the outer query. */
const char activity_query[] =
	"WITH RECURSIVE a AS (SELECT pid, datid, usesysid, xact_start, state_change, backend_start,"
	" clock_timestamp() AS at, backend_type, state, wait_event_type, wait_event, client_addr,"
	" ssl, backend_xid, backend_xmin, application_name, query FROM pg_stat_get_activity(NULL)),"
	" private AS (SELECT oid FROM pg_database"
	" WHERE NOT has_database_privilege('public', oid, 'CONNECT')),"
	" roles AS (SELECT r.oid, rolsuper, rolcanlogin, rolreplication, rolconnlimit, rolname, "
	"u.*,"
	" CASE WHEN n > 0 THEN hashtext(rolpassword) END AS checksum"
	" FROM pg_authid r FULL JOIN (SELECT usesysid, count(*) AS n,"
	" bool_or(datid IN (TABLE private)"
	" AND NOT has_database_privilege(usesysid, datid, 'CONNECT')) AS shut_out,"
	" max(backend_start) FILTER (WHERE client_addr IS NOT NULL) AS logged_in FROM a"
	" WHERE backend_type = 'client backend' AND usesysid IS NOT NULL GROUP BY 1) u"
	" ON usesysid = r.oid),"
	" waiting AS (SELECT * FROM a WHERE backend_type = 'client backend' AND wait_event_type = "
	"'Lock'"
	" AND wait_event NOT IN ('advisory', 'virtualxid')),"
	" first AS (SELECT pid, at - COALESCE((SELECT min((to_jsonb(l)->>'waitstart')::timestamptz)"
	" FROM pg_locks l WHERE l.pid = w.pid AND NOT granted), state_change) AS waited"
	" FROM (SELECT * FROM waiting WHERE at - state_change > '15 s' ORDER BY state_change LIMIT "
	"1) w),"
	" chain AS (SELECT pid, 0 AS depth FROM first WHERE waited > '15 s' UNION ALL"
	" SELECT (pg_blocking_pids(pid))[1], depth + 1 FROM chain WHERE pid > 0 AND depth < 30),"
	" settings AS (SELECT setdatabase, setrole, d.datname, r.rolname,"
	" lower(split_part(s, '=', 1)) AS name, lower(split_part(s, '=', 2) COLLATE \"C\") AS value"
	" FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase"
	" LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) s)"
	" SELECT json_build_object("
	"'lock', (SELECT json_build_object('count', (SELECT count(*) FROM waiting),"
	" 'ms', (SELECT (extract(epoch FROM waited) * 1000)::bigint FROM first), 'pid', "
	"c.pid," SESSION_NAMES ", 'state', COALESCE(a.state, a.backend_type))"
	" FROM chain c LEFT JOIN a USING (pid) WHERE depth > 0 AND c.pid IS NOT NULL"
	" ORDER BY depth DESC LIMIT 1),"
	"'idle', (SELECT json_build_object('count', count(*) OVER (), 'pid', pid," SESSION_NAMES
	", 'ms', (extract(epoch FROM at - state_change) * 1000)::bigint) FROM a"
	" WHERE state = 'idle in transaction' AND backend_type = 'client backend'"
	" AND at - state_change > '2 min' ORDER BY state_change LIMIT 1),"
	"'long', (SELECT json_build_object('pid', pid," SESSION_NAMES
	", 'ms', (extract(epoch FROM at - xact_start) * 1000)::bigint) FROM a"
	" WHERE backend_type = 'client backend' AND at - xact_start > '1 h' ORDER BY xact_start "
	"LIMIT 1),"
	"'read_only', (SELECT json_build_object('count', count(*) OVER (), 'database', datname)"
	" FROM settings WHERE setrole = 0 AND setdatabase <> 0"
	" AND name = 'default_transaction_read_only' AND value ~ '^(on|t|y|1)' ORDER BY datname "
	"LIMIT 1),"
	"'timeout', (" SHORT_TIMEOUT "),"
	"'checksums', (SELECT (SELECT json_build_object('database', datname,"
	" 'count', checksum_failures) FROM pg_stat_database WHERE checksum_failures > 0"
	" ORDER BY checksum_failures DESC LIMIT 1) FROM (SELECT 0 AS checksum_failures) absent),"
	"'statistics_reset', (SELECT date_part('epoch', stats_reset)::text FROM pg_stat_database"
	" WHERE datname = current_database()),"
	"'connection_limits', (SELECT json_object_agg(owner, n) FROM (SELECT 'role ' || rolname AS "
	"owner,"
	" rolconnlimit AS n FROM pg_roles WHERE rolconnlimit >= 0 AND NOT rolsuper UNION ALL"
	" SELECT 'database ' || datname, datconnlimit FROM pg_database WHERE datconnlimit >= 0"
	" ORDER BY n LIMIT 1000) l),"
	"'weak_commit', (SELECT json_build_object('count', count(*) OVER (), 'database', datname,"
	" 'role', rolname) FROM settings WHERE name = 'synchronous_commit'"
	" AND value ~ '^(local|of|f|n|0)' ORDER BY rolname, datname LIMIT 1),"
	"'remote_write', (SELECT json_build_object('database', datname, 'role', rolname)"
	" FROM settings WHERE name = 'synchronous_commit' AND value = 'remote_write'"
	" ORDER BY rolname, datname LIMIT 1),"
	"'password', (SELECT json_build_object('count', count(*) OVER (), 'role', rolname,"
	" 'ms', (extract(epoch FROM rolvaliduntil - now()) * 1000)::bigint) FROM pg_authid"
	" WHERE rolcanlogin AND rolpassword IS NOT NULL"
	" AND rolvaliduntil BETWEEN now() - interval '7 d' AND now() + interval '7 d'"
	" ORDER BY rolvaliduntil LIMIT 1),"
	"'login', (SELECT json_build_object('count', count(*) OVER (), 'role', rolname, 'reason', "
	"why)"
	" FROM (SELECT rolname, CASE"
	" WHEN NOT rolcanlogin THEN 'it has sessions, but is NOLOGIN now'"
	" WHEN rolconnlimit <= COALESCE(n, 0) AND (rolconnlimit = 0 OR rolconnlimit >= 10)"
	" THEN 'its CONNECTION LIMIT of ' || rolconnlimit || ' is reached'"
	" WHEN shut_out OR NOT EXISTS (SELECT FROM pg_database WHERE NOT datistemplate"
	" AND oid NOT IN (TABLE private)) AND NOT rolreplication"
	" AND r.oid NOT IN (SELECT grantee FROM pg_database, aclexplode(datacl)"
	" WHERE NOT datistemplate AND privilege_type = 'CONNECT')"
	" AND NOT EXISTS (SELECT FROM pg_database d"
	" WHERE NOT datistemplate AND has_database_privilege(r.oid, d.oid, 'CONNECT'))"
	" THEN 'it lacks the privilege CONNECT' END AS why FROM roles r"
	" WHERE NOT rolsuper AND (rolcanlogin OR n > 0)) l WHERE why IS NOT NULL ORDER BY rolname "
	"LIMIT 1),"
	"'closed', (SELECT json_build_object('database', datname, 'reason', CASE WHEN datallowconn"
	" THEN 'its CONNECTION LIMIT of ' || datconnlimit || ' is reached'"
	" ELSE 'ALLOW_CONNECTIONS is false' END) FROM pg_database d"
	" WHERE NOT datistemplate AND (NOT datallowconn OR datconnlimit = 0 OR datconnlimit >= 10"
	" AND datconnlimit <= ((SELECT jsonb_object_agg(datid, n) FROM (SELECT datid, count(*) AS n"
	" FROM a WHERE backend_type = 'client backend' AND datid IS NOT NULL GROUP BY 1) u)"
	" ->> d.oid::text)::int) ORDER BY datname LIMIT 1),"
	"'subscriptions', (" SUBSCRIPTIONS_SQL "),"
	"'md5', (" MD5_ROLES_SQL "),"
	"'hba', (" HBA_REJECTS "),"
	"'replication', (SELECT json_build_object('reason', format("
	"'role %I streams WAL now, but has lost %s, so no standby could connect again', rolname,"
	" CASE WHEN rolcanlogin THEN 'REPLICATION' ELSE 'LOGIN' END))"
	" FROM a JOIN pg_roles r ON r.oid = usesysid WHERE backend_type = 'walsender' AND datid IS "
	"NULL"
	" AND NOT (rolcanlogin AND (rolreplication OR rolsuper)) LIMIT 1),"
	"'passwords', (SELECT json_object_agg(rolname,"
	" ARRAY[checksum, (date_part('epoch', logged_in) * 1000)::bigint])"
	" FROM roles WHERE logged_in IS NOT NULL AND oid IS NOT NULL),"
	"'transactions', (SELECT json_object_agg(datname, ARRAY[xact_commit, xact_rollback,"
	" (date_part('epoch', stats_reset) * 1000)::bigint])"
	" FROM pg_stat_database WHERE datname IS NOT NULL),"
	"'inserts', (SELECT json_object_agg(datname, CASE WHEN usesysid IS NULL"
	" THEN json_build_object('rows', tup_inserted) ELSE json_build_object('rows', tup_inserted,"
	" 'role', pg_get_userbyid(usesysid),"
	" 'ago_ms', (date_part('epoch', at - state_change) * 1000)::bigint) END)"
	" FILTER (WHERE datname IS NOT NULL) FROM pg_stat_database"
	" FULL JOIN (SELECT DISTINCT ON (datid) datid, usesysid, at, state_change"
	" FROM a WHERE state LIKE 'idle%' AND state <> 'idle in transaction'"
	" AND query ~* '^[[:space:]]*insert[[:space:]]' AND query !~* 'select|conflict'"
	" AND octet_length(query) < 1000 ORDER BY datid, state_change DESC) i USING (datid)),"
	"'oldest_database', (SELECT json_build_object('database', datname, 'age', "
	"age(datfrozenxid))"
	" FROM pg_database ORDER BY age(datfrozenxid) DESC LIMIT 1),"
	"'oldest_multixact', (SELECT json_build_object('database', datname, 'age', "
	"mxid_age(datminmxid))"
	" FROM pg_database ORDER BY mxid_age(datminmxid) DESC LIMIT 1),"
	"'horizon', (SELECT holder FROM (SELECT greatest(age(xmin), age(catalog_xmin)) AS age,"
	" 'replication slot ' || slot_name AS holder FROM pg_replication_slots UNION ALL"
	" SELECT age(transaction), 'prepared transaction ' || transaction FROM pg_prepared_xacts "
	"UNION ALL"
	" SELECT greatest(age(backend_xid), age(backend_xmin)), 'process ' || pid FROM a) h"
	" WHERE age > 100000000 ORDER BY age DESC LIMIT 1),"
	"'checkpointer', (SELECT pid FROM a WHERE backend_type = 'checkpointer'))";

static int64_t number(const json_t *row, const char *key)
{
	return json_integer_value(json_object_get(row, key));
}

static int64_t counter(const json_t *counters, size_t index)
{
	return json_integer_value(json_array_get(counters, index));
}

/* An error of a statement shows only as a rollback. Some applications end every read with one, so a
 * database counts only if its share of them was small within the last hour. */
static void compare_rollbacks(struct explain *ex, json_t *now)
{
	struct rollbacks *r = &ex->vitals.rollbacks;
	int64_t now_ms = ex->vitals.asked_ms;
	json_t *all_few_ms = json_object();
	bool found = false;
	const char *database;
	json_t *counters;
	json_object_foreach(now, database, counters)
	{
		const json_t *before = json_object_get(r->counters, database);
		int64_t commits = counter(counters, 0) - counter(before, 0),
			rollbacks = counter(counters, 1) - counter(before, 1);
		bool few = counter(counters, 0) >= COMMITS_MIN &&
			   counter(counters, 1) * 100 <=
				   counter(counters, 0) * ROLLBACKS_USUAL_PERCENT;
		int64_t few_ms = few ? now_ms : number(r->few_ms, database);
		json_object_set_new(all_few_ms, database, json_integer(few_ms));
		if (before == NULL || few_ms == 0 || now_ms - few_ms > ROLLBACKS_UNUSUAL_MS ||
			commits < 0 || rollbacks < ROLLBACKS_MIN ||
			rollbacks * 100 < (commits + rollbacks) * ROLLBACKS_PERCENT || found)
			continue;
		found = true;
		utf8_copy(r->database, sizeof(r->database), database);
		r->count = rollbacks;
		r->transactions = commits + rollbacks;
		r->span_ms = now_ms - r->counted_ms;
	}
	json_decref(r->few_ms);
	r->few_ms = all_few_ms;
	if (r->counters != NULL &&
		now_ms - r->counted_ms < ROLLBACKS_CYCLES * ex->g->set.loop_wait_ms)
		return;
	if (!found)
		r->database[0] = '\0';
	json_decref(r->counters);
	r->counters = json_incref(now);
	r->counted_ms = now_ms;
}

/* From version 15 on, a session whose statements all fail before they touch a table reports no
 * rollbacks. But an INSERT with VALUES and without ON CONFLICT either adds a row or has failed. A
 * database counts once it was seen to get rows, which excludes one with only foreign tables. */
static void compare_inserts(struct vitals *v, const json_t *before, json_t *now)
{
	const char *database;
	json_t *row;
	v->inserts.database[0] = '\0';
	json_object_foreach(now, database, row)
	{
		const json_t *was = json_object_get(before, database);
		const char *role = json_path_str(row, "role");
		bool grew = was != NULL && number(row, "rows") != number(was, "rows");
		int64_t grew_ms = grew ? v->asked_ms : number(was, "grew_ms");
		int64_t last_ms = role != NULL ? v->asked_ms - number(row, "ago_ms") : 0;
		/* The first INSERT that ended after the last new row was counted. */
		int64_t first_ms = grew ? 0 : number(was, "first_ms");
		if (first_ms == 0 && grew_ms != 0 && last_ms > grew_ms)
			first_ms = last_ms;
		json_object_set_new(row, "grew_ms", json_integer(grew_ms));
		json_object_set_new(row, "first_ms", json_integer(first_ms));
		if (first_ms == 0 || last_ms - first_ms < STATISTICS_DELAY_MS ||
			v->asked_ms - last_ms > STATISTICS_DELAY_MS)
			continue;
		utf8_copy(v->inserts.database, sizeof(v->inserts.database), database);
		utf8_copy(v->inserts.role, sizeof(v->inserts.role), role);
		v->inserts.span_ms = v->asked_ms - grew_ms;
	}
}

/* PostgreSQL counts no failed logins. What can be seen is that a role in use has got another
 * password, and has opened no session since. Each row has a checksum of the password, and the
 * newest login. */
static void compare_passwords(struct vitals *v, const json_t *before, json_t *now)
{
	const json_t *watched = json_object_get(now, v->password.role);
	const char *role;
	json_t *row;
	if (counter(watched, 1) > v->password.login_ms ||
		v->asked_ms - v->password.changed_ms > PASSWORD_WATCH_MS)
		v->password.role[0] = '\0';
	json_object_foreach(now, role, row)
	{
		const json_t *was = json_object_get(before, role);
		if (was == NULL || counter(was, 0) == counter(row, 0))
			continue;
		utf8_copy(v->password.role, sizeof(v->password.role), role);
		v->password.changed_ms = v->asked_ms;
		v->password.login_ms = counter(row, 1);
	}
}

/* The counter of failures also returns to 0 in a crash, so only a call of pg_stat_reset() in the
 * agent's database ends the record. Before version 15, the first time there is not such a call. */
static void record_checksums(struct explain *ex, const json_t *before, const json_t *now)
{
	const char *was = json_path_str(before, "statistics_reset");
	const char *is = json_path_str(now, "statistics_reset");
	if (ex->vitals.generation != ex->server->host.pg.generation)
		return;
	if (json_path_int(now, "checksums.count") > 0)
		checksums_record(ex->server, json_path_or_empty(now, "checksums.database"),
			json_path_int(now, "checksums.count"));
	else if (is != NULL && !str_eq(was, is) &&
		 number(before, "checkpointer") == number(now, "checkpointer") &&
		 (was != NULL || ex->server->probe.facts.server_version >= 150000))
		checksums_record(ex->server, "", 0);
}

/* The postmaster replaces all of its children after any of them has crashed. */
void activity_take(struct explain *ex, json_t *sample)
{
	struct vitals *v = &ex->vitals;
	int64_t pid = number(sample, "checkpointer");
	compare_passwords(
		v, json_object_get(v->activity, "passwords"), json_object_get(sample, "passwords"));
	compare_inserts(
		v, json_object_get(v->activity, "inserts"), json_object_get(sample, "inserts"));
	record_checksums(ex, v->activity, sample);
	load_count_commits(ex, v->activity, sample);
	json_decref(v->activity);
	v->activity = sample;
	v->activity_ms = v->asked_ms;
	subscriptions_take(ex, json_object_get(sample, "subscriptions"));
	if (pid == 0)
		return;
	/* A standby's statistics say nothing about the application. */
	compare_rollbacks(ex, ex->server->probe.facts.in_recovery
				      ? NULL
				      : json_object_get(sample, "transactions"));
	if (v->checkpointer_pid != 0 && v->checkpointer_pid != pid &&
		v->checkpointer_generation == v->generation) {
		event(ex->g, EVENT_BACKEND_CRASHED, .count = 0);
		v->crashes = v->asked_ms - v->crashed_ms < CRASHES_MS ? v->crashes + 1 : 1;
		v->crashed_ms = v->asked_ms;
	}
	v->checkpointer_pid = pid;
	v->checkpointer_generation = v->generation;
}

static void hold_if_found(struct explain *ex, const char *key, enum entry_id id)
{
	const json_t *row = json_object_get(ex->vitals.activity, key);
	int64_t ms = number(row, "ms");
	if (json_is_object(row))
		condition_holds(&ex->conditions, id, .count = number(row, "count"),
			.pid = number(row, "pid"), .role = json_path_str(row, "role"),
			.database = json_path_str(row, "database"),
			.reason = json_path_str(row, "reason"),
			.setting = json_path_str(row, "setting"),
			.state = json_path_str(row, "state"), .duration_ms = ms < 0 ? -ms : ms);
}

/* Roles that cannot log in at all are named before those that only the pooler keeps out. */
static void detect_md5_passwords(struct explain *ex)
{
	const struct pooler_settings *pooler = &ex->server->pooler->set;
	const char *type = json_path_str(pooler->section, "parameters.auth_type");
	const json_t *row = json_path(ex->vitals.activity, "md5.direct");
	bool pooled = row == NULL && type == NULL && pooler->section != NULL && pooler->use_pg_hba;
	char reason[64];
	if (pooled)
		row = json_path(ex->vitals.activity, "md5.pooled");
	snprintf(reason, sizeof(reason), "%sline %d of pg_hba.conf",
		pooled ? "through the pooler " : "", (int)number(row, "line"));
	if (type != NULL && str_eq_nocase(type, "scram-sha-256")) {
		row = json_path(ex->vitals.activity, "md5.all");
		snprintf(reason, sizeof(reason), "the pooler's auth_type");
	}
	if (row != NULL)
		condition_holds(&ex->conditions, CONDITION_OLD_PASSWORD_REJECTED,
			.role = json_path_str(row, "role"), .count = number(row, "count"),
			.setting = json_path_str(row, "others"), .reason = reason);
}

static void detect_wraparound(struct explain *ex)
{
	const json_t *oldest = json_object_get(ex->vitals.activity, "oldest_database");
	int64_t age = number(oldest, "age");
	int64_t limit = ex->server->probe.facts.server_version >= 140000 ? XID_AGE_LIMIT
									 : XID_AGE_LIMIT_OLD;
	if (age > XID_AGE_WARNING)
		condition_holds(&ex->conditions,
			age >= limit ? CONDITION_WRAPAROUND_STOP : CONDITION_WRAPAROUND_NEAR,
			.count = age, .limit = limit, .database = json_path_str(oldest, "database"),
			.reason = json_path_str(ex->vitals.activity, "horizon"));
	/* At this limit only statements that need a new multixact fail, so it stays a warning. */
	oldest = json_object_get(ex->vitals.activity, "oldest_multixact");
	if (age <= XID_AGE_WARNING && number(oldest, "age") > XID_AGE_WARNING)
		condition_holds(&ex->conditions, CONDITION_WRAPAROUND_NEAR,
			.count = number(oldest, "age"), .limit = limit,
			.database = json_path_str(oldest, "database"),
			.reason = json_path_str(ex->vitals.activity, "horizon"));
}

/* The catalogs are the same on a standby, so only the primary reports what is in them. */
void detect_activity(struct explain *ex)
{
	const struct vitals *v = &ex->vitals;
	if (v->crashes > 1 && clock_boot_ms() - v->crashed_ms < CRASHES_MS)
		condition_holds(&ex->conditions, CONDITION_BACKENDS_CRASH, .count = v->crashes);
	hold_if_found(ex, "idle", CONDITION_IDLE_TRANSACTION);
	hold_if_found(ex, "long", CONDITION_LONG_TRANSACTION);
	if (ex->server->probe.facts.in_recovery)
		return;
	hold_if_found(ex, "lock", CONDITION_LOCK_QUEUE);
	hold_if_found(ex, "read_only", CONDITION_DATABASE_READ_ONLY);
	hold_if_found(ex, "timeout", CONDITION_TIMEOUT_TOO_SHORT);
	hold_if_found(ex, "closed", CONDITION_DATABASE_REFUSES_SESSIONS);
	hold_if_found(ex, "login", CONDITION_ROLE_CANNOT_LOG_IN);
	hold_if_found(ex, "hba", CONDITION_HBA_REJECTS_CLIENTS);
	detect_md5_passwords(ex);
	hold_if_found(ex, "replication", CONDITION_REPLICATION_LOGIN_FAILS);
	/* The agent itself sets the password of the pooler's role. */
	if (v->password.role[0] != '\0' && !str_eq(v->password.role, ex->server->pooler->set.user))
		condition_holds(
			&ex->conditions, CONDITION_PASSWORD_CHANGED, .role = v->password.role);
	if (v->rollbacks.database[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_TRANSACTIONS_FAIL,
			.database = v->rollbacks.database, .count = v->rollbacks.count,
			.limit = v->rollbacks.transactions, .duration_ms = v->rollbacks.span_ms);
	/* A Citus coordinator passes the rows on to its workers. Before version 15, an idle session
	 * may never report its last rows. */
	else if (v->inserts.database[0] != '\0' && !ex->g->set.citus &&
		 ex->server->probe.facts.server_version >= 150000)
		condition_holds(&ex->conditions, CONDITION_INSERTS_FAIL, .role = v->inserts.role,
			.database = v->inserts.database, .duration_ms = v->inserts.span_ms);
	hold_if_found(ex, "password",
		json_integer_value(json_path(v->activity, "password.ms")) > 0
			? CONDITION_PASSWORD_EXPIRES
			: CONDITION_PASSWORD_EXPIRED);
	if (settings_sync_mode(&ex->g->set) != SYNC_OFF)
		hold_if_found(ex, "weak_commit", CONDITION_SOME_COMMITS_NOT_SYNCHRONOUS);
	detect_subscriptions(ex);
	detect_wraparound(ex);
}
