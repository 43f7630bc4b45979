/* A leader that clients cannot connect to keeps its standbys in /sync (X197). */
#include "worker/ha/sync/sync.h"

#define OWN_CHECK_MS 4000
#define HOLD_MORE_MS 5000 /* extra time for the standbys' service checks, and for polling them */

/* Returns the time until which /sync must stay unchanged; 0 = it may change now. If all standbys
 * have just disconnected, this leader's own address may be unreachable. So /sync is kept until the
 * leader has tested a connection to that address. If the test fails, /sync is kept until the leader
 * has had time to step down. */
int64_t unfit_sync_hold_ms(const struct step *s)
{
	const struct service_facts *f = &s->v->service;
	int64_t alone_ms = s->m->sync.alone_since_ms;
	if (s->m->unfit.cause == UNFIT_ADDRESS)
		return unfit_step_down_ms(s) + HOLD_MORE_MS;
	if (alone_ms != 0 && f->own_address_fails)
		return alone_ms + s->set->primary_outage_timeout_ms / 2 + HOLD_MORE_MS;
	if (alone_ms != 0 && f->own_address_passed_ms != 0 && f->own_address_passed_ms < alone_ms)
		return alone_ms + OWN_CHECK_MS;
	return 0;
}

/* Whether to keep disconnected standbys in /sync, although commits wait for them meanwhile. They
 * may have disconnected because this leader's address is unreachable. The leader must then step
 * down, and only a standby in /sync can take over (X197). */
bool unfit_holds_sync(struct step *s, bool has_voters, bool has_standbys)
{
	if (!has_voters || has_standbys)
		s->m->sync.alone_since_ms = 0;
	else if (s->m->sync.alone_since_ms == 0)
		s->m->sync.alone_since_ms = s->v->now_ms;
	int64_t until_ms = unfit_sync_hold_ms(s);
	if (!has_voters || !unfit_may_step_down(s) || s->v->now_ms >= until_ms)
		return false;
	if (s->m->unfit.cause == UNFIT_ADDRESS || s->v->service.own_address_fails)
		plan_note(s, HA_LOG_WARNING,
			"this member takes no connection at its address: keeping the synchronous standbys, so that one of them can take over rule=X197");
	plan_wake(s, until_ms);
	return true;
}
