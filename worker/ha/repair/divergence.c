/* Tracks and reports this member's divergence from the leader (X43, X82). */
#include <stdio.h>

#include "common/core/utf8.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/repair/repair.h"

/* Forgets a divergence from the remote primary once the promoted standby cluster has had no leader
 * for twice ttl. The divergence bars this member from the leader race, and a new check needs a
 * leader to compare with. So if all members had diverged, none would ever lead (X43). */
static void expire_remote_divergence(struct step *s)
{
	struct ha_rewind_memory *r = &s->m->rewind;
	if (s->standby || !s->unlocked || !r->twin || !r->twin_of_remote) {
		r->twin_until_ms = 0;
	} else if (r->twin_until_ms == 0) {
		r->twin_until_ms = s->v->now_ms + 2 * s->set->ttl_ms;
	} else if (s->v->now_ms >= r->twin_until_ms) {
		r->twin = r->twin_of_remote = false;
		s->m->timeline.diverged = s->m->timeline.told = false;
	}
}

void divergence_remember(struct step *s)
{
	struct ha_timeline *t = &s->m->timeline;
	/* Once a standby cluster is promoted, its leader's WAL is authoritative. So the leader
	 * forgets its divergence from the remote primary, even if its key has just expired. */
	bool led = s->has_lock || (s->unlocked && str_eq(s->m->seen.leader, s->v->name));
	if (led && !s->standby && s->m->rewind.twin_of_remote)
		s->m->rewind.twin = s->m->rewind.twin_of_remote = false;
	expire_remote_divergence(s);
	s->m->rewind.remote_restored &= s->standby;
	if (!s->unlocked && !str_eq(s->leader, s->v->name))
		remote_origin_forget(s);
	if (!s->has_lock || !s->primary || leader_key_just_won(s))
		return;
	t->diverged = t->told = s->m->rewind.recovered_unchecked = false;
	/* A primary that holds the leader key defines the cluster's history, even if it had
	 * diverged and a user promoted it in maintenance mode. */
	if (s->v->sql->valid)
		s->m->rewind.twin = false;
}

/* Returns why a diverged member needs a manual reinit. Returns NULL if it will be rewound or cloned
 * automatically, or if pg_control is needed to decide and has not been read. */
static const char *why_not_repaired(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	if (s->m->rewind.twin && s->m->rewind.leader_reset)
		return "which has lost WAL of its own, by pg_resetwal or by damage";
	if (s->set->remove_on_diverged && !s->standby)
		return NULL;
	if (s->m->rewind.twin)
		return "pg_rewind cannot distinguish two timelines with the same ID";
	if (s->v->can_rewind)
		return NULL;
	if (!s->set->use_pg_rewind)
		return "rewind is off";
	return f->valid && f->control.valid ? "rewind needs wal_log_hints or data checksums" : NULL;
}

/* Marks this member as diverged. Its health checks then fail, because it has rows that the cluster
 * lacks. Returns true if the member needs a manual reinit, and then logs an error once (X82). */
static bool timeline_diverged(struct step *s, const char *failure)
{
	struct ha_timeline *t = &s->m->timeline;
	const char *why = failure != NULL ? failure : why_not_repaired(s);
	const char *from = s->leader[0] != '\0' && !s->standby ? s->leader : "the remote primary";
	t->diverged = true;
	t->diverged_lsn = s->v->rewind_fork;
	if (why == NULL || (t->told && str_eq(t->diverged_from, from)))
		return why != NULL;
	char lsn[20] = "?";
	if (t->diverged_lsn != 0)
		str_from_lsn(t->diverged_lsn, lsn);
	plan_note(s, HA_LOG_ERROR,
		"diverged at %s from %s, %s, reinit needed (pgregentctl reinit): until then this member is not a healthy replica rule=X82",
		lsn, from, why);
	t->told = true;
	bool fits = str_copy(t->diverged_from, LIMIT_NAME, from);
	INVARIANT(fits);
	return true;
}

void ha_replication_note(const struct ha_memory *m, char out[static HA_NOTE_LEN])
{
	const struct ha_timeline *t = &m->timeline;
	char lsn[20];
	out[0] = '\0';
	if (t->diverged) {
		str_from_lsn(t->diverged_lsn, lsn);
		snprintf(out, HA_NOTE_LEN, "diverged%s%s%s", t->diverged_lsn != 0 ? " at " : "",
			t->diverged_lsn != 0 ? lsn : "", t->told ? ", reinit needed" : "");
	} else if (ha_repair_needed(m)) {
		snprintf(out, HA_NOTE_LEN, "%s, reinit needed",
			m->repair.fault == FAULT_WAL_REMOVED ? "WAL removed" : "damaged");
	} else if (t->waits_for[0] != '\0') {
		int n = (int)utf8_fit(t->waits_for, strlen(t->waits_for), 80);
		snprintf(out, HA_NOTE_LEN, "waiting for %.*s", n, t->waits_for);
	}
}

void data_replaced(struct ha_memory *m)
{
	m->rewind.twin = m->rewind.recovered_unchecked = m->rewind.remote_restored = false;
	m->timeline.diverged = m->timeline.told = false;
	lost_wal_forget(m);
}

void rewind_check_ended(struct step *s, enum ha_task_result result)
{
	struct ha_memory *m = s->m;
	m->rewind.checked_ms = s->v->now_ms;
	m->rewind.checked_before_replay =
		!s->v->sql->valid && s->v->files->control.state == PG_DB_IN_ARCHIVE_RECOVERY;
	if (!s->pg_there)
		m->rewind.checked_generation = s->v->generation;
	/* After a failed check the previous result stands, so a diverged member stays diverged. */
	if (result != TASK_RESULT_TRUE)
		return;
	m->rewind.recovered_unchecked = false;
	enum ha_rewind_state now = s->v->rewind_check_result;
	upstream_hold_checked(s, now != REWIND_NOT_NEED);
	/* "twin" means that this member has the same timeline ID as the server it was compared
	 * with, but a different history. rewind.state then stays REWIND_CHECK. */
	m->rewind.twin = s->v->rewind_twin;
	m->rewind.leader_reset = s->v->rewind_leader_reset;
	m->rewind.twin_of_remote = m->rewind.twin && s->standby;
	if (s->v->rewind_restored && !m->rewind.remote_restored)
		plan_note(s, HA_LOG_WARNING,
			"not running pg_rewind: the remote primary was restored to an earlier time, so this member keeps its data until pgregentctl reinit --from-remote rule=%s",
			rule_name(RULE_X270));
	m->rewind.remote_restored = s->v->rewind_restored;
	m->rewind.need_of_remote = now == REWIND_NEED && s->standby;
	if (m->rewind.state == REWIND_CHECK && (now == REWIND_NEED || now == REWIND_NOT_NEED))
		m->rewind.state = now;
	if (now == REWIND_NOT_NEED)
		data_replaced(m);
	else if ((now == REWIND_NEED || m->rewind.twin) && timeline_diverged(s, NULL) &&
		 !m->rewind.twin)
		m->rewind.state = REWIND_FAILED;
}

void rewind_ended(struct step *s, enum ha_task_result result)
{
	struct ha_memory *m = s->m;
	bool removes = settings_failed_rewind_removes(s->set);
	m->rewind.failed_ms = result == TASK_RESULT_TRUE ? 0 : s->v->now_ms;
	if (result == TASK_RESULT_TRUE) {
		m->rewind.state = REWIND_SUCCESS;
		start_failures_forget(s);
		data_replaced(m);
		/* Record that the data came from the remote primary, whose timelines /history may
		 * lack. Otherwise, if the standby cluster is promoted before that key is updated,
		 * the comparison with /history could bar this member from leading (X84). */
		if (str_eq(m->rewind.source, HA_TARGET_REMOTE)) {
			if (s->has_lock)
				history_is_due_first(s, true);
			history_data_from_remote(s);
		}
	} else if (result == TASK_RESULT_FALSE) {
		/* If the settings delete the data directory after a failed pg_rewind, a later HA
		 * cycle takes a new base backup (A12). */
		m->rewind.state = removes ? REWIND_INITIAL : REWIND_FAILED;
		if (!removes)
			timeline_diverged(s, "pg_rewind failed");
	} else if (s->v->rewind_check_again) {
		/* pg_rewind saw no divergence, although the divergence check did. Check again, or
		 * the leader's WAL could be appended to diverged WAL (X43). */
		m->rewind.state = REWIND_CHECK;
		m->rewind.checked_ms = 0;
	}
}
