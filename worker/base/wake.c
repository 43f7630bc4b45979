/* See wake.h. Worker process. */
#include "worker/base/wake.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "worker/base/base.h"

void wake_init(struct worker_base *g, loop_timer_fn run, void *arg)
{
	g->wake.run = run;
	g->wake.run_arg = arg;
}

void wake_at(struct worker_base *g, int64_t at_ms)
{
	if (g->wake.run != NULL)
		loop_timer_set(&g->loop, &g->wake.timer, at_ms, g->wake.run, g->wake.run_arg);
}

/* From the loop, not from inside somebody's callback. */
static void wake_now(struct worker_base *g)
{
	wake_at(g, clock_boot_ms());
}

void turn_want(struct worker_base *g, const char *why)
{
	struct wake *k = &g->wake;
	if (!k->wanted)
		snprintf(k->why, sizeof(k->why), "%s", why);
	k->wanted = true;
	if (!k->gathering && k->awaiting == AWAIT_NONE)
		wake_now(g);
}

void turn_facts(struct worker_base *g, enum turn_fact fact)
{
	struct wake *k = &g->wake;
	if (fact == FACT_SQL)
		k->sql_due = false;
	else
		k->files_due = false;
	if (!k->gathering || k->sql_due || k->files_due)
		return;
	wake_gathered(g);
	wake_now(g);
}

void turn_result(struct worker_base *g, struct ha_result result)
{
	if (g->wake.awaiting == AWAIT_NONE)
		return;
	g->wake.result = result;
	g->wake.result.present = true;
	if (!g->wake.gathering)
		wake_now(g);
}

bool turn_awaits(const struct worker_base *g, enum ha_await what)
{
	return g->wake.awaiting == what;
}

/* Events may make a member decide very often; the log stays readable (decision_log.h). What is left
 * out is there at level DEBUG. */
void turn_note(struct worker_base *g, enum log_level level, const char *fmt, ...)
{
	char text[600];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	bool said = declog_note(&g->wake.declog, text, clock_boot_ms(), g->set.loop_wait_ms);
	log_line(said ? level : LOG_DEBUG, "%s", text);
}

void wake_plan(struct worker_base *g, int64_t next_run_ms)
{
	g->wake.next_run_ms = next_run_ms;
}

void wake_gather(struct worker_base *g)
{
	g->wake.gathering = true;
}

void wake_due(struct worker_base *g, bool sql, bool files)
{
	g->wake.sql_due = sql;
	g->wake.files_due = files;
}

void wake_gathered(struct worker_base *g)
{
	g->wake.gathering = false;
	g->wake.facts_in = true;
	g->wake.wanted = true;
}

void wake_forget_facts(struct worker_base *g)
{
	g->wake.gathering = g->wake.facts_in = false;
	wake_now(g);
}

struct ha_result wake_take(struct worker_base *g)
{
	struct ha_result result = g->wake.result;
	memset(&g->wake.result, 0, sizeof(g->wake.result));
	g->wake.wanted = g->wake.facts_in = false;
	return result;
}

void wake_await(struct worker_base *g, enum ha_await what)
{
	g->wake.awaiting = what;
}

void wake_decided(struct worker_base *g, const char *decision)
{
	snprintf(g->wake.decision, sizeof(g->wake.decision), "%s", decision);
}

void wake_stands(struct worker_base *g, const char *problem)
{
	snprintf(g->wake.problem, sizeof(g->wake.problem), "%s", problem);
}
