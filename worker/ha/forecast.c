/* Lets the HA rules decide on a copy of the cluster that has just lost its leader (X301). It has no
 * rule of its own: it only plays the DCS, the clock and the other members. See ha_forecast.h. */
#include "common/model/ha_forecast.h"

#include <stdio.h>

#include "common/core/hash.h"
#include "common/core/utf8.h"
#include "worker/ha/eligibility/eligibility.h"

#define STEPS_MAX 96
#define SHORT_WAITS_MS                                                                             \
	30000 /* the sum of the waits that no setting limits, such as X204 and X260 */
#define POLL_MS	     30000
#define POLL_SOON_MS 1000 /* for a user, or while a member does not respond */

/* ---- the cluster without its leader ---- */

/* Maintenance mode and a request in /failover are left out. They concern the whole cluster, and a
 * switchover needs the answer in spite of both. */
static void lose_leader(
	struct forecast_work *w, const struct ha_view *view, const struct ha_memory *memory)
{
	const struct cluster *c = view->c;
	w->memory = *memory;
	w->set = *view->set;
	w->set.pause = false;
	w->sql = *view->sql;
	w->cluster = *c;
	w->cluster.members = w->members;
	w->cluster.member_count = 0;
	for (unsigned i = 0; i < c->member_count && i < LIMIT_MEMBERS; i++) {
		if (&c->members[i] != cluster_leader_peek(c))
			w->members[w->cluster.member_count++] = c->members[i];
	}
	w->cluster.leader_present = w->cluster.failover_present = false;
	w->cluster.failover_scheduled = false;
	w->cluster.leader[0] = w->cluster.leader_session[0] = '\0';
	w->cluster.failover_leader[0] = w->cluster.failover_candidate[0] = '\0';
	/* X13 ends when this leader records its shutdown, or about when its key expires. */
	w->cluster.last_leader_demoted |= !cluster_unlocked(c) && str_eq(c->last_leader, c->leader);
	/* The standbys stream from this leader only until it stops, or is lost (X340). */
	if (!cluster_unlocked(c))
		w->memory.seen.leader_fence = LEADER_FENCED;
	w->view = *view;
	w->view.c = &w->cluster;
	w->view.set = &w->set;
	w->view.sql = &w->sql;
	w->view.failsafe_leader[0] = '\0';
	w->view.peers = w->peers;
	w->view.peer_count = 0;
}

static const struct ha_peer *response_of(const struct forecast_poll *poll, const char *name)
{
	for (unsigned i = 0; i < poll->count; i++) {
		if (str_eq(poll->peers[i].name, name))
			return &poll->peers[i];
	}
	return NULL;
}

/* Which standby is ahead changes with each commit, and one that is ahead takes over instead. So a
 * standby on this member's timeline counts as its equal. */
static struct ha_peer as_equal(const struct forecast_work *w, struct ha_peer p)
{
	if (p.answered && p.in_recovery && p.position > 0 && p.timeline == w->sql.timeline)
		p.position = pg_sql_position(&w->sql);
	if (p.failover_priority > w->set.tags.failover_priority)
		p.failover_priority = w->set.tags.failover_priority;
	return p;
}

/* A member without a key, such as the lost leader, counts as silent. Returns false if another one
 * has not been polled yet. */
static bool answer_poll(struct forecast_work *w, const struct forecast_poll *poll)
{
	const struct ha_action *a = &w->plan.actions[w->plan.count - 1];
	bool complete = true;
	w->view.peer_count = w->name_count = 0;
	for (unsigned i = 0; i < a->name_count && i < LIMIT_PEERS; i++) {
		const char *name = w->plan.names[a->name_first + i];
		const struct ha_peer *response = response_of(poll, name);
		struct ha_peer *p = &w->peers[w->view.peer_count++];
		memset(p, 0, sizeof(*p));
		memcpy(p->name, name, LIMIT_NAME);
		if (cluster_member_peek(&w->cluster, name) == NULL)
			continue;
		memcpy(w->names[w->name_count++], name, LIMIT_NAME);
		complete &= response != NULL;
		if (response != NULL)
			*p = as_equal(w, *response);
	}
	return complete;
}

/* Moves the clock to the end of a wait. Returns false if the rules wait for no time within reach.
 */
static bool let_time_pass(struct forecast_work *w, int64_t began_ms)
{
	const struct settings *set = &w->set;
	int64_t at_ms = w->plan.next_run_ms;
	int64_t limit_ms = began_ms + 2 * settings_dcs_lease_ms(set) + set->last_leader_timeout_ms +
			   set->primary_race_backoff_ms + SHORT_WAITS_MS;
	for (unsigned i = 0; i < w->plan.count; i++) {
		if (w->plan.actions[i].kind == HA_TASK_START)
			return false;
	}
	if (at_ms <= w->view.now_ms || at_ms > limit_ms)
		return false;
	w->view.now_ms = w->sql.asked_at_ms = at_ms;
	return true;
}

/* ---- the result ---- */

static void describe_missing_votes(const struct forecast_work *w, struct forecast *f)
{
	char text[FORECAST_REASON_BYTES + LIMIT_NAME];
	const struct ha_peer *silent = NULL;
	for (unsigned i = 0; silent == NULL && i < w->view.peer_count; i++) {
		if (!w->peers[i].answered && !str_eq(w->peers[i].name, f->leader))
			silent = &w->peers[i];
	}
	snprintf(text, sizeof(text), "it would not get enough quorum votes%s%s",
		silent != NULL ? "; it gets no LSN from the REST API of " : "",
		silent != NULL ? silent->name : "");
	utf8_copy(f->reason, sizeof(f->reason), text);
}

/* The race logs why a member is ineligible as a note, and ends the cycle with Patroni's words. */
static void take_reason(const struct forecast_work *w, struct forecast *f)
{
	const struct ha_plan *plan = &w->plan;
	if (plan->votes_counted && plan->spare_votes < 0)
		describe_missing_votes(w, f);
	else if (w->view.task != TASK_NONE)
		snprintf(f->reason, sizeof(f->reason), "an operation is in progress: %s",
			ha_task_word(w->view.task));
	else if (plan->note_count > 0)
		utf8_copy(f->reason, sizeof(f->reason), plan->notes[plan->note_count - 1]);
	else if (f->reason[0] == '\0')
		utf8_copy(f->reason, sizeof(f->reason), plan->reason);
}

static enum forecast_answer run_rules(
	struct forecast_work *w, const struct forecast_poll *poll, struct forecast *f)
{
	static const struct ha_result done = { .present = true, .outcome = HA_OUT_OK };
	const struct ha_result *result = NULL;
	int64_t began_ms = w->view.now_ms;
	for (unsigned i = 0; i < STEPS_MAX; i++) {
		if (result == NULL)
			f->reason[0] = '\0';
		ha_step(&w->view, &w->memory, result, &w->plan);
		w->view.task_ended = TASK_NONE;
		if (ha_awaits_leader_key(&w->memory)) {
			if (w->plan.votes_counted)
				f->spare_votes = w->plan.spare_votes > 0 ? w->plan.spare_votes : 0;
			f->reason[0] = '\0';
			return FORECAST_YES;
		}
		take_reason(w, f);
		result = w->plan.await != AWAIT_NONE ? &done : NULL;
		if (w->plan.await == AWAIT_PEERS && !answer_poll(w, poll))
			return FORECAST_UNKNOWN;
		if (w->plan.await == AWAIT_NONE && !let_time_pass(w, began_ms))
			break;
		if (result != NULL && w->plan.await != AWAIT_PEERS && w->plan.await != AWAIT_REREAD)
			break;
	}
	if (f->reason[0] == '\0')
		utf8_copy(
			f->reason, sizeof(f->reason), "it would not take part in the leader race");
	return FORECAST_NO;
}

/* A member that is behind, or whose task or shutdown will end, keeps nobody from leading. */
static bool holds_back(const struct step *s, unsigned obstacles)
{
	const struct ha_view *v = s->v;
	struct ha_peer me = { .answered = (obstacles & LEAD_SILENT) == 0,
		.in_recovery = true,
		.position = my_position(s),
		.timeline = my_timeline(s),
		.nofailover = (obstacles & LEAD_NOFAILOVER) != 0,
		.watchdog_failed = v->watchdog_failed };
	memcpy(me.name, v->name, sizeof(me.name));
	bool behind = (obstacles & LEAD_LAG) != 0 ||
		      (!v->sql->receiver_streaming && my_position(s) < race_last_position(s));
	bool passes = v->task != TASK_NONE || s->starting || v->request.shutdown ||
		      v->request.restart || v->request.reinit;
	return !behind && !passes && race_yields_to(s, &me);
}

static void add_obstacles(struct forecast_work *w, bool shows_nofailover, struct forecast *f)
{
	struct step s;
	step_init(&s, &w->view, &w->memory, NULL, NULL);
	f->obstacles = race_own_obstacles(&s) | (shows_nofailover ? LEAD_NOFAILOVER : 0);
	if (w->sql.timeline_unconfirmed && !w->memory.rewind.twin)
		f->obstacles &= ~LEAD_DIVERGED;
	if (s.quorum_active && s.c->sync_voter_count == 0 && !cluster_sync_matches(s.c, s.v->name))
		f->obstacles |= LEAD_NO_VOTERS;
	f->holds_back = holds_back(&s, f->obstacles);
	char *rule = strstr(f->reason, " rule=");
	if (rule != NULL)
		*rule = '\0';
}

void ha_forecast(const struct ha_view *view, const struct ha_memory *memory,
	const struct forecast_poll *poll, struct forecast_work *work, struct forecast *result)
{
	const struct cluster *c = view->c;
	struct forecast f = { .answer = FORECAST_UNKNOWN, .spare_votes = FORECAST_NO_VOTES };
	work->name_count = 0;
	if (!view->c_fresh || view->lock == LOCK_HELD || view->lock == LOCK_UNCERTAIN ||
		(!cluster_unlocked(c) && str_eq(c->leader, view->name))) {
		*result = f;
		return;
	}
	memcpy(f.leader, cluster_unlocked(c) ? memory->seen.leader : c->leader, sizeof(f.leader));
	f.sync_hash = forecast_sync_hash(c);
	lose_leader(work, view, memory);
	/* No leader hands over to a member that shows this tag, even if its cause will pass. */
	const char *tagged = ha_nofailover_reason(view, memory);
	if (tagged != NULL)
		utf8_copy(f.reason, sizeof(f.reason), tagged);
	f.answer = tagged != NULL ? FORECAST_NO : run_rules(work, poll, &f);
	if (f.answer == FORECAST_NO)
		add_obstacles(work, tagged != NULL, &f);
	if (f.answer != FORECAST_UNKNOWN)
		*result = f;
}

/* ---- when to poll ---- */

uint64_t ha_forecast_members_hash(const struct cluster *c, const char *own_name)
{
	uint64_t hash = hash_add(hash_add_str(HASH_START, c->leader), forecast_sync_hash(c));
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		if (str_eq(m->name, own_name) || str_eq(m->name, c->leader))
			continue;
		hash = hash_add_str(hash_add_str(hash, m->name), m->api_url);
		hash = hash_add_str(hash_add_str(hash, m->state), m->role);
		hash = hash_add(hash_add(hash, (uint64_t)m->timeline), m->tags.nofailover);
		hash = hash_add(hash, m->forecast.obstacles & LEAD_UNABLE);
	}
	return hash;
}

bool ha_forecast_poll_is_due(const struct ha_view *view, const struct forecast_poll *poll,
	const struct forecast_work *work, bool requested)
{
	/* Without a leader the real race is polling, and must not be slowed down. */
	if (work->name_count == 0 || (cluster_unlocked(view->c) && !requested))
		return false;
	bool soon = requested;
	for (unsigned i = 0; i < work->name_count; i++) {
		const struct ha_peer *p = response_of(poll, work->names[i]);
		if (p == NULL)
			return true;
		soon |= !p->answered || !p->in_recovery || p->timeline != view->sql->timeline;
	}
	/* In a large cluster a member sends one request a second at most, on average. */
	int64_t every_ms = POLL_MS + (int64_t)work->name_count * 1000;
	return poll->members_hash != ha_forecast_members_hash(view->c, view->name) ||
	       view->now_ms - poll->asked_ms >= (soon ? POLL_SOON_MS : every_ms);
}
