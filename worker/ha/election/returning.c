/* Tracks whether this member has seen a live leader since its agent started PostgreSQL. Until it
 * has, it cannot tell a lost leader from one that starts late, and the others may wait for its LSN.
 * The member key publishes the result, and last_leader.c decides on it (X290, X291). */
#include "worker/ha/election/election.h"
#include "worker/ha/eligibility/eligibility.h"

/* pg_control shows how PostgreSQL has ended only until the next start. So a later worker of the
 * same agent takes the result from the member key. */
static void note_how_it_ended(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	const struct pg_control *control = &s->v->files->control;
	if (s->m->stop.done) {
		t->returning = RETURNING_FROM_STOP;
	} else if (t->returning_known) {
		return;
	} else if (s->pg_there || !s->v->first_lease) {
		const struct member *me = cluster_member_peek(s->c, s->v->name);
		if (!s->v->c_fresh)
			return;
		t->returning = me != NULL ? me->returning : RETURNING_NO;
	} else if (s->v->files->valid && control->valid) {
		bool clean = control->state == PG_DB_SHUTDOWNED ||
			     control->state == PG_DB_SHUTDOWNED_IN_RECOVERY;
		t->returning = clean ? RETURNING_FROM_STOP : RETURNING_FROM_CRASH;
	} else {
		return;
	}
	t->returning_known = true;
}

/* The leader key alone proves no live leader: a DCS that was stopped brings the key back. And a
 * cascading standby also streams from an upstream that has itself just returned. */
static bool receives_from_leader(const struct step *s)
{
	const struct member *upstream = cluster_member_peek(s->c, s->v->following);
	if (s->unlocked || !s->v->sql->valid || !pg_sql_gets_wal(s->v->sql))
		return false;
	if (!s->v->follow_known)
		return s->m->timeline.returning == RETURNING_NO;
	return str_eq(s->v->following, s->leader) ||
	       (upstream != NULL && str_eq(upstream->streamed_from, s->leader));
}

/* A standby that cannot or may not stream takes a key for live once that must have been renewed.
 * Some kinds of DCS keep a key for up to twice its ttl. */
static bool leader_renews_its_key(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	if (s->unlocked || str_eq(s->leader, s->v->name) || s->v->store_failing_since_ms != 0 ||
		!s->v->c_fresh)
		t->leader_since_ms = 0;
	else if (t->leader_since_ms == 0)
		t->leader_since_ms = s->v->now_ms;
	return t->leader_since_ms != 0 &&
	       s->v->now_ms - t->leader_since_ms >
		       2 * settings_dcs_lease_ms(s->set) + s->set->loop_wait_ms;
}

void returning_remember(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	const struct pg_upgrade *upgrade = pgu_peek(s->c);
	if (!s->unlocked || (upgrade != NULL && upgrade->phase == PGU_UPGRADING))
		t->upgrade_lost_leader = s->unlocked;
	note_how_it_ended(s);
	bool receives = receives_from_leader(s);
	if (receives)
		memcpy(t->streamed_from, s->leader, sizeof(t->streamed_from));
	else if (!s->pg_there || s->primary)
		t->streamed_from[0] = '\0';
	bool leads = s->has_lock && s->v->sql->valid && (s->primary || s->standby);
	/* The others must not wait for a leader that has stepped down to let them take over, nor
	 * for one whose data keeps it from leading (X350). */
	bool stepped_down = s->m->demote.mode != 0 && s->m->demote.mode != DEMOTE_SHUTDOWN;
	bool lost_wal = s->m->stray.older_data || s->m->stray.kept_down_ms != 0 ||
			(s->unlocked && s->v->sql->valid && lost_wal_bars(s));
	if (leader_renews_its_key(s) || receives || leads || stepped_down || lost_wal)
		t->returning = RETURNING_NO;
}
