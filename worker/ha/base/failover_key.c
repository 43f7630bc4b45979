/* Classifies and removes the manual switchover or failover request in /failover. */
#include "worker/ha/base/base.h"

const char *failover_request_name(const struct step *s)
{
	if (!s->c->failover_present)
		return "failover";
	return s->c->failover_leader[0] != '\0' ? "switchover" : "manual failover";
}

const char *failover_request_noun(const struct step *s)
{
	return s->c->failover_leader[0] != '\0' ? "switchover" : "failover";
}

/* Whether /failover holds a request that is unscheduled, or due within one loop_wait. A request for
 * a later time has no effect yet: if the leader fails first, an ordinary leader race follows. */
bool failover_request_is_open(const struct step *s)
{
	const struct cluster *c = s->c;
	return c->failover_present &&
	       !(c->failover_scheduled &&
		       (c->failover_at_wall_us - s->v->wall_us) / 1000 > s->set->loop_wait_ms);
}

void failover_request_clear(struct step *s)
{
	plan_note(s, HA_LOG_INFO, "Cleaning up failover key");
	plan_add(s, HA_CLEAR_FAILOVER)->cas.version = s->c->failover_version;
}

bool failover_is_manual(const struct step *s)
{
	const struct cluster *c = s->c;
	return c->failover_present && c->failover_leader[0] == '\0' && !c->failover_scheduled &&
	       !c->failover_schedule_bad && c->failover_candidate[0] != '\0' &&
	       !str_eq(c->failover_candidate, s->v->name);
}

void failover_request_refuse(struct step *s)
{
	plan_note(s, HA_LOG_WARNING, "%s: no healthy members found, %s is not possible",
		failover_request_name(s), failover_request_noun(s));
	failover_request_clear(s);
}

/* Removes from /failover a request for a switchover from this leader to a named candidate, and
 * returns whether there was one. Call it before the leader key is released for a reason other than
 * that switchover. Otherwise the candidate would assume a clean switchover, and could promote
 * without all acknowledged commits (S15, X72). */
bool switchover_remove(struct step *s)
{
	const struct cluster *c = s->c;
	if (!c->failover_present || s->paused || c->failover_candidate[0] == '\0' ||
		!str_eq(c->failover_leader, s->v->name) ||
		str_eq(c->failover_candidate, s->v->name))
		return false;
	plan_add(s, HA_CLEAR_FAILOVER)->cas.version = c->failover_version;
	return true;
}

/* Removes a pending switchover request from /failover before the leader key is released for another
 * reason. Returns true, and ends the HA cycle, while the release must wait for the removal. The
 * wait lasts one loop_wait at most (X72). */
bool switchover_removal_pending(struct step *s)
{
	struct ha_memory *m = s->m;
	bool heard = s->v->store == STORE_OK;
	/* The wait restarts for a new request, and when the DCS becomes reachable again. */
	if (m->failover_key.void_version != s->c->failover_version ||
		m->failover_key.void_since_ms == 0 || (m->failover_key.void_unheard && heard)) {
		m->failover_key.void_version = s->c->failover_version;
		m->failover_key.void_since_ms = s->v->now_ms;
	}
	m->failover_key.void_unheard = !heard;
	if (s->v->now_ms - m->failover_key.void_since_ms >= s->set->loop_wait_ms ||
		!switchover_remove(s))
		return false;
	plan_wake(s, m->failover_key.void_since_ms + s->set->loop_wait_ms);
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, RULE_X72,
		"%s: removing the request, the leader key is being released for another reason",
		failover_request_name(s));
}

/* After a DCS failure, gives switchover_removal_pending() another loop_wait to remove the request
 * from /failover. This happens only once per request. Otherwise a DCS that always fails the removal
 * would block the release of the leader key. */
void switchover_removal_failed(struct step *s)
{
	struct ha_memory *m = s->m;
	if (m->failover_key.void_repeated_version == m->failover_key.void_version)
		return;
	m->failover_key.void_repeated_version = m->failover_key.void_version;
	m->failover_key.void_unheard = true;
}

/* Removes a switchover request that arrives while PostgreSQL is stopping for another reason. In a
 * switchover the leader keeps its key until the candidate has received the shutdown checkpoint. The
 * demotion in progress does not wait for that, so the candidate could lack commits (X72). */
void switchover_remove_late(struct step *s)
{
	struct ha_memory *m = s->m;
	const struct cluster *c = s->c;
	bool asked = m->failover_key.void_version == c->failover_version &&
		     m->failover_key.void_since_ms != 0 &&
		     s->v->now_ms - m->failover_key.void_since_ms < s->set->loop_wait_ms;
	bool mine = lease_is_usable(s) || str_eq(c->leader, s->v->name);
	/* A demotion that began for a manual failover may lose WAL, so it cannot serve a switchover
	 * request, even one for the same candidate. */
	bool weaker = m->demote.for_failover && c->failover_leader[0] != '\0';
	bool for_them = m->demote.mode != DEMOTE_SHUTDOWN && !weaker &&
			str_eq(c->failover_candidate, m->demote.candidate);
	if (s->v->task != TASK_DEMOTE || !mine || asked || for_them || !switchover_remove(s))
		return;
	m->failover_key.void_version = c->failover_version;
	m->failover_key.void_since_ms = s->v->now_ms;
	plan_note(s, HA_LOG_WARNING,
		"%s: removing the request for %s, PostgreSQL is stopping for another reason already rule=X72",
		failover_request_name(s), c->failover_candidate);
}

void failover_request_undone(struct step *s)
{
	s->m->failover_key.undone_ms = s->v->now_ms;
}
