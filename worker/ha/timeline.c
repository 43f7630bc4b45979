/* Timelines that others began: which numbers are taken (X80), what a member lacks that could lead
 * (X81), and records that are not the cluster's (X82). Pure.
 *
 * X80: PostgreSQL gives a new timeline the first number for which it finds no history file in its
 * own directory or archive. Two timelines of one number pass for the same: neither pg_rewind nor a
 * standby sees the difference, and what was acknowledged on one of them is gone without a word. So
 * the task of a promotion tells the store which number it takes, and makes the files of all that
 * are known (worker/programs/files/timelines.h). */
#include <stdio.h>

#include "common/core/utf8.h"
#include "worker/ha/step.h"

#define LOOK_SOON_MS  200 /* what it lacks may only be on its way from the disk */
#define LOOK_SOON_FOR 2000
#define LOOK_MS	      1000

/* What somebody else led and this member has not got. */
struct lack {
	char leader[LIMIT_NAME]; /* who has it; "" = not known */
	char what[160];
};

static const struct history_row *last_promotion(const struct step *s)
{
	return s->c->history_valid && s->c->history_count > 0
		       ? &s->c->history[s->c->history_count - 1]
		       : NULL;
}

/* By its number. What the leader of a timeline wrote before anybody followed it is there alone. */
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

/* A standby that was with the leader to the end has what there is: that is an ordinary failover,
 * and maximum_lag_on_failover bounds it. So has one that ran when this worker began. */
static bool was_there(const struct step *s)
{
	const struct ha_timeline *t = &s->m->timeline;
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

/* Does whom it follows have the last timeline? Then that is where the rest comes from. */
static bool upstream_may_feed(const struct step *s)
{
	const struct member *m = cluster_member_peek(s->c, s->v->following);
	return !s->v->follow_known || (m != NULL && m->timeline >= cluster_timeline(s->c));
}

/* X81: all members were switched off one by one, and this one, not the last, is back first. It
 * could lead at once, and everything that was acknowledged after it went would be lost; the one
 * that has it may be back in a moment, and then leads by its position. Whom /sync names has
 * everything, and what was ordered by hand is the operator's word. */
bool timeline_waits(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	struct lack lack;
	int64_t timeout_ms = s->set->last_leader_timeout_ms, now_ms = s->v->now_ms;
	if (timeout_ms <= 0 || s->paused || s->primary || s->sync_active || handover_open(s) ||
		!lacks(s, &lack)) {
		no_longer_waits(s);
		return false;
	}
	if (t->behind_since_ms == 0)
		t->behind_since_ms = now_ms;
	int64_t until_ms = t->behind_since_ms + timeout_ms;
	if (now_ms >= until_ms)
		return false;
	/* X56: the longer it waits, the likelier that one comes back. */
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

/* What can be seen of the leader that went. Returns what that one says of it, "" = nothing. */
static const char *why_it_went(const struct step *s, char *out, size_t size)
{
	const char *old = s->m->seen.leader;
	const struct member *m = cluster_member_peek(s->c, old);
	if (s->c->failover_present && s->c->failover_leader[0] != '\0')
		snprintf(out, size, "switchover from %s, asked for", s->c->failover_leader);
	else if (s->c->failover_present)
		snprintf(out, size, "failover by hand");
	else if (old[0] == '\0')
		snprintf(out, size, "there was no leader");
	else if (str_eq(old, s->v->name))
		snprintf(out, size, "%s leads again", old);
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

/* The key is mine: /history will say why, and the log what is given up. */
void timeline_won(struct step *s)
{
	struct lack lack;
	char why[400], text[800];
	const char *cause = why_it_went(s, why, sizeof(why));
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
	utf8_copy(s->m->timeline.reason, sizeof(s->m->timeline.reason), text);
	s->m->timeline.reason_generation = 0;
	no_longer_waits(s);
}

/* The view may show the new key before the race has ended. Whom this member followed until then is
 * still asked for: timeline_won. */
bool timeline_just_won(const struct step *s)
{
	return s->r->present && s->m->cycle.stage == STAGE_ACQUIRE && s->has_lock;
}

/* X43 after the promotion of a standby cluster: a member with the remote primary's data has two ttl
 * to become leader. Then the members that have diverged from the remote primary may lead too. */
static void forget_remote_twin(struct step *s)
{
	struct ha_rewind_memory *r = &s->m->rewind;
	if (s->standby || !s->unlocked || !r->twin || !r->twin_of_remote) {
		r->twin_until_ms = 0;
	} else if (r->twin_until_ms == 0) {
		r->twin_until_ms = s->v->now_ms + 2 * s->set->ttl_ms;
	} else if (s->v->now_ms >= r->twin_until_ms) {
		r->twin = r->twin_of_remote = false;
		s->m->timeline.diverged = s->m->timeline.told = false;
	}
}

/* While there is a leader: is it followed? What was down meanwhile, or follows nobody yet, is not
 * with it. A member that is fed by an archive alone is always behind, and never more than usual. */
void timeline_remember(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	/* The standby cluster is promoted: the remote primary is no measure for its leader, also if
	 * that member's leader key has expired meanwhile. */
	bool led = s->has_lock || (s->unlocked && str_eq(s->m->seen.leader, s->v->name));
	if (led && !s->standby && s->m->rewind.twin_of_remote)
		s->m->rewind.twin = s->m->rewind.twin_of_remote = false;
	forget_remote_twin(s);
	if (!s->unlocked && !str_eq(s->leader, s->v->name))
		s->m->rewind.before_remote.noted =
			false; /* X84: the data may be that leader's now */
	if (s->unlocked || s->injected || timeline_just_won(s))
		return;
	no_longer_waits(s);
	if (!str_eq(t->followed_leader, s->leader) || !s->pg_there)
		t->followed = false;
	bool fits = str_copy(t->followed_leader, LIMIT_NAME, s->leader);
	INVARIANT(fits);
	if (s->v->sql->valid && s->v->sql->in_recovery &&
		(s->v->sql->receiver_streaming || s->set->tags.nostream))
		t->followed = true;
	if (s->has_lock && s->primary)
		t->diverged = t->told = s->m->rewind.recovered_unchecked = false;
	/* Promoted by hand in a pause: its records are the cluster's now. */
	if (s->has_lock && s->primary && s->v->sql->valid)
		s->m->rewind.twin = false;
}

/* NULL: it will be rewound or made anew, or that is not known yet. */
static const char *why_not_mended(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	if (s->set->remove_on_diverged && !s->standby)
		return NULL;
	if (s->m->rewind.twin)
		return "pg_rewind cannot distinguish two timelines with the same ID";
	if (s->v->can_rewind)
		return NULL;
	if (!s->set->use_pg_rewind)
		return "rewind is off";
	return f->valid && f->control.valid ? "rewind needs wal_log_hints or data checksums" : NULL;
}

/* X82: a member whose last records are not the cluster's answers reads with rows that do not exist.
 * It is shown as what it is, by the health checks and by `list`; and when nothing will mend it, the
 * log says once what has to be done. */
bool timeline_diverged(struct step *s, const char *failure)
{
	struct ha_timeline *t = &s->m->timeline;
	const char *why = failure != NULL ? failure : why_not_mended(s);
	const char *from = s->leader[0] != '\0' && !s->standby ? s->leader : "the remote primary";
	t->diverged = true;
	t->diverged_lsn = s->v->rewind_fork;
	if (why == NULL || (t->told && str_eq(t->diverged_from, from)))
		return why != NULL;
	char lsn[20] = "?";
	if (t->diverged_lsn != 0)
		str_from_lsn(t->diverged_lsn, lsn);
	plan_note(s, HA_LOG_ERROR,
		"diverged at %s from %s, %s, reinit needed (pgregentctl reinit): until then this "
		"member is not a healthy replica rule=X82",
		lsn, from, why);
	t->told = true;
	bool fits = str_copy(t->diverged_from, LIMIT_NAME, from);
	INVARIANT(fits);
	return true;
}

void ha_replication_note(const struct ha_memory *m, char out[static HA_NOTE_LEN])
{
	const struct ha_timeline *t = &m->timeline;
	char lsn[20];
	out[0] = '\0';
	if (t->diverged) {
		str_from_lsn(t->diverged_lsn, lsn);
		snprintf(out, HA_NOTE_LEN, "diverged%s%s%s", t->diverged_lsn != 0 ? " at " : "",
			t->diverged_lsn != 0 ? lsn : "", t->told ? ", reinit needed" : "");
	} else if (ha_repair_needed(m)) {
		snprintf(out, HA_NOTE_LEN, "%s, reinit needed",
			m->repair.fault == FAULT_WAL_REMOVED ? "WAL removed" : "damaged");
	} else if (t->waits_for[0] != '\0') {
		int n = (int)utf8_fit(t->waits_for, strlen(t->waits_for), 80);
		snprintf(out, HA_NOTE_LEN, "waiting for %.*s", n, t->waits_for);
	}
}
