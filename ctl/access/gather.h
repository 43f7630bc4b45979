/* Collects the status and the events of a whole cluster: from the DCS or from the agent of this
 * node, and from the REST API of every member. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* The assessed status document (common/status/status.h), as a new reference. It works without the
 * DCS as long as one agent responds; otherwise the run ends. scope NULL: the local agent's. */
json_t *gather_status(struct ctl *c, const char *scope);
#define GATHER_ERROR_BYTES 8192
/* The same for a caller that can go on without it. NULL: neither the DCS nor an agent responds. */
json_t *gather_try_status(struct ctl *c, const char *scope, struct buf *out_error);
/* The events of all members, oldest first, with those of the whole cluster listed once. Each has
 * "observer". Members that did not supply theirs are appended to out_missing, which may be NULL, as
 * {"name", "reason"}. */
json_t *gather_events(struct ctl *c, const json_t *status, json_t *out_missing);
