/* Setters for the fields of struct ha_memory that several folders of worker/ha change. Only the
 * folder that owns a field may write it directly. `make deps` checks that the others do not. */
#include "common/core/utf8.h"
#include "worker/ha/base/base.h"

/* Records whether this member may promote while it holds the leader key. Holding the key is not
 * enough, because the DCS may grant an old request for it after other members have led. A replica
 * that holds the key without `won` releases it (X18). */
void leader_key_won(struct step *s, bool won)
{
	s->m->leader.lock_won = won;
}

/* Makes stage_sync() treat the leader key as held before this HA cycle, not as just acquired. */
void leader_key_was_held(struct step *s)
{
	s->m->cycle.act_why = ACT_HAD_LOCK;
}

/* The winner of a leader race releases the leader key if /sync changes before its promotion (X51).
 * This function turns that check off. Call it once the leader runs a primary, or if it took the key
 * without a race. */
void race_is_over(struct step *s)
{
	s->m->leader.race_decided = false;
}

/* Sets whether the next promotion waits until /history has the remote primary's timelines (X84). */
void history_is_due_first(struct step *s, bool due)
{
	s->m->leader.history_first = due;
}

void promotion_has_reason(struct step *s, const char *reason)
{
	utf8_copy(s->m->timeline.reason, sizeof(s->m->timeline.reason), reason);
}

/* Keeps the text from promotion_has_reason() until the next promotion, even if PostgreSQL restarts
 * first. */
void promotion_reason_is_unused(struct step *s)
{
	s->m->timeline.reason_generation = 0;
}

void promotion_begins(struct step *s)
{
	s->m->wal.timeline = 0;
	rewind_forget(s);
}

void demotion_forget(struct step *s)
{
	s->m->demote.mode = 0;
	s->m->demote.ended_ms = 0;
}

/* Delays the next attempt to release the leader key by wait_ms (X48). */
void release_waits(struct step *s, int64_t wait_ms)
{
	s->m->demote.release_again_ms = s->v->now_ms + wait_ms;
}

/* Sets whether a later HA cycle must check that PostgreSQL has started successfully (A11). */
void start_is_awaited(struct step *s, bool awaited)
{
	s->m->postgres.recovering = awaited;
}

void restart_is_awaited(struct step *s, int64_t timeout_ms)
{
	s->m->postgres.start_timeout_ms = timeout_ms;
	start_is_awaited(s, true);
}

void start_failures_forget(struct step *s)
{
	s->m->postgres.start_failed_ms = 0;
}

void crash_recovery_forget(struct step *s)
{
	s->m->postgres.crash_recovery_started_ms = 0;
}

void rewind_trigger(struct step *s)
{
	if (s->m->rewind.state == REWIND_NEED)
		return;
	s->m->rewind.state = REWIND_CHECK;
	s->m->rewind.checked_ms = 0;
}

/* A WAL receiver would overwrite this member's own WAL, and so hide it from the check (X43). */
void rewind_check_before_streaming(struct step *s)
{
	s->m->rewind.recovered_unchecked = true;
	if (s->m->rewind.state == REWIND_INITIAL || s->m->rewind.state == REWIND_NOT_NEED)
		rewind_trigger(s);
}

void rewind_forget(struct step *s)
{
	s->m->rewind.state = REWIND_INITIAL;
}

/* The checkpoint after the promotion is complete, so other members can rewind from this one. */
void rewind_source_is_ready(struct step *s)
{
	s->m->rewind.state = REWIND_CHECKPOINT;
}

/* Cancels the repetition of the divergence check. A check that took a standby's LSN from pg_control
 * is normally repeated, because replay may pass that LSN. Call this once PostgreSQL streams WAL,
 * which shows that it has not diverged. */
void rewind_check_confirmed(struct step *s)
{
	s->m->rewind.checked_before_replay = false;
}

/* Makes /history apply to this member again. The key is ignored after a clone or rewind from a
 * standby cluster's remote primary, whose timelines it may lack. Call this when another member
 * leads (X84). */
void remote_origin_forget(struct step *s)
{
	s->m->rewind.before_remote.noted = false;
}

/* Call this after a restore or a major upgrade has replaced the data directory. */
void old_data_forget(struct step *s)
{
	struct ha_memory *m = s->m;
	m->wal = (struct ha_wal_memory){ .timeline = 0 };
	m->seen.recorded_timeline = 0;
	m->rewind = (struct ha_rewind_memory){ .state = REWIND_INITIAL };
	m->demote = (struct ha_demote_memory){ .ended_ms = 0 };
	m->timeline.diverged = m->timeline.told = false;
	m->leader.gave_way_tli = m->leader.gave_way_count = 0;
	start_is_awaited(s, false);
}
