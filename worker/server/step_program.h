/* What the programs pgregent-pgupgrade and pgregent-backup have in common: each run does one step,
 * gets a JSON request, and prints a JSON response. Worker process. */
#pragma once
#include "common/model/cluster_op.h"
#include "worker/server/server.h"

/* The parameters of a connection as the user of that section of postgresql.authentication. */
json_t *step_connection(
	const struct pgctx *p, const char *section, const char *host, const char *port);
/* The document that the program printed, a new reference. It always has "outcome" and "error". */
json_t *step_response(const char *program, const char *output, size_t len, const char *errors);
enum step_outcome step_outcome_of(const json_t *response);
