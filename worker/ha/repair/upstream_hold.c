/* Keeps a server that may have diverged from streaming from the leader (X282).
 *
 * A WAL receiver begins by reporting its replay LSN as flushed, whether or not the primary has that
 * WAL. The primary keeps the highest LSN that a synchronous standby has reported, and no commit
 * below it waits. So one moment of streaming by a diverged server makes commits asynchronous. */
#include "common/model/history.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/repair/repair.h"

/* The leader writes /history just after its promotion, which is sooner than a check would end. */
#define HISTORY_EXPECTED_MS 200
/* A change of the leader's member key or of /history begins no HA cycle. */
#define LOOK_MIN_MS 10
#define LOOK_MAX_MS 1000

static bool leads_as_primary(const struct step *s, const struct member *leader)
{
	return leader != NULL && leader->timeline > 0 && rewind_source_is_primary(s);
}

/* The end of the local WAL. A stopped standby and a crashed primary have WAL past the LSNs of
 * pg_control, so their end is unknown. */
static bool wal_end(const struct step *s, int64_t *out_timeline, uint64_t *out_lsn)
{
	const struct pg_control *k = &s->v->files->control;
	if (s->v->sql->valid) {
		*out_timeline = my_timeline(s);
		*out_lsn = my_position(s);
		return !s->v->sql->wal_end_unknown;
	}
	/* Whoever has WAL past the beginning of the shutdown checkpoint has all of that record. */
	*out_timeline = k->valid ? pg_control_timeline(k) : 0;
	*out_lsn = k->checkpoint_lsn + 1;
	return k->valid && k->state == PG_DB_SHUTDOWNED;
}

/* Whether the DCS shows that the leader has WAL up to that LSN of that timeline. */
static bool leader_has(
	const struct step *s, const struct member *leader, int64_t timeline, uint64_t lsn)
{
	const struct cluster *c = s->c;
	if (leader->timeline == timeline)
		return lsn <= leader->xlog_location;
	return history_applies(s) && leader->timeline == cluster_timeline(c) &&
	       timeline < leader->timeline &&
	       lsn <= history_left_at(c->history, c->history_count, timeline);
}

/* Whether the leader may have written that timeline itself, and was promoted after its own crash
 * recovery. /history does not name the leader of timeline 1. */
static bool leader_may_lead_again(
	const struct step *s, const struct member *leader, int64_t timeline)
{
	const struct cluster *c = s->c;
	if (leader->timeline == timeline)
		return leader->returning == RETURNING_FROM_CRASH;
	for (unsigned i = 1; i < c->history_count; i++) {
		if (c->history[i].timeline == timeline)
			return c->history[i - 1].new_leader[0] == '\0' ||
			       str_eq(c->history[i - 1].new_leader, c->history[i].new_leader);
	}
	return true;
}

/* Such a leader may have lost WAL, and written other records at those LSNs. It has polled the
 * standbys that kept running, but perhaps not this one. Streaming would overwrite the last local
 * segment, and with it the only sign that the data is of another history (X350). */
static bool lsn_proves_nothing(
	const struct step *s, const struct member *leader, int64_t timeline, uint64_t lsn)
{
	return s->v->sql->valid && s->m->timeline.streamed_from[0] == '\0' &&
	       leader_may_lead_again(s, leader, timeline) &&
	       lsn != history_left_at(s->c->history, s->c->history_count, timeline);
}

/* A check before the start has compared only the WAL that pg_control names. */
static bool check_is_owed(const struct step *s)
{
	const struct ha_upstream_hold *h = &s->m->rewind.hold;
	return !h->check_began ||
	       (h->checked_early && s->v->sql->valid && !s->v->sql->wal_end_unknown);
}

/* The check may lack a login, and /history a row. A standby may also need the leader's WAL before
 * it accepts connections. The leader notices if such a server has diverged after all (X281). */
static bool waited_in_vain(const struct step *s, const struct member *leader, int64_t timeline)
{
	const struct ha_upstream_hold *h = &s->m->rewind.hold;
	bool soon_known = s->v->sql->valid ? s->v->sql->wal_end_unknown
					   : pg_control_shows_crash(&s->v->files->control);
	int64_t since_ms = s->starting ? s->v->state_since_ms : h->since_ms;
	/* On a busy machine loop_wait can pass before the check has had its turn, or before a
	 * starting standby shows the WAL that streaming would overwrite (X350). */
	bool slow = s->v->sql->valid ? check_is_owed(s)
				     : s->starting && leader_may_lead_again(s, leader, timeline);
	int64_t limit_ms = slow ? s->set->ttl_ms : s->set->loop_wait_ms;
	return h->timeline != 0 && !soon_known && s->v->now_ms - since_ms >= limit_ms;
}

enum upstream_hold upstream_hold(const struct step *s)
{
	const struct member *leader = cluster_member_peek(s->c, s->leader);
	int64_t timeline;
	uint64_t lsn;
	/* No commit waits for the members of a standby cluster. */
	if (s->standby || s->has_lock || s->unlocked || s->injected ||
		str_eq(s->leader, s->v->name))
		return HOLD_NONE;
	if (s->m->timeline.diverged || s->m->rewind.state == REWIND_NEED)
		return HOLD_DIVERGED;
	bool follows = s->v->follow_known && str_eq(s->v->following, s->leader);
	if (leader == NULL)
		return follows ? HOLD_NONE : HOLD_UNCHECKED;
	bool known = wal_end(s, &timeline, &lsn);
	if (s->m->rewind.hold.passed)
		return HOLD_NONE;
	if (leader->timeline != timeline && race_diverged(s))
		return HOLD_DIVERGED;
	/* The member key of a leader that is being promoted may still be that of an earlier term.
	 */
	bool on_its_timeline = leads_as_primary(s, leader) && leader->timeline == timeline &&
			       cluster_status_timeline(s->c) <= timeline;
	bool copied = !s->v->sql->valid && (s->v->files->backup_label || rewound_for_leader(s));
	bool behind = known && leader_has(s, leader, timeline, lsn) &&
		      !lsn_proves_nothing(s, leader, timeline, lsn);
	if (on_its_timeline || follows || copied || behind || waited_in_vain(s, leader, timeline))
		return HOLD_NONE;
	return HOLD_UNCHECKED;
}

void upstream_hold_remember(struct step *s)
{
	struct ha_upstream_hold *h = &s->m->rewind.hold;
	const struct member *leader = cluster_member_peek(s->c, s->leader);
	int64_t timeline = leads_as_primary(s, leader) ? leader->timeline : 0;
	if (h->since_ms == 0 || !str_eq(h->leader, s->leader) || h->timeline != timeline) {
		*h = (struct ha_upstream_hold){ .timeline = timeline, .since_ms = s->v->now_ms };
		memcpy(h->leader, s->leader, LIMIT_NAME);
	}
	if (!s->pg_there)
		h->since_ms = s->v->now_ms;
	if (!s->pg_there || s->primary || upstream_hold(s) != HOLD_UNCHECKED)
		return;
	int64_t look_ms = (s->v->now_ms - h->since_ms) / 8;
	look_ms = look_ms < LOOK_MIN_MS ? LOOK_MIN_MS : look_ms;
	plan_wake(s, s->v->now_ms + (look_ms < LOOK_MAX_MS ? look_ms : LOOK_MAX_MS));
}

void upstream_hold_step(struct step *s, enum upstream_hold hold)
{
	const struct ha_upstream_hold *h = &s->m->rewind.hold;
	if (hold != HOLD_NONE && h->timeline != 0 && check_is_owed(s) &&
		s->m->rewind.state != REWIND_CHECK &&
		(hold == HOLD_DIVERGED || s->v->now_ms - h->since_ms >= HISTORY_EXPECTED_MS))
		rewind_trigger(s);
}

void upstream_hold_checked(struct step *s, bool diverged)
{
	struct ha_upstream_hold *h = &s->m->rewind.hold;
	int64_t timeline;
	uint64_t lsn;
	h->passed = h->check_began && !diverged && wal_end(s, &timeline, &lsn) &&
		    !(h->checked_early && s->v->sql->valid);
}
