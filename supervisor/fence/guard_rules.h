/* Inside guard_step: what guard.c and guard_events.c share. Nobody else includes it. Supervisor and
 * dead-man. */
#pragma once
#include "common/core/margin.h"
#include "common/core/minmax.h"
#include "supervisor/fence/guard.h"

#define NEVER INT64_MAX

static inline int64_t ttl_of(const struct guard *g)
{
	return g->ttl_ms > 0 ? g->ttl_ms : GUARD_TTL_DEFAULT_MS;
}

static inline bool is_enforced(const struct guard *g)
{
	return g->policy != POLICY_PAUSED || g->pause_enforce || g->short_epoch != 0;
}

static inline int64_t short_fence_ms(const struct guard *g)
{
	return g->short_epoch != 0 ? g->short_until_ms - short_lease_margin_ms(g->short_lease_ms)
				   : NEVER;
}

/* A process of this generation may be running and has not been killed. At the gate too: the
 * dead-man cannot know whether the gate was opened by a supervisor that died right after it. */
static inline bool is_live(const struct guard *g)
{
	return g->pm_state == PG_PROC_STARTING || g->pm_state == PG_PROC_RUNNING ||
	       g->pm_state == PG_PROC_STOPPING;
}

static inline bool is_exempt_standby(const struct guard *g)
{
	return g->kind == PG_START_STANDBY && !g->promote_sent && g->proof_until_ms > 0;
}

/* The only writer of pm_state. A move that is not permitted is a fault of this program, which ends
 * it: whoever is left enforces. reported: what another enforcer says, which may stand for several
 * moves that this process did not see. */
void guard_move(struct guard *g, enum pg_proc_state to, bool reported);
/* Kill it now; the reason is static text. */
void guard_fence(struct guard *g, struct guard_actions *out, const char *reason);
/* The same where the move is made. */
void guard_order_kill(struct guard *g, struct guard_actions *out, const char *reason);
/* Applies one event. NULL, or why it is refused. */
const char *guard_take_event(
	struct guard *g, const struct guard_event *ev, int64_t now_ms, struct guard_actions *out);
