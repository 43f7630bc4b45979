/* Setters for the fields of struct ha_memory that several folders of worker/ha change. One folder
 * owns each field and writes it directly. The others must call these functions (make deps). */
#include "common/core/utf8.h"
#include "worker/ha/base/base.h"

/* Sets whether this member may promote under the leader key that it holds (X18). */
void leader_key_won(struct step *s, bool won)
{
	s->m->leader.lock_won = won;
}

/* Makes stage_sync() treat the leader key as held before this HA cycle, not as just acquired. */
void leader_key_was_held(struct step *s)
{
	s->m->cycle.act_why = ACT_HAD_LOCK;
}

/* Ends the check that releases a newly won leader key if /sync has changed since the leader race.
 * Call it when a primary runs under the key, or the key was taken without a race (X51). */
void race_is_over(struct step *s)
{
	s->m->leader.race_decided = false;
}

/* Whether /history is written before the next promotion (X84). */
void history_is_due_first(struct step *s, bool due)
{
	s->m->leader.history_first = due;
}

void promotion_has_reason(struct step *s, const char *reason)
{
	utf8_copy(s->m->timeline.reason, sizeof(s->m->timeline.reason), reason);
}

/* Keeps the promotion's reason for /history from being cleared as that of an earlier promotion. */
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

/* Whether a later HA cycle must check the outcome of a start (A11). */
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

/* Cancels the second divergence check after a crash: a standby that streams has not diverged. */
void rewind_check_confirmed(struct step *s)
{
	s->m->rewind.checked_before_replay = false;
}

/* Forgets that the data came from the remote primary, because another member leads now (X84). */
void remote_origin_forget(struct step *s)
{
	s->m->rewind.before_remote.noted = false;
}

/* Resets the state of a data directory that a restore or a major upgrade has replaced. */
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
