/* Runs the tasks that the HA rules order, and reports their results to the rules. A task is a
 * long-running operation such as a start, promotion or clone. One runs at a time. Worker
 * process. */
#pragma once
#include "worker/server/server.h"

/* A request to start a task. It holds copies of the HA plan's data, because a task that waits for
 * another task to end starts after the plan has been discarded. */
struct task_order {
	struct ha_task_args args;
	char rule[16];
	char cause[CAUSE_BYTES]; /* the reason that the HA cycle logged for the task */
	char names[LIMIT_MEMBERS][LIMIT_NAME];
	unsigned name_count;
};

struct tasks *tasks_new(struct server *srv); /* NULL = no memory */
void task_start(struct server *srv, const struct task_order *o);
/* Sets whether the restart that is about to begin terminates the transactions that keep the poolers
 * from pausing. */
void task_restart_terminates(struct server *srv, bool terminates);
void task_cancel(struct server *srv);
bool task_is_cancelled(const struct server *srv);
/* Call when an HA cycle has seen srv->task_ended. Clears that field. */
void task_told(struct server *srv);
/* Finds the host and port for a member name, or for HA_TARGET_REMOTE (the upstream of a standby
 * cluster). An empty name gives TARGET_NONE. Returns false if no address is known. */
bool task_target_of(struct server *srv, const char *name, struct pg_target *out);
