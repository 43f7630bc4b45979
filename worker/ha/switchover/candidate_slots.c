/* A switchover stops the primary only once a candidate has copies of the primary's logical
 * replication slots (X115, X116, X325, X326). */
#include "common/model/by_name.h"
#include "common/model/leaving.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/slots/slot_ready.h"
#include "worker/ha/switchover/switchover.h"

/* How long to wait until a candidate's member key lists the logical slots. That key can be one HA
 * cycle old, and a candidate that was recently the primary must first copy the slots. The REST API
 * waits twice as long for the result of the switchover. */
#define REPORT_WAIT_MS	10000
#define REPORT_AGAIN_MS 500

/* Whether the leader has requested this switchover because its WAL volume is filling up. */
static bool is_emergency(const struct step *s)
{
	return s->c->failover_cause[0] != '\0' && !cluster_is_leaving(s->c, s->v->name);
}

/* The leader's records of the slots are not part of the view, but its member key has their result.
 */
static bool is_unread(const struct step *s, const struct pg_slot *slot)
{
	const struct member *me = cluster_member_peek(s->c, s->v->name);
	const struct slot_report *report =
		me != NULL ? BY_NAME_FIND(me->slots, me->slot_count, slot->name) : NULL;
	return !slot->active && report != NULL && report->state == SLOT_UNREAD;
}

/* Returns why the member could not continue this slot, or NULL if that is no obstacle. */
static const char *lack_of(const struct step *s, const struct member *m, const struct pg_slot *slot)
{
	enum slot_state kind = slot_kind(s->set, slot);
	/* No wait produces a copy of such a slot, and the failover after a full volume would lose
	 * it too (X325). Patroni's clients cannot allow the loss, and expect that an unused slot of
	 * ignore_slots is no obstacle (X326). */
	if (kind == SLOT_LOCAL && (is_emergency(s) || is_unread(s, slot)))
		return NULL;
	return kind != SLOT_UNREPORTED ? slot_lack(m, slot->name, kind) : NULL;
}

static const struct pg_slot *first_lacking(const struct step *s, const struct member *m)
{
	const struct pg_sql *f = s->v->sql;
	for (unsigned i = 0; i < f->slot_count; i++) {
		if (lack_of(s, m, &f->slots[i]) != NULL)
			return &f->slots[i];
	}
	return NULL;
}

/* Returns the member for a polled peer, or NULL if the peer is not a candidate. In quorum mode the
 * poll also covers standbys that only vote for the candidate named in /failover (X59). */
static const struct member *candidate_peek(const struct step *s, unsigned peer)
{
	const char *name = s->v->peers[peer].name, *named = s->c->failover_candidate;
	return named[0] == '\0' || str_eq(name, named) ? cluster_member_peek(s->c, name) : NULL;
}

static bool possible_by_name(const struct step *s, const char *name)
{
	struct cluster c = *s->c;
	struct step named = *s;
	named.c = &c;
	return str_copy(c.failover_candidate, sizeof(c.failover_candidate), name) &&
	       successor_exists(&named, false);
}

static bool is_better(const struct step *s, const struct ha_peer *a, const struct ha_peer *b)
{
	bool a_reports = cluster_member_peek(s->c, a->name)->slots_reported;
	if (a_reports != cluster_member_peek(s->c, b->name)->slots_reported)
		return a_reports;
	if (a->failover_priority != b->failover_priority)
		return a->failover_priority > b->failover_priority;
	return a->position > b->position;
}

static const struct ha_peer *best_ready(const struct step *s)
{
	const struct ha_peer *best = NULL;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		const struct member *m = candidate_peek(s, i);
		if (m != NULL && first_lacking(s, m) == NULL && possible_by_name(s, p->name) &&
			(best == NULL || is_better(s, p, best)))
			best = p;
	}
	return best;
}

/* Returns how many candidates lack a slot, and logs each of them unless prefix is NULL. */
static unsigned note_lacking(struct step *s, int level, const char *prefix)
{
	unsigned count = 0;
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct member *m = candidate_peek(s, i);
		const struct pg_slot *slot = m != NULL ? first_lacking(s, m) : NULL;
		count += slot != NULL;
		if (slot != NULL && prefix != NULL)
			plan_note(s, level, "%s: " SLOT_LACK_FORMAT " rule=X115", prefix, m->name,
				slot->name, lack_of(s, m, slot));
	}
	return count;
}

/* Writes `name` to /failover as the candidate. Otherwise a member that lacks the logical slots
 * could win the leader race (X116). */
static void name_candidate(struct step *s, const char *name)
{
	struct ha_action *a = plan_add(s, HA_REWRITE_FAILOVER);
	a->cas.version = s->c->failover_version;
	plan_name(s, a, name);
	plan_note(s, HA_LOG_INFO, "switchover: choosing %s, others lack a logical slot rule=X116",
		name);
}

/* Whether to keep waiting for a candidate to report the logical slots. The wait is measured from
 * stream_wait_ms, which candidate_begin_wait() sets (X50). */
static bool waits_for_reports(struct step *s, bool log)
{
	struct ha_switchover_memory *m = &s->m->switchover;
	if (log && !m->slot_wait_logged)
		note_lacking(s, HA_LOG_INFO, "switchover is waiting");
	m->slot_wait_logged |= log;
	return s->v->now_ms - m->stream_wait_ms < REPORT_WAIT_MS;
}

bool slots_hold_switchover(struct step *s)
{
	const struct pg_sql *f = s->v->sql;
	if (s->c->failover_leader[0] == '\0' || !f->valid || f->in_recovery ||
		note_lacking(s, HA_LOG_INFO, NULL) == 0)
		return false;
	const struct ha_peer *ready = best_ready(s);
	if (ready == NULL && s->c->failover_allow_slot_loss) {
		note_lacking(s, HA_LOG_WARNING, "switchover continues with allow_slot_loss");
		return false;
	}
	if (waits_for_reports(s, ready == NULL) || ready != NULL) {
		plan_wake(s, s->v->now_ms + REPORT_AGAIN_MS);
	} else {
		note_lacking(s, HA_LOG_WARNING, "switchover is refused");
		plan_add(s, HA_CLEAR_FAILOVER)->cas.version = s->c->failover_version;
	}
	if (ready != NULL)
		name_candidate(s, ready->name);
	return true;
}
