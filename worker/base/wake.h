/* How a room wakes the turn: something happened, a fact came in, an answer is there. The turn
 * itself (worker/turn.c) decides when it runs. Worker process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/log.h"
#include "common/core/loop.h"
#include "common/core/str.h"
#include "common/model/ha_plan.h"
#include "worker/base/decision_log.h"

struct worker_base;

/* Facts that a decision waits for, for a moment. */
enum turn_fact { FACT_SQL, FACT_FILES };

struct wake {
	struct loop_timer timer; /* the turn's */
	loop_timer_fn run;
	void *run_arg;
	bool wanted;	/* something happened: decide as soon as the facts are in */
	char why[64];	/* the first reason since the last decision, for who reads a core file */
	bool gathering; /* facts were asked for, not all are in */
	bool facts_in;
	bool sql_due, files_due;
	enum ha_await awaiting;	 /* what the last plan waits for */
	struct ha_result result; /* of that */
	int64_t next_run_ms;	 /* planned start of the next cycle */
	struct declog declog;
	char decision[480]; /* the last one, for who asks this agent */
	char problem[480];  /* the one that stands, if it waits for people */
};

/* ---- for every room ---- */

void turn_want(struct worker_base *g, const char *why);	     /* decide soon */
void turn_facts(struct worker_base *g, enum turn_fact fact); /* it came in, or will not come */
/* What the last plan waits for has ended. Without effect when it waits for nothing. */
void turn_result(struct worker_base *g, struct ha_result result);
bool turn_awaits(const struct worker_base *g, enum ha_await what);
/* A log line that may repeat: once in loop_wait. */
void turn_note(struct worker_base *g, enum log_level level, const char *fmt, ...) PRINTF(3, 4);

/* ---- for the turn, and for who asks for its facts ---- */

void wake_init(struct worker_base *g, loop_timer_fn run, void *arg);
void wake_at(struct worker_base *g, int64_t at_ms);
void wake_plan(struct worker_base *g, int64_t next_run_ms); /* the next cycle */
void wake_gather(struct worker_base *g);		    /* facts are asked for now */
void wake_due(struct worker_base *g, bool sql, bool files); /* ... these */
void wake_gathered(struct worker_base *g);		    /* no more of them are waited for */
/* The next HA cycle asks for its facts again, and no longer waits for the earlier responses. */
void wake_forget_facts(struct worker_base *g);
struct ha_result wake_take(struct worker_base *g); /* a decision is made of all that came */
void wake_decided(struct worker_base *g, const char *decision);
void wake_stands(
	struct worker_base *g, const char *problem);	    /* the cycle ends with it; "" = none */
void wake_await(struct worker_base *g, enum ha_await what); /* ... and its plan waits for this */
