/* One endpoint in the syntax of each driver. Only connection_strings.c calls these. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"

#define CONNECTION_STRING_BYTES 32768

struct connection_target {
	const json_t *hosts;
	const char *user, *password, *database;
	bool through_pooler;
	bool shares_session; /* with other clients, in transaction pooling */
	bool one_host, reads, verifies;
	int silence_s;	 /* for a server that accepts no data */
	int statement_s; /* for a response; 0 = no limit */
};

/* Each adds nothing if the driver cannot use the target. */
void connection_for_libpq(struct buf *out, const struct connection_target *t);
void connection_for_jdbc(struct buf *out, const struct connection_target *t);
void connection_for_pgx(struct buf *out, const struct connection_target *t);
void connection_for_npgsql(struct buf *out, const struct connection_target *t);
void connection_for_npgsql_datasource(struct buf *out, const struct connection_target *t);
void connection_for_node(struct buf *out, const struct connection_target *t);
void connection_for_psycopg(struct buf *out, const struct connection_target *t);
void connection_for_asyncpg(struct buf *out, const struct connection_target *t);
void connection_for_sqlalchemy(struct buf *out, const struct connection_target *t);
void connection_for_django(struct buf *out, const struct connection_target *t);
void connection_for_rails(struct buf *out, const struct connection_target *t);
