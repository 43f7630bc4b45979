/* What the programs pgregent-pgupgrade and pgregent-backup have in common: each run does one step,
 * gets a JSON request, and prints a JSON response. Worker process. */
#pragma once
#include "common/model/cluster_op.h"
#include "common/model/step_fields.h"
#include "worker/server/server.h"

/* Returns libpq parameters with the credentials from postgresql.authentication.<section>. */
json_t *step_connection(
	const struct pgctx *p, const char *section, const char *host, const char *port);
/* Parses the program's output and returns a new reference, which always has "outcome" and "error".
 * Invalid output gives the outcome "try_again". */
json_t *step_response(const char *program, const char *output, size_t len, const char *errors);
enum step_outcome step_outcome_of(const json_t *response);
