/* See shield.h. */
#include "ctl/access/shield.h"

#include <ctype.h>
#include <stdlib.h>

#include "common/core/str.h"
#include "ctl/terminal/fail.h"

/* This query runs with the owner's search_path, so each name and operator has its schema. */
static const char facts_sql[] =
	"SELECT o.rolsuper, u.rolsuper OR (u.oid OPERATOR(pg_catalog.<>) o.oid AND "
	"(u.rolreplication"
	" OR u.rolname OPERATOR(pg_catalog.~) '^pgregent_'::pg_catalog.text)),"
	" pg_catalog.current_setting('search_path'),"
	" pg_catalog.current_setting('standard_conforming_strings'),"
	" pg_catalog.current_setting('server_encoding'), pg_catalog.current_setting('role')"
	" FROM pg_catalog.pg_database d, pg_catalog.pg_roles o, pg_catalog.pg_roles u"
	" WHERE d.datname OPERATOR(pg_catalog.=) pg_catalog.current_database()"
	" AND o.oid OPERATOR(pg_catalog.=) d.datdba"
	" AND u.rolname OPERATOR(pg_catalog.=) coalesce($1::pg_catalog.name, session_user)";
enum fact { OWNER_IS_SUPERUSER, IS_PRIVILEGED, SEARCH_PATH, CONFORMING, ENCODING, ROLE };

static void add_option(struct buf *out, const char *name, const char *value)
{
	buf_addf(out, "-c %s=", name);
	for (const char *c = value; *c != '\0'; c++)
		buf_addf(out, "%s%c", *c == '\\' || isspace((unsigned char)*c) ? "\\" : "", *c);
	buf_adds(out, " ");
}

/* The two settings of strings decide where a literal ends. In a superuser's database the values
 * stay as they are, and the options only keep a later \connect from taking others. */
bool shield_options(PGconn *conn, const char *user, struct buf *out)
{
	PGresult *r = sql_run_params(
		conn, facts_sql, (struct sql_params){ .values = &user, .count = 1 }, SQL_SHORT_MS);
	bool known = PQresultStatus(r) == PGRES_TUPLES_OK && PQntuples(r) == 1;
	bool privileged = !known || str_eq(PQgetvalue(r, 0, IS_PRIVILEGED), "t");
	bool trusted = known && str_eq(PQgetvalue(r, 0, OWNER_IS_SUPERUSER), "t");
	if (privileged) {
		add_option(out, "search_path", trusted ? PQgetvalue(r, 0, SEARCH_PATH) : "");
		add_option(out, "role", trusted ? PQgetvalue(r, 0, ROLE) : "none");
		add_option(out, "standard_conforming_strings",
			trusted ? PQgetvalue(r, 0, CONFORMING) : "on");
	}
	if (privileged && !trusted) {
		add_option(out, "client_encoding", known ? PQgetvalue(r, 0, ENCODING) : "UTF8");
		add_option(out, "local_preload_libraries", "");
	}
	PQclear(r);
	buf_adds(out, getenv("PGOPTIONS") != NULL ? getenv("PGOPTIONS") : "");
	if (out->failed)
		fail("PGOPTIONS and search_path are longer than %d bytes", SHIELD_OPTIONS_BYTES);
	return privileged && !trusted;
}
