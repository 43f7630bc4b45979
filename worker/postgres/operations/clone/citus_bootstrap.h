/* The part of a bootstrap that Citus needs: its database, the extension, and the login with which
 * the nodes connect to each other. Each statement may be repeated. Worker process. */
#pragma once
#include "worker/postgres/pgctx.h"

struct seq_citus_bootstrap {
	struct co co;
	struct pgctx *p;
};
void seq_citus_bootstrap_step(struct co *co);
