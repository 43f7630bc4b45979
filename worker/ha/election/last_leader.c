/* Delays the leader race if this member lacks WAL that the last leader wrote, so that the last
 * leader can return (X81, X290, X291). Also records the reason for each promotion, for /history. */
#include <stdio.h>

#include "common/core/utf8.h"
#include "worker/ha/election/election.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/leader/leader.h"

#define LOOK_SOON_MS  200 /* first interval between LSN checks; local WAL may still be replaying */
#define LOOK_SOON_FOR 2000
#define LOOK_MS	      1000
#define PRECEDENCE_MS 3000 /* long enough for the last leader to poll the other members */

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

/* The lag of a member with the tag nostream is intended. */
static bool lacks_wal_of_stop(const struct step *s)
{
	return s->m->timeline.last_wal == LAST_WAL_LACKED && !s->set->tags.nostream;
}

static bool lacks_records(const struct step *s, struct lack *out)
{
	uint64_t mine = my_position(s), last_position = race_last_position(s);
	char from[20], to[20];
	if (!s->c->status_present || mine == 0 || mine >= last_position ||
		(was_there(s) && !lacks_wal_of_stop(s)))
		return false;
	str_from_lsn(mine, from);
	str_from_lsn(last_position, to);
	const char *named = s->m->timeline.last_leader;
	memcpy(out->leader, named[0] != '\0' ? named : s->m->seen.leader, sizeof(out->leader));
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

static const struct ha_peer *response_of(const struct step *s, const char *name)
{
	for (unsigned i = 0; i < s->peer_count; i++) {
		if (s->v->peers[i].answered && str_eq(s->v->peers[i].name, name))
			return &s->v->peers[i];
	}
	return NULL;
}

/* Whether /status names another member as the last leader, and nothing shows that this member has
 * all of its commits. Patroni and earlier releases write no name. */
static bool last_leader_may_have_more(const struct step *s)
{
	const char *name = s->c->last_leader;
	const struct ha_peer *p = response_of(s, name);
	const struct member *key = cluster_member_peek(s->c, name);
	if (name[0] == '\0' || str_eq(name, s->v->name) || s->standby ||
		s->m->timeline.last_wal == LAST_WAL_RECEIVED)
		return false;
	if (p != NULL)
		return p->position == 0 || p->position > my_position(s);
	/* A member with the tag nofailover is not polled. The key of a primary may be outdated. */
	return key == NULL || !key->tags.nofailover || !str_eq(key->role, "replica") ||
	       key->xlog_location == 0 || key->xlog_location > my_position(s);
}

/* Whether a standby has run since it streamed from the last leader. The cluster was then not
 * stopped, but has lost its leader. Only a response proves that a member key is current. */
static bool another_was_there(const struct step *s)
{
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (str_eq(m->streamed_from, s->c->last_leader) && response_of(s, m->name) != NULL)
			return true;
	}
	return false;
}

/* The leader's stop may be unrecorded, because the DCS can stop first. So a standby's own clean
 * stop counts as a sign of it too (X290). */
static bool follows_planned_stop(const struct step *s)
{
	/* pgregentctl start needs --without-leader if that leader is absent (X202). */
	if (s->m->stop.leader[0] != '\0')
		return false;
	return lacks_wal_of_stop(s) ||
	       (s->m->timeline.returning == RETURNING_FROM_STOP && !another_was_there(s));
}

/* Whether the last leader's agent is back, and that member can be expected to win (X291). */
static bool last_leader_recovers(const struct step *s)
{
	const struct member *key = cluster_member_peek(s->c, s->c->last_leader);
	const struct ha_peer *p = response_of(s, s->c->last_leader);
	if (key == NULL || key->returning == RETURNING_NO || key->start_fails || key->stopped ||
		member_is_never_elected(key))
		return false;
	/* A successor may have taken over /sync, and failed before it wrote /status. */
	if (lead_sync_obstacle(s->c, s->set, key->name) != 0)
		return false;
	if (p != NULL && ((race_peer_obstacles(s, p) & LEAD_UNABLE) || race_peer_barred(s, p)))
		return false;
	return !s->sync_active || !was_there(s);
}

/* Whether the last leader is back from a planned stop, and has no WAL that this member lacks. */
static bool level_with_stopped_leader(const struct step *s)
{
	const struct member *key = cluster_member_peek(s->c, s->c->last_leader);
	return key != NULL && key->returning == RETURNING_FROM_STOP && !s->standby &&
	       response_of(s, key->name) != NULL && !last_leader_may_have_more(s);
}

/* Lets that leader go first, so that a stop and start of all members changes no roles (X291). */
static bool stopped_leader_goes_first(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	if (!level_with_stopped_leader(s))
		return false;
	t->last_wal = LAST_WAL_RECEIVED;
	const struct ha_peer *p = response_of(s, s->c->last_leader);
	if (s->primary || failover_request_is_open(s) || p->position < my_position(s) ||
		p->nofailover || p->failover_priority < s->set->tags.failover_priority)
		return false;
	if (s->m->race.wait_ms == 0)
		s->m->race.wait_ms = s->v->now_ms;
	if (s->v->now_ms >= s->m->race.wait_ms + PRECEDENCE_MS)
		return false;
	plan_wake(s, s->m->race.wait_ms + PRECEDENCE_MS);
	return plan_done(s, RULE_X291, "leaving the leader key to %s for %d seconds: it led last",
		p->name, PRECEDENCE_MS / 1000);
}

struct wait {
	enum rule rule;
	enum last_leader_wait cause;
	int64_t limit_ms; /* 0 = no wait */
	struct lack lack;
};

/* Returns the longest wait that applies. With synchronous replication an eligible member has every
 * acknowledged commit, so it waits only for a leader that is present. */
static struct wait longest_wait(const struct step *s)
{
	const struct settings *set = s->set;
	struct wait w = { .rule = RULE_X81, .cause = WAIT_LACKS_WAL };
	bool known = lacks(s, &w.lack);
	if (known && !s->sync_active)
		w.limit_ms = set->last_leader_timeout_ms;
	if (!last_leader_may_have_more(s))
		return w;
	if (!s->sync_active && follows_planned_stop(s) &&
		set->stopped_leader_timeout_ms > w.limit_ms) {
		w.rule = RULE_X290;
		w.cause = known ? WAIT_LACKS_WAL : WAIT_AFTER_STOP;
		w.limit_ms = set->stopped_leader_timeout_ms;
	}
	if (last_leader_recovers(s) && set->primary_start_timeout_ms > w.limit_ms) {
		w.rule = RULE_X291;
		w.cause = WAIT_LEADER_RECOVERS;
		w.limit_ms = set->primary_start_timeout_ms;
	}
	if (w.rule != RULE_X81)
		memcpy(w.lack.leader, s->c->last_leader, sizeof(w.lack.leader));
	return w;
}

static bool report_wait(struct step *s, const struct wait *w, const char *leader)
{
	int limit_s = (int)(w->limit_ms / 1000);
	if (w->cause == WAIT_LEADER_RECOVERS)
		return plan_done(s, w->rule,
			"waiting for %s before taking the leader key: it led last, and is starting (primary_start_timeout is %d seconds)",
			leader, limit_s);
	return plan_done(s, w->rule,
		"waiting for %s before taking the leader key: this member %s%s (last_leader_timeout is %d seconds)",
		leader,
		w->cause == WAIT_LACKS_WAL ? "lacks " : "was stopped, and may lack its last WAL",
		w->lack.what, limit_s);
}

static bool given_up_by_user(const struct step *s)
{
	const struct pg_upgrade *upgrade = pgu_peek(s->c);
	return s->m->timeline.upgrade_lost_leader && upgrade != NULL &&
	       str_eq(upgrade->reason, PGU_LEADER_GIVEN_UP) &&
	       cluster_member_peek(s->c, upgrade->leader) == NULL;
}

/* Waits a limited time for the last leader if this member may lack its WAL. Example: all members
 * were shut down, and a standby that stopped early returns first. Promoting it would lose the later
 * commits. A manual failover skips the wait, and so does pg-upgrade --back without the leader. */
bool last_leader_awaited(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	struct wait w = longest_wait(s);
	int64_t now_ms = s->v->now_ms;
	if (s->set->last_leader_timeout_ms <= 0 || w.limit_ms <= 0 || s->paused || s->primary ||
		failover_request_is_open(s) || given_up_by_user(s)) {
		no_longer_waits(s);
		return stopped_leader_goes_first(s);
	}
	if (t->behind_since_ms == 0) {
		t->behind_since_ms = now_ms;
		t->behind_since_wall_us = s->v->wall_us;
	}
	int64_t until_ms = t->behind_since_ms + w.limit_ms;
	if (now_ms >= until_ms)
		return false;
	/* Disconnect from an upstream that is gone or on an old timeline, because it could later
	 * send diverged WAL (X56). */
	if (!upstream_may_feed(s))
		leave_upstream(s);
	const char *leader = w.lack.leader[0] != '\0' ? w.lack.leader : "the last leader";
	bool fits = str_copy(t->waits_for, sizeof(t->waits_for), leader);
	INVARIANT(fits);
	t->wait = w.cause;
	t->wait_limit_ms = w.limit_ms;
	/* Each look polls the absent leader, and logs that it does not respond. */
	int64_t waited_ms = now_ms - t->behind_since_ms;
	int64_t again_ms = now_ms + (waited_ms < LOOK_SOON_FOR		 ? LOOK_SOON_MS
					    : waited_ms < s->set->ttl_ms ? LOOK_MS
									 : s->set->loop_wait_ms);
	plan_wake(s, again_ms < until_ms ? again_ms : until_ms);
	return report_wait(s, &w, leader);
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
		"waiting up to %d seconds for %s, which led before pgregentctl stop, to take the leader key",
		(int)(limit_ms / 1000), stop->leader);
}

static bool stepped_down_to_exit(const struct member *m)
{
	char ending[32];
	snprintf(ending, sizeof(ending), " rule=%s", rule_name(RULE_1_15));
	return m != NULL && str_ends(m->stepped_down, ending);
}

/* A planned reboot must not raise the alarms of a failover, unless it may have lost commits. An
 * earlier release does not mark the LSN of its shutdown checkpoint in /status. */
static bool stop_lost_nothing(const struct step *s, const struct member *old)
{
	const struct ha_timeline *t = &s->m->timeline;
	if (t->last_leader[0] != '\0')
		return t->last_wal == LAST_WAL_RECEIVED;
	return stepped_down_to_exit(old) && (s->standby || my_position(s) > s->c->last_lsn);
}

/* Writes the reason for this promotion to `out`. Returns a detail to append: why the old leader
 * stepped down, according to its member key, or "". */
static const char *promotion_cause(const struct step *s, char *out, size_t size)
{
	const struct ha_timeline *t = &s->m->timeline;
	bool recorded = t->last_wal != LAST_WAL_UNKNOWN || str_eq(t->last_leader, s->v->name);
	const char *old = recorded ? t->last_leader : s->m->seen.leader;
	const struct member *m = cluster_member_peek(s->c, old);
	/* A stop releases the key even if a switchover is requested and no standby has its WAL. */
	bool asked = s->c->failover_present &&
		     (t->last_wal != LAST_WAL_LACKED || s->c->failover_leader[0] == '\0');
	if (asked && s->c->failover_cause[0] != '\0') {
		snprintf(out, size, "automatic switchover from %s", s->c->failover_leader);
		return s->c->failover_cause;
	}
	if (asked && s->c->failover_leader[0] != '\0')
		snprintf(out, size, "switchover from %s, asked for", s->c->failover_leader);
	else if (asked)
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
	else if (stop_lost_nothing(s, m))
		snprintf(out, size, "switchover from %s, whose agent was stopped", old);
	else if (t->last_wal == LAST_WAL_LACKED || stepped_down_to_exit(m))
		snprintf(out, size, "failover: %s was stopped, and its last WAL is unconfirmed",
			old);
	else if (m == NULL)
		snprintf(out, size, "failover: no sign of life from %s", old);
	else if (str_eq(m->state, "running"))
		snprintf(out, size, "failover: %s lost its leader key", old);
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
			"promoting without %s, which %s wrote: that WAL is lost to the cluster, and remains only on %s until it is rewound or reinitialized rule=X81",
			lack.what, leader, leader);
		snprintf(text, sizeof(text), "%s; given up: %s, of %s", why, lack.what, leader);
	} else {
		snprintf(text, sizeof(text), "%s%s%s", why, cause[0] != '\0' ? ": " : "", cause);
	}
	promotion_has_reason(s, text);
	promotion_reason_is_unused(s);
	no_longer_waits(s);
}

/* The shutdown checkpoint begins at last_lsn, so every commit is before that. */
static void remember_last_wal(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	const struct cluster *c = s->c;
	bool received = my_position(s) >= c->last_lsn && my_timeline(s) >= c->last_lsn_timeline;
	memcpy(t->last_leader, c->last_leader, sizeof(t->last_leader));
	t->last_wal = !c->last_leader_stopped || s->standby ? LAST_WAL_UNKNOWN
		      : received			    ? LAST_WAL_RECEIVED
							    : LAST_WAL_LACKED;
	t->has_shutdown_checkpoint = (c->last_leader_stopped || c->last_leader_demoted) &&
				     !s->standby && received && my_position(s) > c->last_lsn;
}

/* Remembers whether this standby has streamed from the current leader. If it has, and the leader
 * fails, the standby does not wait for the leader's return. A standby with the tag nostream does
 * not wait either, because its lag is intended. */
void last_leader_remember(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	if (s->unlocked)
		remember_last_wal(s);
	else if (s->primary || !str_eq(s->leader, s->v->name))
		t->has_shutdown_checkpoint = false;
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
