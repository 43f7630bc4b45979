/* Starts a standby that fails again and again as an external command, to read the error that ends
 * it. The supervisor does not fence this postmaster, so no client can reach it: it has no TCP
 * address, and its only socket permits no access. Worker process. */
#pragma once
#include "common/model/ha_repair.h"
#include "worker/postgres/operations/wal/controldata_job.h"

struct seq_trial_start {
	struct co co;
	struct pgctx *p;
	int64_t timeout_ms; /* a server that lives so long is stopped */
	/* results */
	bool damage;
	char error[REPAIR_TEXT_BYTES]; /* "" = none was logged */
	/* private */
	struct seq_control control;
};
void seq_trial_start_step(struct co *co);
