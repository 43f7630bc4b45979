/* A promotion in the middle of a WAL record that continues in a later segment (X351).
 *
 * The new timeline begins at the start of that record. Another standby with the same half record
 * still waits for its rest, and asks for that later segment on the new timeline. The primary
 * refuses to stream from beyond its own WAL, also after a restart of the standby. If commits wait
 * for that standby, the primary never writes so far. So it switches segments until it is there. */
#include "worker/ha/leader/leader.h"

#define LOOK_MS		 50
#define RECORD_BYTES_MAX (UINT64_C(1) << 30)
/* After a restart, the LSN of a standby leaves the half record out. This part of a segment covers
 * ordinary records, and makes a needless switch cheap. */
#define MARGIN_DIVISOR 16

/* Another standby may get more of the record than this one has, from the archive. */
void half_record_note(struct step *s)
{
	const struct ha_wal_check *check = &s->v->wal_check;
	uint64_t segment = s->v->files->control.wal_segment_size;
	uint64_t end = my_position(s) + segment / MARGIN_DIVISOR;
	if (check->received_lsn == s->v->sql->receive_lsn && check->record_end > end)
		end = check->record_end;
	bool possible = segment != 0 && !s->m->timeline.has_shutdown_checkpoint;
	s->m->promote.reach_lsn = possible ? end / segment * segment : 0;
}

void half_record_step(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	uint64_t *reach = &s->m->promote.reach_lsn;
	if (*reach == 0 || !sql->valid || sql->in_recovery)
		return;
	if (sql->flush_lsn >= *reach || *reach - sql->flush_lsn > RECORD_BYTES_MAX ||
		s->v->now_ms - s->m->promote.promoted_ms > s->set->ttl_ms) {
		*reach = 0;
		return;
	}
	char lsn[20];
	str_from_lsn(*reach, lsn);
	plan_note(s, HA_LOG_INFO,
		"switching the WAL segment, because a standby may ask for %s rule=X351", lsn);
	plan_add(s, HA_SWITCH_WAL);
	plan_wake(s, s->v->now_ms + LOOK_MS);
}
