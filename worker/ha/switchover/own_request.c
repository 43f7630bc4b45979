/* Switchovers that the leader requests itself. /failover has the cause, so that the events and
 * /history do not show them as a user's. */
#include "common/core/utf8.h"
#include "common/model/leaving.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/switchover/switchover.h"

#define LEAVING_RETRY_MS 15000 /* longer than a switchover waits for its candidate */

struct ha_action *switchover_request(struct step *s, const char *cause)
{
	struct ha_action *a = plan_add(s, HA_REQUEST_SWITCHOVER);
	a->request.version = s->c->failover_version;
	utf8_copy(a->request.cause, sizeof(a->request.cause), cause);
	return a;
}

static bool has_successor(const struct step *s)
{
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (may_take_over(s, m, false) && str_eq(m->replication_state, "streaming") &&
			!cluster_is_leaving(s->c, m->name))
			return true;
	}
	return false;
}

void switchover_if_leaving(struct step *s)
{
	int64_t *requested_ms = &s->m->switchover.leaving_requested_ms;
	if (!cluster_is_leaving(s->c, s->v->name) || s->paused || (!s->primary && !s->standby) ||
		s->v->lock != LOCK_HELD || s->v->store != STORE_OK || failover_request_is_open(s) ||
		(*requested_ms != 0 && s->v->now_ms - *requested_ms < LEAVING_RETRY_MS) ||
		!has_successor(s))
		return;
	*requested_ms = s->v->now_ms;
	switchover_request(s, "it is leaving the cluster");
	plan_note(s, HA_LOG_WARNING,
		"requesting a switchover: this leader is leaving the cluster rule=X232");
}
