/* Reads the state of a cluster for a rolling restart, from the DCS and from each member. Part of
 * pgregentctl. */
#pragma once
#include "ctl/ctl.h"
#include "ctl/commands/restart/plan.h"

/* False: the DCS could not be read; out is unchanged, and out_error has the reason. */
MUST_USE bool survey_read(
	struct ctl *c, const char *scope, struct rolling_cluster *out, struct buf *out_error);
/* A member as the functions of rest.c take it; a new reference. */
json_t *survey_address(const struct rolling_member *m);
