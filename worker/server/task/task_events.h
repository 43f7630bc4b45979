/* Adds the start and end of a task to this member's list of recent events. Keeps the most recent
 * task failure in srv->failure for status reports, until a task succeeds. Worker process. */
#pragma once
#include "worker/server/task/task.h"

const char *task_label(enum ha_task task); /* a noun, such as "base backup" */
void task_record_start(struct server *srv, const struct task_order *order);
/* Call before srv->task is cleared. */
void task_record_end(struct server *srv, const struct co *co);
/* In task.c. Why the first of the recent attempts of pg_rewind failed; "" = none has. */
const char *task_rewind_cause(const struct server *srv);
struct seq_divergence_check;
/* Keeps the result of a check, for the event when a later task discards that WAL. */
void task_note_diverged_wal(struct server *srv, const struct seq_divergence_check *check);
