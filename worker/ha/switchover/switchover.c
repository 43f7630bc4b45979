/* The leader's part of a manual switchover or failover (rule E-M). */
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/switchover/switchover.h"

/* The capitalized name of the request, as Patroni's log line has it. */
static const char *title_word(const struct step *s)
{
	return s->c->failover_leader[0] != '\0' ? "Switchover" : "Manual Failover";
}

bool switchover_demote(struct step *s)
{
	struct ha_action *a = plan_demote(s, DEMOTE_GRACEFUL);
	a->task.force = s->v->task != TASK_NONE;
	/* A switchover keeps the leader key if no candidate gets the shutdown checkpoint (S15). A
	 * manual failover, and a standby leader, release the key in any case. */
	a->task.demote.release_regardless = s->c->failover_leader[0] == '\0' || s->standby;
	successors_name(s, a);
	return plan_done(s, RULE_E_M, "%s: demoting myself", failover_request_name(s));
}

bool switchover_begin(struct step *s, enum poll_use use)
{
	const struct cluster *c = s->c;
	if (!c->failover_present || (s->paused && !s->primary))
		return false;
	/* If this leader is not promoted yet, the switchover waits for the promotion. Only a
	 * primary's shutdown checkpoint can show that a candidate has all commits (X11, S15). A
	 * manual failover before the promotion is handled in outage.c. */
	if (!s->primary && !s->starting && !s->standby)
		return false;
	/* A scheduled request is not removed as stale while it waits for its candidate. */
	bool waits = !s->paused && s->m->switchover.stream_wait_ms != 0 &&
		     s->m->switchover.stream_wait_version == c->failover_version;
	if (!waits && (c->failover_scheduled || c->failover_schedule_bad)) {
		enum due due = schedule_due(s, failover_request_noun(s), c->failover_at_wall_us,
			c->failover_schedule_bad);
		if (due == DUE_STALE)
			failover_request_clear(s);
		if (due != DUE_NOW)
			return false;
	}
	bool mine = c->failover_leader[0] == '\0' || str_eq(c->failover_leader, s->v->name);
	if (!mine) {
		plan_note(s, HA_LOG_WARNING, "%s: leader name does not match: %s != %s",
			failover_request_name(s), c->failover_leader, s->v->name);
	} else if (str_eq(c->failover_candidate, s->v->name)) {
		plan_note(s, HA_LOG_WARNING, "%s: I am already the leader, no need to %s",
			failover_request_name(s), failover_request_noun(s));
	} else if (c->failover_candidate[0] == '\0' && s->paused) {
		plan_note(s, HA_LOG_WARNING,
			"%s is possible only to a specific candidate in a paused state",
			title_word(s));
	} else {
		(void)candidate_begin_wait(s);
		if (candidate_is_expected(s) && candidate_wait(s, "no candidate is ready"))
			return false;
		if (successors_poll(s, use, false))
			return true;
		failover_request_refuse(s);
		return false;
	}
	failover_request_clear(s);
	return false;
}

/* Steps down if the poll has found a candidate that is ready. Returns false if this member remains
 * the leader for now: the request then waits, or is removed. */
bool switchover_polled(struct step *s, bool possible)
{
	if (!s->has_lock || !lease_is_usable(s) || !s->c->failover_present ||
		s->v->task != TASK_NONE)
		return cycle_again(s);
	if (poll_outdated(s))
		return cycle_again(s);
	const char *lack = possible ? candidates_lack(s) : NULL;
	if (possible && lack == NULL)
		return !slots_hold_switchover(s) && switchover_demote(s);
	if (possible && candidate_wait(s, lack))
		return false;
	/* In quorum mode the candidate needs votes from standbys in /sync to win the leader race.
	 * Wait if too few responded: a missing standby will soon respond or leave /sync (X59). */
	if (switchover_lacks_votes(s) &&
		candidate_wait(s, "the candidate does not have enough quorum votes"))
		return false;
	if (possible)
		plan_note(s, HA_LOG_WARNING, "switchover: %s; PostgreSQL is not stopped rule=X50",
			lack);
	failover_request_refuse(s);
	return false;
}
