/* The syntax of pg_hba.conf and pg_ident.conf. Pure; the worker and pgregentctl use it. It reports
 * only what every supported PostgreSQL on Linux rejects. */
#pragma once
#include "common/config/validate/validate.h"

/* Checks one rule, with continuation lines already joined. what: SCHEMA_PG_HBA or SCHEMA_PG_IDENT.
 * False: why has the cause, which quotes no option, because an option may hold a password. */
MUST_USE bool auth_line_ok(enum schema_pg what, const char *line, struct buf *why);
/* Reports each wrong rule of a list of lines or a block of text. A wrong rule of pg_hba is an error
 * for --validate-config, because PostgreSQL would not start. All other findings are warnings. */
void auth_lines_check(
	struct validate *v, enum schema_pg what, const char *path, const json_t *value);
