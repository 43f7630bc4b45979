/* A last leader whose storage has lost WAL that it had flushed, as after a power cut with a write
 * cache, a damaged record, or a return to a snapshot (X350).
 *
 * Its crash recovery hides the loss. It appends checkpoints, and with archive_mode it switches the
 * segment, so this member's LSN then beats that of standbys with more commits. The evidence is
 * therefore where the WAL ended before that recovery, compared with /status and with the standbys.
 */
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/ha/eligibility/eligibility.h"

#define LOOK_MS 200

uint64_t lost_wal_recorded_lsn(const struct step *s, int64_t timeline)
{
	const struct cluster *c = s->c;
	const struct pg_upgrade *upgrade = pgu_peek(c);
	/* During a major upgrade /status may have the LSN of the other data directory. */
	bool applies = s->v->c_fresh && str_eq(c->last_leader, s->v->name) && history_applies(s) &&
		       (upgrade == NULL || pgu_ended(upgrade)) &&
		       timeline <= (c->last_lsn_timeline > 0 ? c->last_lsn_timeline : 1);
	return applies ? c->last_lsn : 0;
}

static bool led_synchronously(const struct step *s)
{
	return s->sync_active && str_eq(s->c->sync_leader, s->v->name);
}

/* Whether the commits that this member lacks can be expected to exist. Synchronous standbys have
 * them. Without those, only a planned stop shows it: no crash has lost that WAL, so this is another
 * volume than the one that was shut down. */
static bool commits_exist_elsewhere(const struct step *s)
{
	return led_synchronously(s) && (s->c->sync_voter_count > 0 || s->c->last_leader_stopped);
}

bool lost_wal_bars(const struct step *s)
{
	/* With synchronous standbys, their responses decide (peers.c). */
	bool older_volume = s->c->sync_voter_count == 0 && commits_exist_elsewhere(s) &&
			    my_position(s) < lost_wal_recorded_lsn(s, my_timeline(s));
	return led_synchronously(s) && (s->m->stray.own_wal || older_volume);
}

static void found(struct step *s, const char *witness, uint64_t lsn)
{
	struct ha_stray_memory *m = &s->m->stray;
	char ours[20], theirs[20];
	str_from_lsn(m->crash_end.lsn, ours);
	str_from_lsn(lsn, theirs);
	if (!m->older_data)
		plan_note(s, HA_LOG_ERROR,
			"this member has lost WAL: it ended at %s before crash recovery, but %s has %s; check its storage rule=X350",
			ours, witness, theirs);
	m->older_data = true;
}

void lost_wal_recovery_ended(struct step *s)
{
	s->m->stray.crash_end = s->v->crash_end;
	s->m->stray.crash_end_is_new = s->m->stray.crash_recovered = true;
	s->m->stray.awaited_ms = s->m->stray.kept_down_ms = 0;
}

void lost_wal_forget(struct ha_memory *m)
{
	m->stray.crash_end = (struct wal_position){ 0 };
	m->stray.older_data = m->stray.crash_recovered = false;
	m->stray.kept_down_ms = 0;
}

/* A standby whose member key shows WAL that this member lacks. It proves nothing while another
 * member writes that timeline. */
static const struct member *standby_ahead(const struct step *s)
{
	const struct wal_position *end = &s->m->stray.crash_end;
	const struct member *ahead = NULL;
	for (unsigned i = 0; end->lsn != 0 && i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (m->timeline != end->timeline || str_eq(m->name, s->v->name))
			continue;
		if (str_eq(m->role, "primary") || str_eq(m->role, "master"))
			return NULL;
		if (m->xlog_location > end->lsn)
			ahead = m;
	}
	return ahead;
}

/* A standby that still has this member as its upstream would stream from the beginning of its last
 * segment. That overwrites commits in its pg_wal with the records of the crash recovery, even just
 * before its promotion. Within ttl it has the leader key, follows another member, or has no
 * upstream. The new leader keeps its upstream until it is promoted. primary_outage_timeout limits
 * that if another member could serve; otherwise a start could only destroy commits. */
bool lost_wal_delays_start(struct step *s)
{
	struct ha_stray_memory *m = &s->m->stray;
	const struct member *ahead = s->has_lock || s->standby ? NULL : standby_ahead(s);
	if (ahead == NULL)
		return false;
	if (commits_exist_elsewhere(s))
		found(s, ahead->name, ahead->xlog_location);
	const struct member *leader = s->unlocked ? NULL : cluster_member_peek(s->c, s->leader);
	if (leader != NULL && !member_reports_leading(leader)) {
		m->kept_down_ms = 0;
		plan_wake(s, s->v->now_ms + LOOK_MS);
		return plan_done(s, RULE_X350,
			"not starting PostgreSQL until %s is promoted: %s has WAL that this member has lost, and must not stream from it",
			s->leader, ahead->name);
	}
	if (m->kept_down_ms == 0)
		m->kept_down_ms = s->v->now_ms;
	if (s->v->now_ms >= m->kept_down_ms + s->set->ttl_ms)
		return false;
	plan_wake(s, s->v->now_ms + LOOK_MS);
	return plan_done(s, RULE_X350,
		"not starting PostgreSQL for up to %d seconds: %s has WAL that this member has lost, and must not stream from it",
		(int)(s->set->ttl_ms / 1000), ahead->name);
}

void lost_wal_remember(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	struct ha_stray_memory *m = &s->m->stray;
	if (sql->valid && (!sql->in_recovery || (!s->unlocked && pg_sql_gets_wal(sql))))
		lost_wal_forget(s->m);
	/* Later this member may have written the LSN after its crash recovery there. */
	if (!m->crash_end_is_new || !s->v->c_fresh)
		return;
	m->crash_end_is_new = false;
	uint64_t recorded = lost_wal_recorded_lsn(s, m->crash_end.timeline);
	if (m->crash_end.lsn != 0 && m->crash_end.lsn < recorded && commits_exist_elsewhere(s))
		found(s, "/status", recorded);
}

static bool led_last_and_crashed(const struct step *s)
{
	const struct wal_position *end = &s->m->stray.crash_end;
	return end->lsn != 0 && end->timeline == my_timeline(s) && !s->primary &&
	       str_eq(s->sync_active ? s->c->sync_leader : s->c->last_leader, s->v->name);
}

/* A standby may have got the WAL of the crash recovery: all of it by streaming, or its switched
 * segment from the archive. */
static bool has_lost_wal(const struct step *s, const struct ha_peer *p)
{
	uint64_t mine = my_position(s), segment = s->v->files->control.wal_segment_size;
	bool from_recovery =
		p->position == mine || (segment != 0 && p->position == mine - mine % segment);
	return p->answered && p->in_recovery && p->timeline == my_timeline(s) &&
	       p->position > s->m->stray.crash_end.lsn && !from_recovery;
}

bool lost_wal_shown_by_peer(struct step *s)
{
	for (unsigned i = 0; led_last_and_crashed(s) && i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		if (!has_lost_wal(s, p) || (!s->sync_active && !race_yields_to(s, p)))
			continue;
		found(s, p->name, p->position);
		/* With asynchronous replication the others would yield to this member's LSN. */
		if (!s->sync_active)
			race_stay_out(s, true);
		return true;
	}
	return false;
}

static const char *starting_standby(const struct step *s)
{
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		const struct member *key = cluster_member_peek(s->c, p->name);
		if (key == NULL || key->start_fails || key->stopped)
			continue;
		if (p->answered ? p->position == 0 : key->returning != RETURNING_NO)
			return p->name;
	}
	return NULL;
}

bool lost_wal_standby_awaited(struct step *s)
{
	const char *name = starting_standby(s);
	if (name == NULL || !led_last_and_crashed(s) || !led_synchronously(s) ||
		failover_request_is_open(s))
		return false;
	if (s->m->stray.awaited_ms == 0)
		s->m->stray.awaited_ms = s->v->now_ms;
	if (s->v->now_ms >= s->m->stray.awaited_ms + s->set->ttl_ms)
		return false;
	plan_wake(s, s->v->now_ms + LOOK_MS);
	return plan_done(s, RULE_X350,
		"waiting up to %d seconds for %s to start, and to show that the crash has lost no WAL",
		(int)(s->set->ttl_ms / 1000), name);
}
