/* See other_site.h. */
#include "ctl/other_site.h"

#include <string.h>

#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"
#include "common/model/managed.h"
#include "common/model/session_options.h"

#define QUERY_MS    5000
#define CATCH_UP_MS 15000
#define POLL_MS	    500
#define LAG_BYTES   (64 * 1024 * 1024) /* that a shutdown of the primary can still send */
#define TEXT_BYTES  4096

struct address {
	const char *host, *port;
};

struct position {
	int64_t timeline; /* 0 = not known */
	uint64_t lsn;
};

struct site {
	const char *name;
	char slot[64];	     /* from which it streams as a standby cluster */
	char primary[64];    /* the host; "" = none responds as one */
	bool follows;	     /* a server streams from that slot, or tries to */
	struct position end; /* the furthest of its standbys */
	struct buf silent, refusal;
};

static void site_done(struct site *s)
{
	buf_done(&s->silent);
	buf_done(&s->refusal);
}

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

/* ---- one server ---- */

/* role: "rewind" or "replication". Both log in with the node's certificate at both sites. Returns
 * one row, or NULL with the reason in out_error, which may be NULL. */
static PGresult *ask(const json_t *tree, struct address at, const char *role, const char *sql,
	struct buf *out_error)
{
	const json_t *login = json_object_get(json_path(tree, "postgresql.authentication"), role);
	const struct sql_word words[] = { { "host", at.host }, { "port", at.port },
		{ "dbname", "postgres" }, { "connect_timeout", "3" },
		{ "options", SESSION_OPTIONS },
		{ "replication", str_eq(role, "replication") ? "true" : NULL },
		{ "user", json_path_str(login, "username") },
		{ "sslmode", json_path_str(login, "sslmode") },
		{ "sslrootcert", json_path_str(login, "sslrootcert") },
		{ "sslcert", json_path_str(login, "sslcert") },
		{ "sslkey", json_path_str(login, "sslkey") }, { 0 } };
	PGconn *conn = sql_open(NULL, words);
	PGresult *r = sql_run(conn, sql, QUERY_MS);
	if (PQresultStatus(r) != PGRES_TUPLES_OK || PQntuples(r) != 1) {
		const char *why = sql_error(conn);
		if (out_error != NULL)
			buf_addf(out_error, "%s (%.*s)", at.host, (int)strcspn(why, "\n"), why);
		PQclear(r);
		r = NULL;
	}
	PQfinish(conn);
	return r;
}

static bool responds(struct address at)
{
	const char *keys[] = { "host", "port", "connect_timeout", NULL };
	const char *values[] = { at.host, at.port, "3", NULL };
	return PQpingParams(keys, values, 0) != PQPING_NO_RESPONSE;
}

static struct position position_of(const json_t *tree, struct address at, struct buf *out_error)
{
	struct position p = { 0 };
	PGresult *r = ask(tree, at, "replication", "IDENTIFY_SYSTEM", out_error);
	if (r != NULL && !(PQnfields(r) > 2 && str_to_i64(PQgetvalue(r, 0, 1), &p.timeline) &&
				 str_to_lsn(PQgetvalue(r, 0, 2), &p.lsn)))
		p.timeline = 0;
	PQclear(r);
	return p;
}

static bool is_before(struct position a, struct position b)
{
	return a.timeline != b.timeline ? a.timeline < b.timeline : a.lsn < b.lsn;
}

/* Before PostgreSQL 12 no query shows the slot of a standby that is not connected. */
static void ask_server(const json_t *tree, struct address at, struct site *s)
{
	static const char sql[] = "SELECT pg_catalog.pg_is_in_recovery(),"
				  " pg_catalog.current_setting('primary_slot_name', true)";
	AUTO(buf) error = BUF_INIT(TEXT_BYTES);
	PGresult *r = ask(tree, at, "rewind", sql, &error);
	if (r != NULL && PQgetvalue(r, 0, 0)[0] == 'f') {
		put_copy(s->primary, sizeof(s->primary), at.host);
	} else if (r != NULL) {
		struct position p = position_of(tree, at, &error);
		s->follows |= PQgetisnull(r, 0, 1) || str_eq(PQgetvalue(r, 0, 1), s->slot);
		s->end = is_before(s->end, p) ? p : s->end;
	}
	if (error.len > 0) {
		bool refuses = r != NULL || responds(at);
		struct buf *list = refuses ? &s->refusal : &s->silent;
		buf_addf(list, "%s%s", list->len > 0 ? ", " : "",
			refuses ? buf_str(&error) : at.host);
	}
	PQclear(r);
}

static struct site ask_site(const json_t *tree)
{
	struct site s = { .name = json_path_or_empty(tree, "raft.site.name"),
		.silent = BUF_INIT(TEXT_BYTES),
		.refusal = BUF_INIT(TEXT_BYTES) };
	char hosts[1024], ports[256], *next_host = hosts, *next_port = ports;
	put_copy(s.slot, sizeof(s.slot), json_path_or_empty(tree, "raft.site.slot"));
	put_copy(hosts, sizeof(hosts), json_path_or_empty(tree, "raft.site.standby_cluster.host"));
	put_copy(ports, sizeof(ports), json_path_or_empty(tree, "raft.site.standby_cluster.port"));
	for (const char *host; (host = strsep(&next_host, ",")) != NULL;)
		ask_server(tree, (struct address){ host, strsep(&next_port, ",") }, &s);
	return s;
}

/* The host is "" without a leader. */
static struct address leader_address(const struct view *v, char port[static 24])
{
	const json_t *leader = member_find(v, v->leader);
	put_format(port, 24, "%lld", (long long)json_path_int(leader, "port"));
	return (struct address){ json_path_or_empty(leader, "host"), port };
}

/* ---- the checks ---- */

/* The demotion drops the slot, and with it the WAL that the other site still needs. */
void other_site_check_demotion(struct ctl *c, const struct view *v)
{
	json_auto_t *tree = node_configuration(c, v->scope);
	AUTO(site) s = ask_site(tree);
	char port[24], sql[300];
	if (s.primary[0] != '\0' || !str_is_slot_name(s.slot))
		return;
	put_format(sql, sizeof(sql),
		"SELECT FROM pg_catalog.pg_replication_slots WHERE slot_name = '%s' AND active AND "
		"pg_catalog.pg_current_wal_lsn() - restart_lsn < %d",
		s.slot, LAG_BYTES);
	PGresult *streams = ask(tree, leader_address(v, port), "rewind", sql, NULL);
	if (streams == NULL && s.end.timeline != 0)
		fail("The site %s does not stream from this one, or lags by more than %d MB, so it "
		     "could not be promoted without loss. Wait until it has caught up.",
			s.name, LAG_BYTES / 1024 / 1024);
	if (streams == NULL)
		printf("Warning: the site %s does not respond. The demotion drops its slot, so it "
		       "may "
		       "need a new base backup.\n",
			s.name);
	PQclear(streams);
}

/* Appends why this cluster must not be promoted now. */
static void find_obstacle(
	const json_t *tree, const struct view *v, const struct site *s, struct buf *out)
{
	char port[24], lsn[20];
	struct address leader = leader_address(v, port);
	str_from_lsn(s->end.lsn, lsn);
	if (s->refusal.len > 0)
		buf_addf(out,
			"Could not ask a running server of the site %s whether it is a primary: "
			"%s. "
			"Correct that, or stop its agent.",
			s->name, buf_str(&s->refusal));
	else if (s->end.timeline != 0 && !s->follows)
		buf_addf(out,
			"The site %s has no primary at present, but does not follow this one, and "
			"may "
			"elect a primary at any time. Run demote-cluster there, or stop all its "
			"agents.",
			s->name);
	else if (s->end.timeline != 0 &&
		 (leader.host[0] == '\0' || is_before(position_of(tree, leader, NULL), s->end)))
		buf_addf(out,
			"The site %s has WAL up to %s on timeline %lld, which no standby leader of "
			"this "
			"cluster is known to have. Promote %s again, wait until this cluster "
			"streams, "
			"and repeat the exchange. To give that WAL up, stop all agents of %s "
			"first.",
			s->name, lsn, (long long)s->end.timeline, s->name, s->name);
}

static void print_outcome(const json_t *tree, const struct site *s)
{
	char lsn[20];
	str_from_lsn(s->end.lsn, lsn);
	if (s->silent.len > 0)
		printf("Warning: could not ask %s of the site %s. A primary that runs there causes "
		       "split brain, and commits that only those servers have are lost.\n",
			buf_str(&s->silent), s->name);
	else
		printf("The site %s has no primary, and this cluster has all of its WAL (%s).\n",
			s->name, lsn);
	if (json_object_get(tree, "backup") == NULL)
		printf("This site has no managed backups; pgregent set --backup adds them.\n");
	else
		printf("A standby cluster archives no WAL, so take a backup after the "
		       "promotion.\n");
}

bool other_site_check_promotion(struct ctl *c, const struct view *v)
{
	json_auto_t *tree = node_configuration(c, v->scope);
	if (json_path(tree, "raft.site") == NULL) {
		if (str_starts(json_path_or_empty(v->config, "standby_cluster.primary_slot_name"),
			    SITE_SLOT_PREFIX))
			printf("Warning: the other site is not checked, because it is not linked, "
			       "or "
			       "this user cannot read the node's files.\n");
		return false;
	}
	for (struct wait w = wait_begin(CATCH_UP_MS, POLL_MS);;) {
		AUTO(buf) obstacle = BUF_INIT(2 * TEXT_BYTES);
		AUTO(site) s = ask_site(tree);
		if (s.primary[0] != '\0')
			fail("The site %s has a primary at %s, and a promotion would cause split "
			     "brain. "
			     "Run %s demote-cluster there first. To part the sites for good, run "
			     "pgregent leave --site %s here.",
				s.name, s.primary, c->prog, s.name);
		find_obstacle(tree, v, &s, &obstacle);
		if (obstacle.len == 0) {
			print_outcome(tree, &s);
			return s.silent.len > 0;
		}
		if (!wait_more(&w))
			fail("%s", buf_str(&obstacle));
	}
}
