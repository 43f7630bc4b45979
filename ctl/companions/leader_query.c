#include "ctl/companions/leader_query.h"

#include "common/core/str.h"
#include "common/ext/sql.h"

#define ANSWER_MS 10000

static const char question[] =
	"SELECT CASE WHEN pg_catalog.pg_is_in_recovery()"
	" THEN GREATEST(pg_catalog.pg_last_wal_receive_lsn(), pg_catalog.pg_last_wal_replay_lsn())"
	" ELSE pg_catalog.pg_current_wal_lsn() END";

enum err_code leader_position(const char *connstring, uint64_t *out_lsn, struct err *err)
{
	enum err_code rc = ERR_OK;
	PGconn *conn = sql_open(connstring, &(struct sql_word){ 0 });
	PGresult *r = sql_run(conn, question, ANSWER_MS);
	if (PQstatus(conn) != CONNECTION_OK)
		rc = err_set(err, ERR_AGAIN, 0, "%.400s", PQerrorMessage(conn));
	else if (r == NULL)
		rc = err_set(err, ERR_TIMEOUT, 0, "no response from the server");
	else if (PQntuples(r) != 1 || !str_to_lsn(PQgetvalue(r, 0, 0), out_lsn))
		rc = err_set(
			err, ERR_PROTO, 0, "could not get the LSN: %.400s", PQerrorMessage(conn));
	PQclear(r);
	PQfinish(conn);
	return rc;
}
