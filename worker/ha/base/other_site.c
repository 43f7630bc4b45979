/* Keeps this site from writing after its second site was promoted later (X260 to X262). The sites
 * share no leader key, so these rules rest on what common/model/site.h says of the other. */
#include "worker/ha/base/base.h"

#define ASK_MS		15000 /* pgregent-store reports a silent site well before this */
#define ANSWER_VALID_MS 10000

bool site_superseded(const struct step *s)
{
	return site_is_superseded(s->set, &s->v->site);
}

/* A replica may not have noticed an outage of the DCS, and may stream from a primary that has been
 * demoted. So it needs new WAL as its evidence, or a switchover, which must not be delayed. */
static bool site_serves(const struct step *s)
{
	const struct member *leader = cluster_leader_peek(s->c);
	if (!s->v->sql->valid)
		return false;
	if (s->has_lock)
		return s->primary;
	bool wal_arrives = s->m->wal.prev_lsn != 0 && my_position(s) > s->m->wal.prev_lsn;
	return s->v->sql->receiver_streaming && leader != NULL && str_eq(leader->role, "primary") &&
	       (wal_arrives || cluster_switchover_due(s->c, s->v->wall_us));
}

/* Whether this site was writing until an ordinary failover began, or has just asked the other. */
static bool is_informed(const struct step *s)
{
	const struct ha_site_memory *m = &s->m->site;
	int64_t failover_ms = settings_dcs_lease_ms(s->set) + s->set->loop_wait_ms;
	return (m->served_ms != 0 && s->v->now_ms - m->served_ms < failover_ms) ||
	       (m->answered_ms != 0 && s->v->now_ms - m->answered_ms < ANSWER_VALID_MS);
}

static void ask(struct step *s)
{
	struct ha_site_memory *m = &s->m->site;
	if (m->asked_ms != 0 && m->answered_ms == 0)
		return;
	m->asked_ms = s->v->now_ms;
	m->answered_ms = 0;
}

/* After a break, the DCS and the WAL may still show the primary of before. So a replica asks the
 * other site once before it relies on them again. */
static void remember_serving(struct step *s)
{
	if (s->has_lock || is_informed(s))
		s->m->site.served_ms = s->v->now_ms;
	else
		ask(s);
}

static void remember_answer(struct step *s)
{
	struct ha_site_memory *m = &s->m->site;
	const struct ha_view *v = s->v;
	if (m->asked_ms == 0 || m->answered_ms != 0 ||
		(v->site.answered_ms != m->asked_ms && v->now_ms < m->asked_ms + ASK_MS))
		return;
	/* If this worker was stalled meanwhile, the answer is as old as the limit of the wait. */
	m->answered_ms = v->now_ms < m->asked_ms + ASK_MS ? v->now_ms : m->asked_ms + ASK_MS;
}

void site_remember(struct step *s)
{
	if (!s->v->site.linked || s->set->stopped_cluster || s->standby ||
		s->v->store == STORE_FAILING) {
		s->m->site = (struct ha_site_memory){ 0 };
		return;
	}
	remember_answer(s);
	if (site_serves(s))
		remember_serving(s);
}

/* Ends the HA cycle while the other site is being asked. A switchover or an ordinary failover does
 * not wait: this site has been writing all along, and X262 stops it when it learns more (X260). */
bool site_awaited(struct step *s)
{
	const struct other_site *other = &s->v->site;
	if (!other->linked || s->standby || s->primary)
		return false;
	if (is_informed(s)) {
		if (!other->responds)
			plan_note(s, HA_LOG_WARNING,
				"continuing without knowing whether the site %s was promoted: it does not report rule=X260",
				other->name);
		return false;
	}
	ask(s);
	plan_wake(s, s->m->site.asked_ms + ASK_MS);
	return plan_done(s, RULE_X260, "asking the site %s whether it was promoted", other->name);
}

const char *site_superseded_how(const struct step *s)
{
	return site_standing(s->set, &s->v->site) == SITE_TIED ? "was promoted too"
							       : "was promoted later";
}

/* Stops the primary of a superseded site. It then starts as a standby without an upstream, so its
 * commits stay readable. In maintenance mode only the agent's own promotion is stopped (X262). */
bool rule_site_superseded(struct step *s)
{
	enum ha_task task = s->v->task;
	enum ha_demote_mode mode = s->m->demote.mode;
	bool begins = task == TASK_PROMOTE || task == TASK_START_PRIMARY ||
		      (s->pg_there && s->v->promote_sent && !s->primary);
	if (!site_superseded(s) || !(begins || (s->primary && !s->paused)))
		return false;
	/* A step of these two has stopped the primary, and op_resume_primary() starts none. */
	if (task == TASK_PG_UPGRADE || task == TASK_RESTORE ||
		(task == TASK_DEMOTE &&
			(mode == DEMOTE_IMMEDIATE || mode == DEMOTE_IMMEDIATE_NOLOCK)))
		return false;
	if (s->has_lock)
		switchover_remove(s);
	plan_demote(s, s->has_lock ? DEMOTE_IMMEDIATE : DEMOTE_IMMEDIATE_NOLOCK);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X262, "demoting self because the site %s %s", s->v->site.name,
		site_superseded_how(s));
}
