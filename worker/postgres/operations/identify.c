/* See identify.h. Worker process. */
#include "worker/postgres/operations/identify.h"

#include <stdio.h>

#include "common/core/str.h"
#include "worker/postgres/operations/rewind/branch.h"

#define SQL_MS 5000

bool identify_configure(const struct pgctx *p, struct pgc *conn, const struct pg_target *member)
{
	struct pgc_params params = { .count = 0 };
	bool ok = pgctx_params_remote(p, conn, "replication", "", member->host, member->port) &&
		  pgc_params_copy(&params, &conn->params) &&
		  pgc_params_set(&params, "replication", "true") &&
		  pgc_params_set(&params, "options", NULL) &&
		  (pgc_params_get(&params, "passfile") != NULL || !pgc_knows("passfile") ||
			  pgc_params_set(&params, "passfile", p->pgpass)) &&
		  pgc_configure(conn, &params);
	pgc_params_done(&params);
	return ok;
}

bool identify_has_wal(const struct seq_identify *s, int64_t timeline, uint64_t lsn)
{
	uint64_t end = s->lsn;
	return (timeline == s->timeline ||
		       branch_switch_point(buf_str(&s->history), timeline, &end)) &&
	       lsn <= end;
}

int64_t identify_timeline_at(const struct seq_identify *s, uint64_t lsn)
{
	return branch_timeline_at(buf_str(&s->history), s->timeline, lsn);
}

static bool take_identity(struct seq_identify *s)
{
	const PGresult *res = s->co.res;
	return PQntuples(res) == 1 && PQnfields(res) >= 3 &&
	       str_copy(s->system_id, sizeof(s->system_id), PQgetvalue(res, 0, 0)) &&
	       str_to_i64(PQgetvalue(res, 0, 1), &s->timeline) &&
	       str_to_lsn(PQgetvalue(res, 0, 2), &s->lsn);
}

/* Class 57 is a server that starts or stops. */
bool identify_was_refused(const struct co *co)
{
	return !co->ok && !co->cancelled && co->sqlstate[0] != '\0' &&
	       !str_starts(co->sqlstate, "57");
}

void seq_identify_step(struct co *co)
{
	struct seq_identify *s = (struct seq_identify *)co;
	char sql[64];
	CO_BEGIN(co);
	s->responded = s->refused = false;
	buf_done(&s->history);
	s->history = (struct buf)BUF_INIT(LIMIT_HISTORY_TEXT);
	if (!identify_configure(s->p, s->conn, s->member))
		CO_RETURN(co, false, "connection parameters are too long");
	co_sql(co, s->conn, "IDENTIFY_SYSTEM", NULL, 0, SQL_MS);
	CO_WAIT(co);
	s->responded = co->ok || co->sqlstate[0] != '\0';
	s->refused = identify_was_refused(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	if (!take_identity(s))
		CO_RETURN(co, false, "unexpected result of IDENTIFY_SYSTEM");
	if (s->timeline <= 1)
		CO_RETURN(co, true, "timeline 1 has no history");
	snprintf(sql, sizeof(sql), "TIMELINE_HISTORY %lld", (long long)s->timeline);
	co_sql(co, s->conn, sql, NULL, 0, SQL_MS);
	CO_WAIT(co);
	if (!co->ok || PQntuples(co->res) != 1 || PQnfields(co->res) < 2)
		CO_RETURN(co, false, "TIMELINE_HISTORY: %s", co->note);
	buf_adds(&s->history, PQgetvalue(co->res, 0, 1));
	if (s->history.failed)
		CO_RETURN(co, false, "TIMELINE_HISTORY over %zu bytes", s->history.max);
	CO_END(co);
}
