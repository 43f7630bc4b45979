/* The one background task. Worker process. */
#pragma once
#include "worker/server/server.h"

/* What a plan orders, with what belongs to it in the plan: a task that has to wait for the end of
 * another one begins when the plan is gone. */
struct task_order {
	struct ha_task_args args;
	char rule[16];
	char cause[CAUSE_BYTES]; /* the line of that decision */
	char names[LIMIT_MEMBERS][LIMIT_NAME];
	unsigned name_count;
};

struct tasks *tasks_new(struct server *srv); /* NULL = no memory */
void task_start(struct server *srv, const struct task_order *o);
/* For the restart that begins now: transactions that hold up the poolers are terminated. */
void task_restart_terminates(struct server *srv, bool terminates);
void task_cancel(struct server *srv);
bool task_is_cancelled(const struct server *srv);
void task_told(struct server *srv); /* the rules have seen the end of the last one */
/* Whom a name stands for, and where it is now; false = no address. */
bool task_target_of(struct server *srv, const char *name, struct pg_target *out);
