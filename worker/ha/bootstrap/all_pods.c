/* With the Helm chart, volumes can outlive the DCS keys, as when a namespace is created again. Only
 * the pods then know whether a cluster exists, and which volume has its last commit. So no member
 * bootstraps or leads before all pods have reported their data (X370). */
#include "worker/ha/bootstrap/bootstrap.h"

/* A new agent may write its member key just before it has read its data directory. */
#define SETTLE_MS 2000

/* A leader writes /config, and no member deletes it. */
static bool dcs_is_new(const struct step *s)
{
	return s->set->chart_replicas > 1 && s->unlocked && !s->c->config_present;
}

/* The role stays uninitialized during crash recovery. */
static bool has_data(const struct member *m)
{
	return !str_eq(m->role, pg_role_word(PG_ROLE_UNINITIALIZED)) ||
	       m->returning != RETURNING_NO;
}

/* Whether each other pod is empty or can report its LSN. For a member without data they must all be
 * empty, because it must not bootstrap beside a member with data. */
static bool all_reported(const struct step *s)
{
	int64_t count = 1;
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (str_eq(m->name, s->v->name))
			continue;
		if (has_data(m) && (s->v->system_id[0] == '\0' || !str_eq(m->state, "running")))
			return false;
		count++;
	}
	return count >= s->set->chart_replicas;
}

void all_pods_remember(struct step *s)
{
	struct ha_bootstrap_memory *b = &s->m->bootstrap;
	if (!dcs_is_new(s))
		b->new_dcs_ms = 0;
	else if (b->new_dcs_ms == 0)
		b->new_dcs_ms = s->v->now_ms;
	if (!dcs_is_new(s) || !all_reported(s))
		b->all_pods_ms = 0;
	else if (b->all_pods_ms == 0)
		b->all_pods_ms = s->v->now_ms;
}

bool all_pods_awaited(struct step *s)
{
	const struct ha_bootstrap_memory *b = &s->m->bootstrap;
	int64_t until_ms = b->new_dcs_ms + s->set->stopped_leader_timeout_ms;
	if (b->all_pods_ms != 0 && b->all_pods_ms + SETTLE_MS < until_ms)
		until_ms = b->all_pods_ms + SETTLE_MS;
	if (!dcs_is_new(s) || s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	return plan_done(s, RULE_X370,
		"waiting for all %d pods to report their data: the DCS has no cluster, and another volume may have more commits (last_leader_timeout is %d seconds)",
		(int)s->set->chart_replicas, (int)(s->set->stopped_leader_timeout_ms / 1000));
}

/* A worker that has seen a leader remembers who has the commits (D10), and must fail over. */
bool rule_all_pods(struct step *s)
{
	return !s->primary && !s->paused && s->m->seen.leader[0] == '\0' &&
	       !failover_request_is_open(s) && all_pods_awaited(s);
}
