/* reinit --from-remote, for a standby cluster. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"
#include "ctl/terminal/args.h"

void reinit_from_remote(struct ctl *c, const struct args *a);
