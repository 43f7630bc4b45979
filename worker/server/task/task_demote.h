/* The demotion: stop PostgreSQL, and give the leader key to whoever has its last record. Worker
 * process. */
#pragma once
#include "worker/server/task/task.h"

struct seq_demote *demotion_new(struct server *srv); /* NULL = no memory */
/* The one demotion, made ready to be started with demote_step. */
struct co *demote_prepare(struct server *srv, const struct task_order *o);
void demote_step(struct co *co);
