/* Rewrites PostgreSQL's csvlog and jsonlog in the format of stderr, in which rows.h finds the
 * values of rows. Part of pgregentctl. */
#pragma once
#include "common/core/buf.h"

/* The log may begin or end within a record. What is not a whole record is left out. */
void log_formats_from_csv(const char *log, struct buf *out);
void log_formats_from_json(const char *log, struct buf *out);
