/* The SQL of the coordinator's steps. Worker process. */
#include <stdlib.h>

#include "common/core/str.h"
#include "worker/citus/parts.h"
#include "worker/postgres/client/sql_text.h"

/* A backend does not notice a closed connection while it waits for a lock or for a worker. So the
 * backends of earlier connections, also those of a previous worker, are terminated first. */
static const char load_sql[] =
	"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()"
	" AND usename = session_user AND application_name = current_setting('application_name');"
	" SELECT nodeid, groupid, nodename, nodeport, noderole = 'primary',"
	" noderole = 'primary' AND groupid <> 0 AND isactive AND hasmetadata AND NOT metadatasynced"
	" FROM pg_catalog.pg_dist_node ORDER BY nodeid";
enum { COL_ID, COL_GROUP, COL_HOST, COL_PORT, COL_PRIMARY, COL_UNSYNCED, COL_COUNT };

static int number_at(const PGresult *rows, int row, int column)
{
	return (int)strtol(PQgetvalue(rows, row, column), NULL, 10);
}

bool statement_take_rows(const PGresult *rows, struct citus_table *out)
{
	if (PQnfields(rows) != COL_COUNT || PQntuples(rows) > CITUS_ROWS_MAX)
		return false;
	out->count = 0;
	for (int i = 0; i < PQntuples(rows); i++) {
		struct citus_row *row = &out->rows[out->count++];
		*row = (struct citus_row){ .id = number_at(rows, i, COL_ID),
			.group = number_at(rows, i, COL_GROUP),
			.primary = str_eq(PQgetvalue(rows, i, COL_PRIMARY), "t"),
			.unsynced = str_eq(PQgetvalue(rows, i, COL_UNSYNCED), "t"),
			.address.port = number_at(rows, i, COL_PORT) };
		if (!str_copy(row->address.host, sizeof(row->address.host),
			    PQgetvalue(rows, i, COL_HOST)))
			return false;
	}
	return true;
}

static void add_address(const struct citus_address *a, struct buf *out)
{
	sql_add_literal(out, a->host);
	buf_addf(out, ", %d", a->port);
}

static void change_text(const struct citus_change *c, int64_t cooldown_ms, struct buf *out)
{
	buf_adds(out, "SELECT pg_catalog.");
	if (c->kind == CITUS_UPDATE) {
		buf_addf(out, "citus_update_node(%d, ", c->node);
		add_address(&c->address, out);
		buf_addf(out, ", true, %lld)", (long long)cooldown_ms);
	} else if (c->kind == CITUS_REMOVE) {
		buf_adds(out, "citus_remove_node(");
		add_address(&c->address, out);
		buf_adds(out, ")");
	} else if (c->primary && c->group == CITUS_COORDINATOR) {
		buf_adds(out, "citus_set_coordinator_host(");
		add_address(&c->address, out);
		buf_adds(out, ", 'primary', 'default')");
	} else {
		buf_adds(out, "citus_add_node(");
		add_address(&c->address, out);
		buf_addf(out, ", %d, '%s', 'default')", c->group,
			c->primary ? "primary" : "secondary");
	}
}

void statement_text(const struct citus_step *step, struct buf *out)
{
	switch (step->kind) {
	case CITUS_WAIT: break;
	case CITUS_LOAD: buf_adds(out, load_sql); break;
	case CITUS_BEGIN:
		/* PostgreSQL itself releases the queries if this process is frozen. */
		buf_addf(out,
			"BEGIN ISOLATION LEVEL READ COMMITTED;"
			" SET LOCAL idle_in_transaction_session_timeout = %lld",
			(long long)step->idle_ms);
		break;
	case CITUS_CHANGE: change_text(&step->change, step->cooldown_ms, out); break;
	case CITUS_COMMIT: buf_adds(out, "COMMIT"); break;
	case CITUS_ROLLBACK: buf_adds(out, "ROLLBACK"); break;
	}
}

void statement_describe(const struct citus_change *c, struct buf *out)
{
	buf_addf(out, "the %s ", c->primary ? "primary" : "secondary");
	buf_adds(out, c->kind == CITUS_UPDATE ? "is now " : "");
	buf_add_shown(out, c->address.host);
	buf_addf(out, ":%d", c->address.port);
	buf_adds(out, c->kind == CITUS_ADD	? " was added"
		      : c->kind == CITUS_REMOVE ? " was removed"
						: "");
}
