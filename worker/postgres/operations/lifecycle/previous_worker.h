/* What an earlier worker left for this one: asked once, before the first file is written for a
 * server that runs already. Worker process. */
#pragma once
#include "worker/postgres/pgctx.h"

struct seq_found {
	struct co co;
	struct pgctx *p;
};
void seq_found_step(struct co *co);
