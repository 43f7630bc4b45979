/* Runs a clone, which clears the data directory, once there is evidence that the data may go
 * (common/model/irreversible.def). Worker process. */
#pragma once
#include "worker/postgres/operations/clone/bootstrap.h"
#include "worker/postgres/operations/identify.h"
#include "worker/server/task/task.h"

struct clone_gate {
	struct co co;
	struct server *srv;
	struct seq_clone *clone;
	enum irreversible_step step;
	struct evidence evidence;
	struct seq_divergence_check check;
	struct seq_control control;
	bool rebuilds; /* for pgregentctl reinit --from-remote */
	struct seq_identify identify;
	int64_t until_ms;
};

/* The caller has prepared `clone`, which must outlive the gate. */
void clone_gate_init(struct clone_gate *g, struct server *srv, const struct task_order *o,
	struct seq_clone *clone);
void clone_gate_step(struct co *co);
