/* Carries out the plan of a rolling restart, step by step. Part of pgregentctl. */
#pragma once
#include "common/status/rolling.h"
#include "ctl/ctl.h"
#include "ctl/commands/restart/plan.h"

struct rolling_run {
	struct ctl *c;
	const char *scope;
	struct rolling_options options;
	struct rolling_cluster first, now;
	struct rolling_plan plan;
	int64_t step_ms;	   /* the limit of each wait */
	const char *start_timeout; /* --timeout, for a leader that restarts in place; may be NULL */
	bool terminates;	   /* --terminate-transactions */
	char owner[ROLLING_OWNER_BYTES], step[ROLLING_STEP_BYTES];
	char leader[LIMIT_NAME]; /* any other leader stops the run */
	char nosync[LIMIT_NAME]; /* the member that is asked to show that tag; "" = none */
	bool has_lock;		 /* a member has confirmed it */
	bool now_is_stale;	 /* the last survey failed */
	int64_t renewed_ms;
	unsigned steps_done;
	char failure[ROLLING_TEXT_BYTES], culprit[LIMIT_NAME];
};

/* Reserves the members, or renews that. False: r->failure has the reason. */
MUST_USE bool rolling_reserve(struct rolling_run *r);
/* Records the end on the members, and releases them. phase: finished, stopped or refused. */
void rolling_release(struct rolling_run *r, const char *phase, const char *text);
/* Reads r->now. False: r->now_is_stale, and out_error has the reason. */
bool rolling_survey(struct rolling_run *r, struct buf *out_error);
void rolling_describe_step(const struct rolling_run *r, unsigned index, struct buf *out);
/* False: r->failure has the reason, and r->culprit may name a member. */
MUST_USE bool rolling_run_steps(struct rolling_run *r);
