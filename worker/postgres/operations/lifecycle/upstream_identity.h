/* Asks the server in a stopped standby's primary_conninfo for its system identifier. Worker
 * process. */
#pragma once
#include "worker/postgres/operations/identify.h"
#include "worker/postgres/operations/wal/archive.h"

struct seq_upstream_identity {
	struct co co;
	struct pgctx *p;
	/* results */
	uint64_t system_id; /* 0 = not known */
	struct pg_target upstream;
	/* private */
	struct seq_setting setting;
	struct seq_identify identify;
	struct pgc repl;
};
/* Result false: an upstream may run, but it could not be asked. With a true result and no
 * system_id there is no upstream, or no PostgreSQL responds at its address. */
void seq_upstream_identity_step(struct co *co);
