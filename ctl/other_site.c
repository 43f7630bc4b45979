/* See other_site.h. */
#include "ctl/other_site.h"

#include <string.h>

#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"

#define QUERY_MS    5000
#define CATCH_UP_MS 15000
#define POLL_MS	    500

struct server {
	enum { SERVER_SILENT, SERVER_STANDBY, SERVER_PRIMARY } is;
	uint64_t lsn;
};

static json_t *node_configuration(struct ctl *c, const char *scope)
{
	if (!c->store)
		source_connect(c, scope);
	return c->store ? json_incref(c->tree) : agent_configuration(c);
}

json_t *other_site_section(struct ctl *c, const char *scope)
{
	json_auto_t *tree = node_configuration(c, scope);
	return json_deep_copy(json_path(tree, "raft.site.standby_cluster"));
}

/* The role for pg_rewind logs in with the node's certificate at both sites. */
static struct server ask_server(const json_t *tree, const char *host, const char *port)
{
	static const char sql[] = "SELECT pg_catalog.pg_is_in_recovery(), "
				  "GREATEST(pg_catalog.pg_last_wal_receive_lsn(),"
				  " pg_catalog.pg_last_wal_replay_lsn())";
	const json_t *login = json_path(tree, "postgresql.authentication.rewind");
	const struct sql_word words[] = { { "host", host }, { "port", port },
		{ "dbname", "postgres" }, { "connect_timeout", "3" },
		{ "user", json_path_str(login, "username") },
		{ "sslmode", json_path_str(login, "sslmode") },
		{ "sslrootcert", json_path_str(login, "sslrootcert") },
		{ "sslcert", json_path_str(login, "sslcert") },
		{ "sslkey", json_path_str(login, "sslkey") }, { 0 } };
	struct server s = { SERVER_SILENT, 0 };
	PGconn *conn = sql_open(NULL, words);
	PGresult *r =
		PQstatus(conn) == CONNECTION_OK ? sql_result_within(conn, sql, QUERY_MS) : NULL;
	if (PQresultStatus(r) == PGRES_TUPLES_OK && PQntuples(r) == 1)
		s.is = PQgetvalue(r, 0, 0)[0] == 'f'		 ? SERVER_PRIMARY
		       : str_to_lsn(PQgetvalue(r, 0, 1), &s.lsn) ? SERVER_STANDBY
								 : SERVER_SILENT;
	PQclear(r);
	PQfinish(conn);
	return s;
}

/* Returns the highest LSN there, and lists the servers that did not respond. */
static uint64_t ask_site(const struct ctl *c, const json_t *tree, struct buf *out_silent)
{
	const json_t *site = json_path(tree, "raft.site");
	const char *name = json_path_or_empty(site, "name");
	char hosts[1024], ports[256], *next_host = hosts, *next_port = ports;
	uint64_t lsn = 0;
	put_copy(hosts, sizeof(hosts), json_path_or_empty(site, "standby_cluster.host"));
	put_copy(ports, sizeof(ports), json_path_or_empty(site, "standby_cluster.port"));
	for (const char *host; (host = strsep(&next_host, ",")) != NULL;) {
		struct server s = ask_server(tree, host, strsep(&next_port, ","));
		if (s.is == SERVER_PRIMARY)
			fail("The site %s has a primary at %s, and a promotion would cause split "
			     "brain. "
			     "Run %s demote-cluster there first. To part the sites for good, run "
			     "pgregent leave --site %s here.",
				name, host, c->prog, name);
		if (s.is == SERVER_SILENT)
			buf_addf(out_silent, "%s%s", out_silent->len > 0 ? ", " : "", host);
		lsn = s.lsn > lsn ? s.lsn : lsn;
	}
	return lsn;
}

static uint64_t leader_lsn(const json_t *tree, const json_t *leader)
{
	char port[24];
	put_format(port, sizeof(port), "%lld", (long long)json_path_int(leader, "port"));
	return ask_server(tree, member_str(leader, "host"), port).lsn;
}

void other_site_check_promotion(struct ctl *c, const struct view *v)
{
	AUTO(buf) silent = BUF_INIT(2048);
	json_auto_t *tree = node_configuration(c, v->scope);
	const json_t *leader = member_find(v, v->leader);
	const char *name = json_path_str(tree, "raft.site.name");
	char text[20];
	if (name == NULL)
		return;
	uint64_t theirs = ask_site(c, tree, &silent);
	str_from_lsn(theirs, text);
	for (struct wait w = wait_begin(CATCH_UP_MS, POLL_MS);
		theirs != 0 && (leader == NULL || leader_lsn(tree, leader) < theirs);) {
		if (!wait_more(&w))
			fail("The site %s has WAL up to %s, which no standby leader of this "
			     "cluster is "
			     "known to have. Promote %s again, wait until this cluster streams, "
			     "and "
			     "repeat the exchange. To give that WAL up, stop %s first.",
				name, text, name, name);
	}
	if (silent.len > 0)
		printf("Warning: could not ask %s of the site %s. A primary that runs there causes "
		       "split brain, and commits that only those servers have are lost.\n",
			buf_str(&silent), name);
	else
		printf("The site %s has no primary, and this cluster has all of its WAL (%s).\n",
			name, text);
}
