/* What makes an application fail while the server is healthy: locks, forgotten transactions, and
 * the settings of its database or role. The query follows that of vitals.c on the same connection.
 * It reads no query text, because conditions are served without authentication. Worker process. */
#include <stdio.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"

#define XID_AGE_WARNING	  1600000000 /* where VACUUM enters its failsafe mode */
#define XID_AGE_LIMIT	  2144483647 /* from version 14 on */
#define XID_AGE_LIMIT_OLD 2146483647
#define CRASHES_MS	  600000

/* Sessions wait for advisory locks on purpose, and CREATE INDEX CONCURRENTLY waits for virtual
 * transactions without keeping anybody out. pg_locks has waitstart from version 14 on. A small
 * CONNECTION LIMIT is meant to be reached, and a NOLOGIN role without sessions is no longer in use.
 */
const char activity_query[] =
	"WITH RECURSIVE a AS (SELECT *, clock_timestamp() AS at FROM pg_stat_activity),"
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
	" lower(split_part(s, '=', 1)) AS name, lower(split_part(s, '=', 2)) AS value"
	" FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase"
	" LEFT JOIN pg_roles r ON r.oid = setrole, unnest(setconfig) s)"
	" SELECT json_build_object("
	"'lock', (SELECT json_build_object('count', (SELECT count(*) FROM waiting),"
	" 'ms', (SELECT (extract(epoch FROM waited) * 1000)::bigint FROM first), 'pid', c.pid,"
	" 'role', a.usename, 'database', a.datname, 'state', COALESCE(a.state, a.backend_type))"
	" FROM chain c LEFT JOIN a USING (pid) WHERE depth > 0 AND c.pid IS NOT NULL"
	" ORDER BY depth DESC LIMIT 1),"
	"'idle', (SELECT json_build_object('count', count(*) OVER (), 'pid', pid, 'role', usename,"
	" 'database', datname, 'ms', (extract(epoch FROM at - state_change) * 1000)::bigint) FROM a"
	" WHERE state = 'idle in transaction' AND backend_type = 'client backend'"
	" AND at - state_change > '2 min' ORDER BY state_change LIMIT 1),"
	"'long', (SELECT json_build_object('pid', pid, 'role', usename, 'database', datname,"
	" 'ms', (extract(epoch FROM at - xact_start) * 1000)::bigint) FROM a"
	" WHERE backend_type = 'client backend' AND at - xact_start > '1 h' ORDER BY xact_start "
	"LIMIT 1),"
	"'read_only', (SELECT json_build_object('count', count(*) OVER (), 'database', datname)"
	" FROM settings WHERE setrole = 0 AND setdatabase <> 0"
	" AND name = 'default_transaction_read_only' AND value ~ '^(on|t|y|1)' ORDER BY datname "
	"LIMIT 1),"
	"'weak_commit', (SELECT json_build_object('count', count(*) OVER (), 'database', datname,"
	" 'role', rolname) FROM settings WHERE name = 'synchronous_commit'"
	" AND value ~ '^(local|of|f|n|0)' ORDER BY rolname, datname LIMIT 1),"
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
	" WHEN shut_out OR NOT rolreplication AND NOT EXISTS (SELECT FROM pg_database d"
	" WHERE NOT datistemplate AND has_database_privilege(r.oid, d.oid, 'CONNECT'))"
	" THEN 'it lacks the privilege CONNECT' END AS why"
	" FROM pg_authid r LEFT JOIN (SELECT usesysid, count(*) AS n,"
	" bool_or(NOT has_database_privilege(usesysid, datid, 'CONNECT')) AS shut_out FROM a"
	" WHERE backend_type = 'client backend' GROUP BY 1) u ON usesysid = r.oid"
	" WHERE NOT rolsuper AND (rolcanlogin OR n > 0)) l WHERE why IS NOT NULL ORDER BY rolname "
	"LIMIT 1),"
	"'oldest_database', (SELECT json_build_object('database', datname, 'age', "
	"age(datfrozenxid))"
	" FROM pg_database ORDER BY age(datfrozenxid) DESC LIMIT 1),"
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

/* The postmaster replaces all of its children after any of them has crashed. */
void activity_take(struct explain *ex, json_t *sample)
{
	struct vitals *v = &ex->vitals;
	int64_t pid = number(sample, "checkpointer");
	json_decref(v->activity);
	v->activity = sample;
	if (pid == 0)
		return;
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
			.state = json_path_str(row, "state"), .duration_ms = ms < 0 ? -ms : ms);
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
	hold_if_found(ex, "login", CONDITION_ROLE_CANNOT_LOG_IN);
	hold_if_found(ex, "password",
		json_integer_value(json_path(v->activity, "password.ms")) > 0
			? CONDITION_PASSWORD_EXPIRES
			: CONDITION_PASSWORD_EXPIRED);
	if (settings_sync_mode(&ex->g->set) != SYNC_OFF)
		hold_if_found(ex, "weak_commit", CONDITION_SOME_COMMITS_NOT_SYNCHRONOUS);
	detect_wraparound(ex);
}
