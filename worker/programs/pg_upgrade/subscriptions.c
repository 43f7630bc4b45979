/* Takes the subscriptions of a version before 17 through the upgrade. pg_upgrade creates them
 * again, but disabled, and without their positions and their tables. Part of pgregent-pgupgrade. */
#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/upgrade.h"

#define OF_THIS_DATABASE                                                                           \
	"subdbid = (SELECT oid FROM pg_database WHERE datname = current_database())"

enum column { NAME, ENABLED, POSITION, TABLES, STATES, STATE_LSNS, COPYING, COLUMN_COUNT };

/* Between the states i and r a table has a slot and a position of its own. */
static const char read_query[] =
	"SELECT subname, subenabled, (SELECT remote_lsn FROM pg_replication_origin_status"
	" WHERE external_id = 'pg_' || s.oid), r.* FROM pg_subscription s, LATERAL"
	" (SELECT array_agg(srrelid), array_agg(srsubstate::text), array_agg(srsublsn),"
	" min(srrelid::regclass::text) FILTER (WHERE srsubstate NOT IN ('i', 'r'))"
	" FROM pg_subscription_rel WHERE srsubid = s.oid) r WHERE " OF_THIS_DATABASE " ORDER BY 1";

/* pg_upgrade keeps the OID of a table, but not that of a subscription. */
static const char write_query[] =
	"WITH s AS (UPDATE pg_subscription SET subenabled = $2 WHERE subname = $1"
	" AND " OF_THIS_DATABASE " RETURNING oid),"
	" r AS (INSERT INTO pg_subscription_rel (srsubid, srrelid, srsubstate, srsublsn)"
	" SELECT s.oid, relid, state::\"char\", lsn"
	" FROM s, unnest($4::oid[], $5::text[], $6::pg_lsn[]) t(relid, state, lsn))"
	" SELECT pg_replication_origin_advance('pg_' || oid, $3) FROM s";

static const char *value_of(const json_t *subscription, enum column column)
{
	return json_string_value(json_array_get(json_object_get(subscription, "row"), column));
}

static void read_database(const json_t *words, const char *database, json_t *out)
{
	PGconn *conn = sql_connect(words, database);
	PGresult *rows = sql_rows(conn, read_query);
	for (int i = 0; i < PQntuples(rows); i++) {
		json_t *row = json_array();
		for (int k = 0; k < COLUMN_COUNT; k++)
			json_array_append_new(
				row, PQgetisnull(rows, i, k)
					     ? json_null()
					     : json_string_nocheck(PQgetvalue(rows, i, k)));
		if (json_array_append_new(out, json_pack("{s:o,s:o}", "database",
						       json_string_nocheck(database), "row", row)) <
			0)
			fail("out of memory");
	}
	PQclear(rows);
	PQfinish(conn);
}

json_t *subscriptions_read(const json_t *words)
{
	json_t *all = json_array();
	PGconn *conn = sql_connect(words, NULL);
	PGresult *names = sql_rows(conn, "SELECT datname FROM pg_database WHERE datallowconn AND "
					 "oid IN (SELECT subdbid FROM pg_subscription) ORDER BY 1");
	for (int i = 0; i < PQntuples(names); i++)
		read_database(words, PQgetvalue(names, i, 0), all);
	PQclear(names);
	PQfinish(conn);
	return all;
}

struct path subscriptions_obstacle(const json_t *all)
{
	json_t *s;
	size_t i;
	json_array_foreach(all, i, s)
	{
		if (value_of(s, COPYING) != NULL)
			return path_of(
				"subscription %s of database %s is still copying the table %s: wait until that has ended, or drop the subscription",
				value_of(s, NAME), json_path_str(s, "database"),
				value_of(s, COPYING));
	}
	return (struct path){ "" };
}

void subscriptions_write(const json_t *words, const json_t *all)
{
	json_t *s;
	size_t i;
	json_array_foreach(all, i, s)
	{
		const char *values[COPYING];
		for (enum column k = NAME; k < COPYING; k++)
			values[k] = value_of(s, k);
		PGconn *conn = sql_connect(words, json_path_str(s, "database"));
		PGresult *rows = sql_run_params(conn, write_query,
			(struct sql_params){ .values = values, .count = COPYING }, WAIT_FOREVER);
		if (PQresultStatus(rows) != PGRES_TUPLES_OK || PQntuples(rows) != 1)
			fail("could not give subscription %s its position: %s", values[NAME],
				PQresultStatus(rows) == PGRES_TUPLES_OK
					? "pg_upgrade has left it out"
					: PQerrorMessage(conn));
		PQclear(rows);
		PQfinish(conn);
	}
}
