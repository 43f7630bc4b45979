/* A standby that was promoted by hand, in a cluster that has lost its leader (X255).
 *
 * Its later timeline and its own WAL make it look ahead of the others, although it may lack commits
 * that only they have acknowledged. So the leader race compares the LSN at which it was promoted.
 *
 * The DCS alone cannot prove such a promotion: Patroni records a timeline only after it has begun,
 * and a DCS can be restored from a backup. Other members therefore rely only on a promotion that
 * the agent has seen. Without that, a member on an unrecorded timeline and one with more WAL before
 * it yield to each other, and a manual failover must decide. */
#include "worker/ha/eligibility/eligibility.h"

/* The highest timeline ID that a leader has recorded or reserved. */
static int64_t last_recorded(const struct cluster *c)
{
	int64_t known = cluster_timeline(c) > 1 ? cluster_timeline(c) : 1;
	return c->status_timeline > known ? c->status_timeline : known;
}

bool stray_timeline_is_possible(const struct step *s)
{
	return s->sync_active && history_applies(s) && my_timeline(s) > last_recorded(s->c) &&
	       !str_eq(s->c->sync_leader, s->v->name);
}

bool stray_timeline_is_certain(const struct step *s)
{
	return stray_timeline_is_possible(s) && s->m->stray.seen.timeline == my_timeline(s);
}

static void note_switch_point(struct step *s)
{
	const struct ha_view *v = s->v;
	struct stray_timeline *stray = &s->m->stray.seen;
	for (unsigned i = 0; v->local_history_tli == stray->timeline && i < v->local_history_count;
		i++) {
		if (v->local_history[i].timeline <= last_recorded(s->c)) {
			stray->parent = v->local_history[i].timeline;
			stray->lsn = v->local_history[i].lsn;
		}
	}
}

/* Whether this stopped member of the quorum last ran as a primary, on a timeline that another
 * member began. Somebody has then started it without standby.signal, for example in single-user
 * mode. Its own WAL continues the leader's timeline, so nothing tells how much of its LSN it has
 * received. */
static bool ran_outside_recovery(const struct step *s)
{
	const struct cluster *c = s->c;
	const struct pg_files *f = s->v->files;
	bool as_primary = f->control.valid && (f->control.state == PG_DB_SHUTDOWNED ||
						      pg_control_shows_crash(&f->control));
	bool began_it = c->history_count > 0 &&
			str_eq(c->history[c->history_count - 1].new_leader, s->v->name);
	return !s->pg_there && f->valid && as_primary && !f->backup_label && !f->standby_signal &&
	       !f->recovery_conf && s->quorum_active && history_applies(s) && !began_it &&
	       f->control.checkpoint_tli == last_recorded(c) &&
	       !str_eq(c->sync_leader, s->v->name) && cluster_sync_matches(c, s->v->name);
}

void stray_timeline_remember(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	struct ha_stray_memory *m = &s->m->stray;
	/* A lower timeline alone proves no rewind: a restarted standby replays it again. */
	bool rewound = sql->valid && sql->receiver_streaming && sql->timeline != m->seen.timeline;
	if (s->has_lock || rewound || m->seen.timeline <= last_recorded(s->c))
		m->seen = (struct stray_timeline){ 0 };
	if (s->has_lock)
		m->standby_generation = 0;
	else if (sql->valid && sql->in_recovery && !s->v->promote_sent)
		m->standby_generation = s->v->generation;
	else if (sql->valid && !sql->in_recovery && m->standby_generation == s->v->generation &&
		 stray_timeline_is_possible(s))
		m->seen.timeline = sql->timeline;
	if (s->has_lock || (sql->valid && sql->receiver_streaming))
		m->wrote_on_same_timeline = false;
	/* Until its first checkpoint, a promoted server has the old timeline in pg_control. */
	else if (m->seen.timeline == 0 && ran_outside_recovery(s))
		m->wrote_on_same_timeline = true;
	if (stray_timeline_is_certain(s))
		note_switch_point(s);
}

struct ha_peer stray_timeline_undone(const struct step *s, const struct ha_peer *p)
{
	const struct member *key = cluster_member_peek(s->c, p->name);
	struct ha_peer before = *p;
	if (s->quorum_active && key != NULL && key->stray.timeline == p->timeline &&
		p->timeline > last_recorded(s->c) && key->stray.parent == my_timeline(s) &&
		key->stray.lsn != 0 && key->stray.lsn < my_position(s)) {
		before.timeline = key->stray.parent;
		before.position = key->stray.lsn;
	}
	return before;
}
