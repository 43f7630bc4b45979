/* Ends two shutdowns that could last for ever and that outage.c does not cover: a smart shutdown,
 * and the shutdown of a former leader whose archiver hangs (X185, X186). */
#include "worker/ha/outage/outage.h"
#include "worker/ha/sync/sync_state.h"

/* Turns a smart shutdown into a fast one, because a smart one would wait for the agent's sessions.
 * No timeout is set here: outage.c limits the shutdown of a leader (X185, X98). */
static void end_smart_shutdown(struct step *s)
{
	const struct ha_view *v = s->v;
	if (v->task != TASK_NONE || v->proc != PG_PROC_RUNNING || !v->sql->valid ||
		!v->files->stopping || v->files->read_at_ms <= v->proc_started_at_ms ||
		s->m->stall.smart_generation == v->generation)
		return;
	s->m->stall.smart_generation = v->generation;
	plan_add(s, HA_STOP_PG)->stop.mode = PG_STOP_FAST;
	plan_note(s, HA_LOG_WARNING,
		"PostgreSQL is in a smart shutdown, which would wait for the agent's sessions: changing to a fast shutdown rule=X185");
}

/* Whether the leader, in strict synchronous mode, has no standby but this member. Names in /sync
 * without a member key are ignored, because strict mode keeps a lost standby listed. */
static bool is_the_only_standby(const struct step *s)
{
	if (s->sync == SYNC_OFF || !s->set->sync_strict || s->standby || s->unlocked ||
		str_eq(s->leader, s->v->name) || s->v->store != STORE_OK || !s->v->c_fresh ||
		s->set->tags.nosync || s->set->tags.nostream)
		return false;
	for (unsigned i = 0; i < s->c->sync_voter_count; i++) {
		const struct member *m = sync_member_named(s, s->c->sync_voters[i]);
		if (m != NULL && !str_eq(m->name, s->v->name))
			return false;
	}
	return true;
}

/* Changes a former leader's shutdown to an immediate one after the new leader has needed it as its
 * only synchronous standby for primary_outage_timeout. The shutdown normally waits for the archiver
 * without a limit, because no other member archives the remaining WAL. But this member cannot
 * stream until it has restarted, so the new leader's commits would wait too (X186, V16). */
static void end_archiving(struct step *s)
{
	const struct ha_view *v = s->v;
	int64_t *since_ms = &s->m->stall.needed_as_standby_ms;
	if (v->task != TASK_DEMOTE || v->proc != PG_PROC_STOPPING || v->request.shutdown ||
		!v->files->control.valid || v->files->control.state != PG_DB_SHUTDOWNED ||
		s->set->primary_outage_timeout_ms == 0 || !is_the_only_standby(s)) {
		*since_ms = 0;
		return;
	}
	if (*since_ms == 0)
		*since_ms = v->now_ms;
	int64_t until_ms = *since_ms + s->set->primary_outage_timeout_ms;
	if (v->now_ms < until_ms)
		plan_wake(s, until_ms);
	if (v->now_ms < until_ms || stop_is_ordered(s))
		return;
	plan_stop_at_once(s);
	plan_note(s, HA_LOG_ERROR,
		"commits on %s have waited %d seconds for this member as a standby: no longer waiting for archive_command. "
		"The archive may lack WAL: take a new base backup rule=X186",
		s->leader, (int)((v->now_ms - *since_ms) / 1000));
}

bool rule_endless_shutdown(struct step *s)
{
	if (!s->paused && s->v->files->valid) {
		end_smart_shutdown(s);
		end_archiving(s);
	}
	return false;
}
