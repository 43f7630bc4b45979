/* Makes PostgreSQL's checkpointer read synchronous_standby_names in time for a promotion (X280).
 * That process decides whether commits wait at all, and it reads no setting while it is busy. So a
 * standby runs with a name that never connects, and a new primary postpones its first checkpoint
 * while it may have to empty the setting. */
#include "worker/ha/sync/commit_wait.h"
#include "worker/ha/sync/sync.h"

#define CHECKPOINT_WAITS_MS   10000 /* longer than standbys get to reconnect (X97) */
#define CHECKPOINTER_READS_MS 300   /* during a checkpoint that is not immediate */

/* Only quorum mode and strict mode keep standbys in /sync through a promotion. */
bool sync_promises_at_promotion(const struct step *s)
{
	return s->sync == SYNC_QUORUM || (s->sync != SYNC_OFF && s->set->sync_strict);
}

void sync_prepare_standby(struct step *s)
{
	if (s->sync == SYNC_OFF)
		return;
	bool waits = sync_promises_at_promotion(s);
	plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){
		.managed = true, .quorum = s->sync == SYNC_QUORUM, .n = waits, .placeholder = waits
	};
}

void sync_keep_standby(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	if (!sql->valid || s->has_lock || s->sync == SYNC_OFF || s->v->ssn_on_its_way ||
		s->v->now_ms - s->m->sync.ssn_asked_ms < s->set->loop_wait_ms)
		return;
	bool empty = sql->synchronous_standby_names[0] == '\0';
	bool placeholder = strstr(sql->synchronous_standby_names, SSN_PLACEHOLDER) != NULL;
	if (sql->in_recovery && (sync_promises_at_promotion(s) ? empty : placeholder))
		sync_prepare_standby(s);
	/* The user has promoted this standby in maintenance mode, and expects to write. */
	else if (placeholder && s->primary && !s->set->sync_strict)
		plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){ .managed = true };
	else
		return;
	s->m->sync.ssn_asked_ms = s->v->now_ms;
	s->m->sync.ssn_asked_hash = 0;
}

bool sync_delays_checkpoint(struct step *s)
{
	const struct ha_sync_memory *m = &s->m->sync;
	int64_t now_ms = s->v->now_ms, promoted_ms = s->m->promote.promoted_ms;
	if (s->sync == SYNC_OFF || s->set->sync_strict || promoted_ms == 0 ||
		now_ms - promoted_ms >= CHECKPOINT_WAITS_MS)
		return false;
	bool emptied = s->v->sql->synchronous_standby_names[0] == '\0' &&
		       now_ms - m->ssn_asked_ms < CHECKPOINTER_READS_MS;
	if (commit_wait_can_end(s) && !s->v->ssn_on_its_way && !emptied)
		return false;
	plan_wake(s, now_ms + CHECKPOINTER_READS_MS);
	return true;
}
