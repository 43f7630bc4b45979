/* Tells which members a change of the dynamic configuration does not reach. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* patch has the changed keys, as for PATCH /config. Adds a line for each key and source that a
 * member prefers, and one for the members that could not be asked. */
void overrides_warn(struct ctl *c, const char *scope, const json_t *patch, struct buf *out);
