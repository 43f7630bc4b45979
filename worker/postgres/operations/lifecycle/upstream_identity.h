/* Asks the server in a stopped standby's primary_conninfo for its system identifier. Worker
 * process. */
#pragma once
#include "worker/postgres/operations/wal/archive.h"

struct seq_upstream_identity {
	struct co co;
	struct pgctx *p;
	/* results */
	uint64_t system_id;
	char host[LIMIT_URL];
	/* private */
	struct seq_setting setting;
	struct pgc repl;
};
/* Result false: there is no upstream, or it has not responded. system_id is 0 then. */
void seq_upstream_identity_step(struct co *co);
