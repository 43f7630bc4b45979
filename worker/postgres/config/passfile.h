/* The password file that walreceivers read. Two agents on a node may be configured with the same
 * one, where each replaces what the other wrote. Worker process. */
#pragma once
#include "worker/postgres/pgctx.h"

/* It was written with this content. */
void passfile_written(struct pgctx *p, const struct buf *text);
/* Makes a program of PostgreSQL take the password of this section of postgresql.authentication from
 * the file, even if the agent was started with PGPASSWORD. */
void passfile_give(const struct pgctx *p, const char *section, struct host_cmd *cmd);
/* A standby that receives nothing may have lost it: it is looked at now and then. */
void passfile_keep(struct pgctx *p, const struct pg_sql *f);
