/* Setters for the fields of struct ha_memory that several folders of worker/ha change. Only the
 * folder that owns a field may write it directly. `make deps` checks that the others do not. */
#include "common/core/utf8.h"
#include "worker/ha/base/base.h"

/* Records whether this member has won the leader key, and so may promote. The key is not won if the
 * DCS applied the request for it long after it was sent. A replica must then release the key
 * (X18). */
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

void rewind_forget(struct step *s)
{
	s->m->rewind.state = REWIND_INITIAL;
}

/* The checkpoint after the promotion is complete, so other members can rewind from this one. */
void rewind_source_is_ready(struct step *s)
{
	s->m->rewind.state = REWIND_CHECKPOINT;
}

/* Records that this member's PostgreSQL streams WAL, and so has not diverged. The divergence check
 * then need not be repeated, even if it used an outdated LSN from pg_control. */
void rewind_check_confirmed(struct step *s)
{
	s->m->rewind.checked_before_replay = false;
}

/* A member ignores /history after it has got its data from a standby cluster's remote primary. This
 * function ends that exception. Call it when another member leads (X84). */
void remote_origin_forget(struct step *s)
{
	s->m->rewind.before_remote.noted = false;
}

/* Call this after a restore or a major upgrade has replaced the data directory. */
void old_data_forget(struct step *s)
{
	struct ha_memory *m = s->m;
	m->wal = (struct ha_wal_memory){ .timeline = 0 };
	m->rewind = (struct ha_rewind_memory){ .state = REWIND_INITIAL };
	m->demote = (struct ha_demote_memory){ .ended_ms = 0 };
	m->timeline.diverged = m->timeline.told = false;
	m->leader.gave_way_tli = m->leader.gave_way_count = 0;
	start_is_awaited(s, false);
}
