/* The one place that says whether a command may run during an operation. The table is
 * operations.def. The worker, pgregent-api, pgregentctl and the commands of pgregent all ask it.
 * The HA rules never do, so an automatic failover waits for nothing. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"

enum operation_phase {
#define PHASE(id, ...) PHASE_##id,
#include "common/model/operations.def"
	PHASE_COUNT,
};

enum cluster_command {
#define COMMAND(id, ...) CMD_##id,
#include "common/model/operations.def"
	CMD_COUNT,
};

#define OPERATIONS_MAX 48

struct operation {
	enum operation_phase phase;
	char subject[LIMIT_NAME]; /* "" = none */
	const char *step;	  /* for the message; borrowed, may be NULL */
};

/* What goes on in a cluster. */
struct operations {
	unsigned count;
	struct operation list[OPERATIONS_MAX];
};

struct cluster;
/* wall_ms: a reader that has not watched the lock passes its time, and skips holders that are long
 * overdue. A worker passes 0, so that its decisions do not depend on the clocks of other nodes. */
void operations_of(const struct cluster *c, bool paused, int64_t wall_ms, struct operations *out);
/* Adds what only this process knows. */
void operations_add(
	struct operations *ops, enum operation_phase phase, const char *subject, const char *step);
bool operations_have(const struct operations *ops, enum operation_phase phase);

struct intent {
	enum cluster_command command;
	const char *member; /* that the command is aimed at; may be NULL */
	const char *run;    /* the rolling restart that asks, which is no obstacle to itself */
};

enum ruling_kind { RULING_ALLOWED = 0, RULING_WARNED, RULING_REFUSED };

struct ruling {
	enum ruling_kind kind;
	char reason[704];   /* without a final period */
	const char *advice; /* one or more sentences */
	char text[896];	    /* both */
};

/* The first refusal, or else the first warning. False: the command is refused. */
bool operations_allow(const struct operations *ops, struct intent intent, struct ruling *out);
enum ruling_kind operation_judge(
	const struct operation *op, struct intent intent, struct ruling *out);

const char *operation_phase_name(enum operation_phase phase);
