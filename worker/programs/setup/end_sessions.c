/* Ends the sessions that a removed node or site has opened with its certificates. PostgreSQL checks
 * a certificate only at the login. pgregent-setup. */
#include <stdio.h>
#include <string.h>

#include "common/config/sections/pooler.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"
#include "worker/programs/etcd/managed/authorities.h"
#include "worker/programs/setup/setup.h"

#define END_MS	20000
#define POLL_MS 100

/* $1: the addresses of the remaining nodes. $2 and $3: the name and the address of the removed one.
 *
 * A node has the authority's key and can issue any name, so the issuer counts too; PostgreSQL shows
 * it from 12 on. A pooler also presents its certificate for the applications, which log in with
 * their passwords. Those sessions are matched by the removed address only, because a remaining node
 * may connect from an address other than its own. Such a node connects again at once, so only
 * sessions that are older than this one count. */
static const char sql[] =
	"SELECT pid, pg_terminate_backend(pid) FROM pg_stat_activity JOIN pg_stat_ssl s USING "
	"(pid),"
	" coalesce(to_json(s)->>'client_dn', to_json(s)->>'clientdn') AS subject"
	" WHERE backend_start < (SELECT backend_start FROM pg_stat_activity"
	" WHERE pid = pg_backend_pid()) AND CASE"
	" WHEN subject = '/CN=" CLIENT_NAME "' AND application_name = $2 THEN true"
	" WHEN client_addr = ANY ($1::inet[]) THEN false"
	" WHEN subject = '/CN=" POOLER_DEFAULT_USER "' AND usename <> '" POOLER_DEFAULT_USER "'"
	" THEN client_addr = $3::inet"
	" ELSE subject IN ('/CN=" CLIENT_NAME "', '/CN=" POOLER_DEFAULT_USER "')"
	" OR to_json(s)->>'issuer_dn' LIKE '/CN=pgregent clients %' END";

static void add_hosts(const json_t *site, struct buf *out)
{
	const char *name;
	json_t *node;
	json_object_foreach(json_object_get(site, "nodes"), name, node)
	{
		if (json_path_str(node, "host") != NULL)
			buf_addf(out, ",%s", json_path_str(node, "host"));
	}
}

/* pg_terminate_backend only sends a signal, so the query is repeated until it finds no session. */
static enum err_code terminate(PGconn *conn, const char *const arguments[3], struct err *err)
{
	for (struct wait w = wait_begin(END_MS, POLL_MS);;) {
		PGresult *rows = sql_run_params(conn, sql,
			(struct sql_params){ .values = arguments, .count = 3 }, SQL_SHORT_MS);
		const char *why = sql_error(conn);
		bool ended = PQresultStatus(rows) == PGRES_TUPLES_OK && PQntuples(rows) == 0;
		enum err_code rc = ERR_OK;
		if (PQresultStatus(rows) != PGRES_TUPLES_OK)
			rc = err_set(err, ERR_STATE, 0, "%.*s", (int)strcspn(why, "\n"), why);
		else if (!ended && !wait_more(&w))
			rc = err_set(err, ERR_STATE, 0,
				"the session with pid %s still runs %d s after pg_terminate_backend",
				PQgetvalue(rows, 0, 0), END_MS / 1000);
		PQclear(rows);
		if (ended || rc != ERR_OK)
			return rc;
		alive_say(ALIVE_S);
	}
}

enum err_code end_sessions(const struct setup *s, const json_t *registry, const char *server,
	const char *leaving, struct err *err)
{
	AUTO(buf) hosts = BUF_INIT(4096);
	buf_adds(&hosts, "{127.0.0.1,::1");
	add_hosts(registry, &hosts);
	add_hosts(json_object_get(registry, "site"), &hosts);
	buf_adds(&hosts, "}");
	const json_t *left = json_object_get(json_object_get(registry, "left"), leaving);
	const char *const arguments[] = { buf_str(&hosts), leaving, json_path_str(left, "host") };

	const json_t *node = registry_node(registry, server);
	char port[16];
	snprintf(port, sizeof(port), "%lld", (long long)json_path_int(node, "postgres"));
	const char *role = json_is_true(json_object_get(registry, "adopted"))
				   ? ADMIN_ROLE
				   : json_path_str(registry, "superuser");
	PGconn *conn = node_login(s, json_path_str(node, "host"), port, role, NULL);
	const char *why = sql_error(conn);
	enum err_code rc = PQstatus(conn) == CONNECTION_OK ? terminate(conn, arguments, err)
							   : err_set(err, ERR_NOTFOUND, 0, "%.*s",
								     (int)strcspn(why, "\n"), why);
	PQfinish(conn);
	return rc;
}
