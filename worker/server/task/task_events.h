/* The events of long-running operations, and the failure that is shown until one succeeds. Worker
 * process. */
#pragma once
#include "worker/server/task/task.h"

const char *task_label(enum ha_task task); /* a noun, such as "base backup" */
void task_record_start(struct server *srv, const struct task_order *order);
void task_record_end(struct server *srv, const struct co *co); /* while srv->task is still set */
