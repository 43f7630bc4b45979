/* The demotion task stops PostgreSQL and, depending on the mode, releases the leader key. Worker
 * process. */
#pragma once
#include "worker/server/task/task.h"

struct seq_demote *demotion_new(struct server *srv); /* NULL = no memory */
/* Prepares srv->demotion and returns its coroutine, which the caller starts with demote_step(). */
struct co *demote_prepare(struct server *srv, const struct task_order *o);
void demote_step(struct co *co);
