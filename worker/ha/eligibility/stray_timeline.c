/* A standby that was promoted or started by hand, in a cluster that has lost its leader (X255).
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
int64_t timeline_last_recorded(const struct cluster *c)
{
	int64_t known = cluster_timeline(c) > 1 ? cluster_timeline(c) : 1;
	return c->status_timeline > known ? c->status_timeline : known;
}

bool stray_timeline_is_possible(const struct step *s)
{
	return s->sync_active && history_applies(s) &&
	       my_timeline(s) > timeline_last_recorded(s->c) &&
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
		if (v->local_history[i].timeline <= timeline_last_recorded(s->c)) {
			stray->parent = v->local_history[i].timeline;
			stray->lsn = v->local_history[i].lsn;
		}
	}
}

/* Whether another member is the last leader, and has begun the latest timeline. */
static bool another_member_leads_on(const struct step *s, int64_t timeline)
{
	const struct cluster *c = s->c;
	const char *led = s->sync_active ? c->sync_leader : s->m->seen.leader;
	const struct pg_upgrade *upgrade = pgu_peek(c);
	bool began_it = c->history_count > 0 &&
			str_eq(c->history[c->history_count - 1].new_leader, s->v->name);
	/* The replicas of a major upgrade get the leader's pg_control. */
	return history_applies(s) && timeline == timeline_last_recorded(c) && !began_it &&
	       led[0] != '\0' && !str_eq(led, s->v->name) &&
	       (upgrade == NULL || pgu_ended(upgrade));
}

/* Somebody has started this server without standby.signal, for example in single-user mode. Its own
 * WAL then continues the leader's timeline, so nothing tells how much of its LSN it has received.
 * Until its first checkpoint, a promoted server has the old timeline in pg_control too. */
static bool ran_outside_recovery(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	if (s->pg_there)
		return s->v->sql->valid && !s->v->sql->in_recovery && s->sync_active &&
		       another_member_leads_on(s, s->v->sql->timeline);
	/* A former leader has published the LSN of its shutdown checkpoint. */
	return f->valid && pg_files_last_ran_as_primary(f) && s->m->stray.seen.timeline == 0 &&
	       (f->control.checkpoint_lsn != s->c->last_lsn || s->c->last_lsn == 0) &&
	       another_member_leads_on(s, f->control.checkpoint_tli);
}

/* A WAL receiver also streams for a server that cannot replay what it gets. */
static bool follows_upstream(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	struct ha_stray_memory *m = &s->m->stray;
	if (!sql->valid || !sql->in_recovery || !sql->receiver_streaming)
		return false;
	if (m->streamed_lsn == 0)
		m->streamed_lsn = sql->replay_lsn;
	return sql->replay_lsn > m->streamed_lsn || sql->replay_lsn == sql->latest_end_lsn;
}

/* The evidence is pg_control until the server is started, and OWN_WAL_FILE from then on. */
static void remember_own_wal(struct step *s)
{
	const struct pg_files *f = s->v->files;
	struct ha_stray_memory *m = &s->m->stray;
	bool known = m->own_wal;
	bool settled = f->valid && (!s->pg_there || !pg_files_last_ran_as_primary(f));
	m->own_wal = ran_outside_recovery(s) || m->older_data || (f->valid && f->own_wal) ||
		     (m->own_wal && !settled);
	if (!m->own_wal || !s->pg_there)
		m->streamed_lsn = 0;
	bool refuted = m->own_wal && ((s->has_lock && s->primary) || follows_upstream(s));
	m->own_wal_refuted = refuted && f->valid && f->own_wal;
	m->own_wal &= !refuted;
	if (m->own_wal && (!known || s->m->rewind.recovered_unchecked))
		rewind_check_before_streaming(s);
	m->blocks_race =
		s->quorum_active && (m->own_wal || (s->unlocked && stray_timeline_is_possible(s) &&
							   !stray_timeline_is_certain(s)));
}

/* The member key outlasts a worker. */
static void recall_promotion(struct step *s)
{
	const struct member *me = cluster_member_peek(s->c, s->v->name);
	if (s->m->started_ms == 0 && me != NULL)
		s->m->stray.seen = me->stray;
}

void stray_timeline_remember(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	struct ha_stray_memory *m = &s->m->stray;
	recall_promotion(s);
	/* A lower timeline alone proves no rewind: a restarted standby replays it again. */
	bool rewound = sql->valid && sql->receiver_streaming && sql->timeline != m->seen.timeline;
	if (s->has_lock || rewound || m->seen.timeline <= timeline_last_recorded(s->c))
		m->seen = (struct stray_timeline){ 0 };
	if (s->has_lock)
		m->standby_generation = 0;
	else if (sql->valid && sql->in_recovery && !s->v->promote_sent)
		m->standby_generation = s->v->generation;
	else if (sql->valid && !sql->in_recovery && m->standby_generation == s->v->generation &&
		 stray_timeline_is_possible(s))
		m->seen.timeline = sql->timeline;
	lost_wal_remember(s);
	remember_own_wal(s);
	if (stray_timeline_is_certain(s))
		note_switch_point(s);
}

struct ha_peer stray_timeline_undone(const struct step *s, const struct ha_peer *p)
{
	const struct member *key = cluster_member_peek(s->c, p->name);
	struct ha_peer before = *p;
	if (s->quorum_active && key != NULL && key->stray.timeline == p->timeline &&
		p->timeline > timeline_last_recorded(s->c) && key->stray.parent == my_timeline(s) &&
		key->stray.lsn != 0 && key->stray.lsn < my_position(s)) {
		before.timeline = key->stray.parent;
		before.position = key->stray.lsn;
	}
	return before;
}
