/* Delays the leader race if this member lacks WAL that the last leader wrote, so that the last
 * leader can return (X81). Also records the reason for each promotion, for /history. */
#include <stdio.h>

#include "common/core/utf8.h"
#include "worker/ha/election/election.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/leader/leader.h"

#define LOOK_SOON_MS  200 /* first interval between LSN checks; local WAL may still be replaying */
#define LOOK_SOON_FOR 2000
#define LOOK_MS	      1000

struct lack {
	char leader[LIMIT_NAME]; /* the member that wrote the missing WAL; "" = unknown */
	char what[160];
};

static const struct history_row *last_promotion(const struct step *s)
{
	return s->c->history_valid && s->c->history_count > 0
		       ? &s->c->history[s->c->history_count - 1]
		       : NULL;
}

static bool lacks_timeline(const struct step *s, struct lack *out)
{
	const struct history_row *last = last_promotion(s);
	int64_t tli = my_timeline(s);
	char lsn[20];
	if (last == NULL || tli == 0 || tli >= cluster_timeline(s->c))
		return false;
	str_from_lsn(last->lsn, lsn);
	memcpy(out->leader, last->new_leader, sizeof(out->leader));
	snprintf(out->what, sizeof(out->what), "timeline %lld from %s on",
		(long long)last->timeline + 1, lsn);
	return true;
}

/* Whether this standby has streamed from the last leader. If so, any WAL that it lacks is ordinary
 * lag, which maximum_lag_on_failover limits, and it does not wait for that leader to return. */
static bool was_there(const struct step *s)
{
	const struct ha_timeline *t = &s->m->timeline;
	/* A worker that started after PostgreSQL may have missed the streaming, so assume it. */
	return (t->followed && str_eq(t->followed_leader, s->m->seen.leader)) ||
	       s->v->proc_started_at_ms < s->m->started_ms;
}

static bool lacks_records(const struct step *s, struct lack *out)
{
	uint64_t mine = my_position(s), last_position = race_last_position(s);
	char from[20], to[20];
	if (!s->c->status_present || mine == 0 || mine >= last_position || was_there(s))
		return false;
	str_from_lsn(mine, from);
	str_from_lsn(last_position, to);
	memcpy(out->leader, s->m->seen.leader, sizeof(out->leader));
	const struct history_row *last = last_promotion(s);
	if (out->leader[0] == '\0' && last != NULL)
		memcpy(out->leader, last->new_leader, sizeof(out->leader));
	snprintf(out->what, sizeof(out->what), "the records from %s to %s", from, to);
	return true;
}

static bool lacks(const struct step *s, struct lack *out)
{
	memset(out, 0, sizeof(*out));
	if (s->standby || !s->v->sql->valid)
		return false;
	return lacks_timeline(s, out) || lacks_records(s, out);
}

static void no_longer_waits(struct step *s)
{
	s->m->timeline.behind_since_ms = 0;
	s->m->timeline.waits_for[0] = '\0';
}

/* Whether this standby's upstream might still send the last leader's WAL. That is so if the
 * upstream is on the cluster's latest timeline, and is assumed if the upstream is unknown. */
static bool upstream_may_feed(const struct step *s)
{
	const struct member *m = cluster_member_peek(s->c, s->v->following);
	return !s->v->follow_known || (m != NULL && m->timeline >= cluster_timeline(s->c));
}

/* Waits up to last_leader_timeout for the last leader if this member lacks its WAL. Example: all
 * members were shut down, and a standby that stopped early returns first. Promoting it would lose
 * the later commits. Synchronous replication and a manual failover skip the wait (X81). */
bool last_leader_awaited(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	struct lack lack;
	int64_t timeout_ms = s->set->last_leader_timeout_ms, now_ms = s->v->now_ms;
	if (timeout_ms <= 0 || s->paused || s->primary || s->sync_active ||
		failover_request_is_open(s) || !lacks(s, &lack)) {
		no_longer_waits(s);
		return false;
	}
	if (t->behind_since_ms == 0)
		t->behind_since_ms = now_ms;
	int64_t until_ms = t->behind_since_ms + timeout_ms;
	if (now_ms >= until_ms)
		return false;
	/* Disconnect from an upstream that is gone or on an old timeline, because it could later
	 * send diverged WAL (X56). */
	if (!upstream_may_feed(s))
		leave_upstream(s);
	const char *leader = lack.leader[0] != '\0' ? lack.leader : "the last leader";
	bool fits = str_copy(t->waits_for, sizeof(t->waits_for), leader);
	INVARIANT(fits);
	int64_t again_ms =
		now_ms + (now_ms - t->behind_since_ms < LOOK_SOON_FOR ? LOOK_SOON_MS : LOOK_MS);
	plan_wake(s, again_ms < until_ms ? again_ms : until_ms);
	return plan_done(s, RULE_X81,
		"waiting for %s before taking the leader key: this member lacks %s "
		"(last_leader_timeout is %d seconds)",
		leader, lack.what, (int)(timeout_ms / 1000));
}

/* After pgregentctl start, waits a limited time for the previous leader to take the leader key.
 * Waits longer while that member reports that its PostgreSQL is starting (X202). */
bool stopped_leader_awaited(struct step *s)
{
	const struct ha_stop_memory *stop = &s->m->stop;
	const struct member *leader = cluster_member_peek(s->c, stop->leader);
	if (stop->leader[0] == '\0' || str_eq(stop->leader, s->v->name) || s->primary ||
		s->paused || failover_request_is_open(s))
		return false;
	int64_t limit_ms = s->set->last_leader_timeout_ms > s->set->ttl_ms
				   ? s->set->last_leader_timeout_ms
				   : s->set->ttl_ms;
	if (leader != NULL && str_eq(leader->state, "starting"))
		limit_ms += s->set->primary_start_timeout_ms;
	if (s->v->now_ms >= stop->started_ms + limit_ms)
		return false;
	plan_wake(s, stop->started_ms + limit_ms);
	return plan_done(s, RULE_X202,
		"waiting up to %d seconds for %s, which led before pgregentctl stop, to take the "
		"leader key",
		(int)(limit_ms / 1000), stop->leader);
}

/* A planned reboot must not raise the alarms of a failover. */
static bool stepped_down_to_exit(const struct member *m)
{
	char ending[32];
	snprintf(ending, sizeof(ending), " rule=%s", rule_name(RULE_1_15));
	return str_ends(m->stepped_down, ending);
}

/* Writes the reason for this promotion to `out`. Returns a detail to append: why the old leader
 * stepped down, according to its member key, or "". */
static const char *promotion_cause(const struct step *s, char *out, size_t size)
{
	const char *old = s->m->seen.leader;
	const struct member *m = cluster_member_peek(s->c, old);
	if (s->c->failover_present && s->c->failover_cause[0] != '\0') {
		snprintf(out, size, "automatic switchover from %s", s->c->failover_leader);
		return s->c->failover_cause;
	}
	if (s->c->failover_present && s->c->failover_leader[0] != '\0')
		snprintf(out, size, "switchover from %s, asked for", s->c->failover_leader);
	else if (s->c->failover_present)
		snprintf(out, size, "failover by hand");
	else if (str_eq(s->m->stop.leader, s->v->name))
		snprintf(out, size, "%s leads again after pgregentctl start", s->v->name);
	else if (s->m->stop.leader[0] != '\0')
		snprintf(out, size, "failover: %s did not return after pgregentctl start",
			s->m->stop.leader);
	else if (old[0] == '\0')
		snprintf(out, size, "there was no leader");
	else if (str_eq(old, s->v->name))
		snprintf(out, size, "%s leads again", old);
	else if (m == NULL)
		snprintf(out, size, "failover: no sign of life from %s", old);
	else if (str_eq(m->state, "running"))
		snprintf(out, size, "failover: %s lost its leader key", old);
	else if (stepped_down_to_exit(m))
		snprintf(out, size, "switchover from %s, whose agent was stopped", old);
	else {
		snprintf(out, size, "failover: PostgreSQL of %s was %s", old, m->state);
		return m->stepped_down;
	}
	return "";
}

/* Call after winning the leader key. Records the reason for the promotion, for /history, and logs a
 * warning if this member lacks WAL that the last leader wrote. */
void last_leader_replaced(struct step *s)
{
	struct lack lack;
	char why[400], text[800];
	const char *cause = promotion_cause(s, why, sizeof(why));
	if (!s->primary && lacks(s, &lack)) {
		const char *leader = lack.leader[0] != '\0' ? lack.leader : "the last leader";
		plan_note(s, HA_LOG_WARNING,
			"promoting without %s, which %s wrote: that WAL is lost to the cluster, "
			"and remains only on %s until it is rewound or reinitialized rule=X81",
			lack.what, leader, leader);
		snprintf(text, sizeof(text), "%s; given up: %s, of %s", why, lack.what, leader);
	} else {
		snprintf(text, sizeof(text), "%s%s%s", why, cause[0] != '\0' ? ": " : "", cause);
	}
	promotion_has_reason(s, text);
	promotion_reason_is_unused(s);
	no_longer_waits(s);
}

/* Remembers whether this standby has streamed from the current leader. If it has, and the leader
 * fails, the standby does not wait for the leader's return. A standby with the tag nostream does
 * not wait either, because its lag is intended. */
void last_leader_remember(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	if (s->unlocked || s->injected || leader_key_just_won(s))
		return;
	no_longer_waits(s);
	if (!str_eq(t->followed_leader, s->leader) || !s->pg_there)
		t->followed = false;
	bool fits = str_copy(t->followed_leader, LIMIT_NAME, s->leader);
	INVARIANT(fits);
	if (s->v->sql->valid && s->v->sql->in_recovery &&
		(s->v->sql->receiver_streaming || s->set->tags.nostream))
		t->followed = true;
}
