/* Chooses the coordinator's next statement on pg_dist_node. Pure. */
#include "worker/ha/citus/citus_coordinator.h"

#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/core/utf8.h"

#define FIRST_RETRY_MS 200
/* How often pg_dist_node is reread while Citus syncs its metadata in the background. */
#define UNSYNCED_MS 1000
/* A statement that adds or removes a node is interrupted after this long if it delays the update of
 * a primary's address. Such a statement runs on all primaries with two-phase commit, and can hang.
 * Interrupting is safe, because Citus resolves the prepared transactions that remain. */
#define RESIZE_MS      1000
#define IDLE_MARGIN_MS 5000

const struct citus_group_state *citus_state_peek(const struct citus_coordinator *c, int group)
{
	for (unsigned i = 0; i < c->state_count; i++) {
		if (c->states[i].id == group)
			return &c->states[i];
	}
	return NULL;
}

static struct citus_group_state *state_of(struct citus_coordinator *c, int group)
{
	const struct citus_group_state *known = citus_state_peek(c, group);
	if (known != NULL)
		return &c->states[known - c->states];
	INVARIANT(c->state_count < ARRAY_LEN(c->states));
	c->states[c->state_count] = (struct citus_group_state){ .id = group };
	return &c->states[c->state_count++];
}

static void forget_gone_groups(struct citus_coordinator *c, const struct citus_groups *all)
{
	for (unsigned i = c->state_count; i > 0; i--) {
		int id = c->states[i - 1].id;
		if (citus_group_peek(all, id) == NULL && !(c->tx.open && c->tx.group == id))
			c->states[i - 1] = c->states[--c->state_count];
	}
}

static void end_notice(struct citus_group_state *s, bool expired)
{
	s->notice.event = CITUS_NO_EVENT;
	s->expired = expired;
}

static bool asks_to_hold(const struct citus_notice *n)
{
	return n->event == CITUS_BEFORE_DEMOTE || n->event == CITUS_BEFORE_PROMOTE;
}

/* Ends the stop or promotion that a group has announced with POST /citus, once it times out or the
 * DCS shows a running primary for the group. The new primary also reports itself with
 * after_promote, but that request may be late or lost. */
static void review_notice(struct citus_group_state *s, const struct citus_group *g, int64_t now_ms)
{
	const struct citus_notice *n = &s->notice;
	bool same = g != NULL && str_eq(g->leader, n->leader), serves = g != NULL && g->serves;
	if (n->event == CITUS_NO_EVENT)
		return;
	/* Ignore the primary that sent before_demote: the DCS still shows it as running. */
	if ((serves && (!same || n->event != CITUS_BEFORE_DEMOTE)) ||
		(!same && n->event == CITUS_AFTER_PROMOTE))
		end_notice(s, false);
	else if (now_ms >= n->until_ms)
		end_notice(s, true);
}

void citus_refresh(struct citus_coordinator *c)
{
	c->table_known = false;
	if (c->load_failure[0] == '\0')
		c->load_at_ms = 0;
}

bool citus_take_notice(struct citus_coordinator *c, const struct citus_groups *all, int group,
	const struct citus_notice *notice, int64_t now_ms)
{
	const struct citus_group *g = citus_group_peek(all, group);
	if (g == NULL || group == CITUS_COORDINATOR || g->address.host[0] == '\0' ||
		!str_eq(g->leader, notice->leader))
		return false;
	forget_gone_groups(c, all);
	struct citus_group_state *s = state_of(c, group);
	*s = (struct citus_group_state){ .id = group, .notice = *notice };
	s->notice.address = g->address;
	s->notice.until_ms = now_ms + notice->timeout_ms;
	if (c->tx.open && c->tx.holds && c->tx.group == group && c->tx.limit_ms != 0 &&
		s->notice.until_ms > c->tx.limit_ms)
		s->notice.until_ms = c->tx.limit_ms;
	if (!c->table_known)
		c->load_at_ms = 0;
	return true;
}

enum citus_hold citus_hold_of(const struct citus_coordinator *c, int group, const char **out_reason)
{
	const struct citus_group_state *s = citus_state_peek(c, group);
	if (s != NULL && s->unregistered)
		return CITUS_HOLD_OK;
	if (s != NULL && s->notice.event == CITUS_BEFORE_DEMOTE)
		return c->tx.open && c->tx.holds && c->tx.group == group && c->tx.held_ms != 0
			       ? CITUS_HOLD_OK
			       : CITUS_HOLD_PENDING;
	if (s == NULL || !s->expired)
		return CITUS_HOLD_OK; /* before_demote has neither failed nor timed out. */
	*out_reason = c->load_failure[0] != '\0' ? c->load_failure
		      : s->failure[0] != '\0'	 ? s->failure
					      : "another change of pg_dist_node has taken too long";
	return CITUS_HOLD_FAILED;
}

/* The current or announced address of the group's primary; NULL if it is not known. */
static const struct citus_address *primary_of(
	const struct citus_group_state *s, const struct citus_group *g)
{
	if (s->notice.event != CITUS_NO_EVENT)
		return s->notice.event == CITUS_BEFORE_DEMOTE ? NULL : &s->notice.address;
	return g != NULL && g->serves ? &g->address : NULL;
}

static struct citus_change primary_change(const struct citus_coordinator *c,
	const struct citus_groups *all, const struct citus_group_state *s)
{
	const struct citus_address *address = primary_of(s, citus_group_peek(all, s->id));
	if (s->notice.event == CITUS_BEFORE_DEMOTE)
		return citus_demote_primary(&c->table, s->id);
	/* A group that is not in pg_dist_node gets no queries, so there are none to block before
	 * its promotion. Its row is added once its primary runs. */
	if (address == NULL ||
		(asks_to_hold(&s->notice) && citus_primary_peek(&c->table, s->id) == NULL))
		return (struct citus_change){ .kind = CITUS_KEEP };
	return citus_place_primary(&c->table, all, s->id, address);
}

static void fail_group(
	struct citus_group_state *s, const char *why, const struct settings *set, int64_t now_ms)
{
	s->retry_at_ms = now_ms + (s->failure[0] == '\0' ? FIRST_RETRY_MS : set->loop_wait_ms);
	utf8_copy(s->failure, sizeof(s->failure), why);
	if (asks_to_hold(&s->notice))
		end_notice(s, true);
}

static void fail_by_conflict(struct citus_group_state *s, const struct citus_change *change,
	const struct settings *set, int64_t now_ms)
{
	char why[CITUS_REASON_BYTES];
	if (str_format(why, sizeof(why), "the address %s:%d is registered for group %d",
		    change->address.host, change->address.port, change->group))
		fail_group(s, why, set, now_ms);
}

static struct citus_step step_of(int kind, int group, int64_t now_ms)
{
	return (struct citus_step){ .kind = kind, .group = group, .at_ms = now_ms };
}

static struct citus_step change_step(const struct citus_coordinator *c, int group,
	const struct citus_change *change, int64_t now_ms)
{
	struct citus_step step = step_of(CITUS_CHANGE, group, now_ms);
	step.change = *change;
	step.cooldown_ms = c->tx.cooldown_ms;
	return step;
}

static struct citus_step continue_transaction(struct citus_coordinator *c,
	const struct citus_groups *all, const struct settings *set, int64_t now_ms)
{
	struct citus_transaction *tx = &c->tx;
	struct citus_group_state *s = state_of(c, tx->group);
	const struct citus_address *address = primary_of(s, citus_group_peek(all, s->id));
	if (tx->holds && !asks_to_hold(&s->notice)) {
		if (s->expired || address == NULL)
			return step_of(CITUS_ROLLBACK, s->id, now_ms); /* no new primary (X182) */
		tx->holds = false;
	}
	/* Refresh the address: the group's leader may have changed during the last statement. */
	if (!tx->holds && !asks_to_hold(&s->notice) && address != NULL)
		tx->address = *address;
	struct citus_change change =
		tx->holds ? primary_change(c, all, s)
			  : citus_place_primary(&c->table, all, s->id, &tx->address);
	if (change.kind == CITUS_UPDATE)
		return change_step(c, s->id, &change, now_ms);
	if (change.kind == CITUS_CONFLICT) {
		fail_by_conflict(s, &change, set, now_ms);
		return step_of(CITUS_ROLLBACK, s->id, now_ms);
	}
	if (!tx->holds)
		return step_of(CITUS_COMMIT, s->id, now_ms);
	/* The updates are done, and their locks now block queries to the group. From now on, the
	 * group has timeout_ms to get a new primary. */
	if (tx->held_ms == 0) {
		tx->held_ms = now_ms;
		tx->limit_ms = now_ms + 2 * s->notice.timeout_ms;
		s->notice.until_ms = now_ms + s->notice.timeout_ms;
	}
	return (struct citus_step){ .kind = CITUS_WAIT, .at_ms = s->notice.until_ms };
}

static struct citus_step begin(struct citus_coordinator *c, const struct citus_group_state *s,
	const struct citus_group *g, const struct settings *set, int64_t now_ms)
{
	const struct citus_notice *n = &s->notice;
	struct citus_step step = step_of(CITUS_BEGIN, s->id, now_ms);
	c->tx = (struct citus_transaction){ .open = true,
		.group = s->id,
		.holds = asks_to_hold(n),
		.cooldown_ms =
			n->event != CITUS_NO_EVENT ? n->cooldown_ms : set->retry_timeout_ms };
	if (!c->tx.holds)
		c->tx.address = *primary_of(s, g);
	step.idle_ms = (c->tx.holds ? 2 * n->timeout_ms : set->ttl_ms) + IDLE_MARGIN_MS;
	return step;
}

/* Begins a transaction for the first group whose primary's row in pg_dist_node needs an update.
 * Groups that already have a new primary come first, because queries to them fail until the update.
 * Groups that have only announced a stop or promotion come second. */
static struct citus_step move_primaries(struct citus_coordinator *c, const struct citus_groups *all,
	const struct settings *set, int64_t now_ms)
{
	for (unsigned i = 0; i < 2 * all->count; i++) {
		const struct citus_group *g = &all->groups[i % all->count];
		struct citus_group_state *s = state_of(c, g->id);
		if (asks_to_hold(&s->notice) != (i >= all->count) || now_ms < s->retry_at_ms)
			continue;
		struct citus_change change = primary_change(c, all, s);
		if (change.kind == CITUS_UPDATE)
			return begin(c, s, g, set, now_ms);
		if (change.kind == CITUS_CONFLICT)
			fail_by_conflict(s, &change, set, now_ms);
		else if (change.kind == CITUS_KEEP && s->notice.event == CITUS_BEFORE_DEMOTE)
			s->unregistered = true;
		else if (change.kind == CITUS_KEEP && s->notice.event != CITUS_NO_EVENT)
			end_notice(s, false);
	}
	return (struct citus_step){ .kind = CITUS_WAIT };
}

static const struct citus_row *unsynced_peek(const struct citus_table *t)
{
	for (unsigned i = 0; i < t->count; i++) {
		if (t->rows[i].unsynced)
			return &t->rows[i];
	}
	return NULL;
}

static struct citus_step resize(
	struct citus_coordinator *c, const struct citus_groups *all, int64_t now_ms)
{
	const struct citus_row *unsynced = unsynced_peek(&c->table);
	for (unsigned i = 0; i < all->count; i++) {
		const struct citus_group *g = &all->groups[i];
		struct citus_group_state *s = state_of(c, g->id);
		struct citus_change change = primary_change(c, all, s);
		if (change.kind == CITUS_KEEP && g->serves && s->notice.event == CITUS_NO_EVENT)
			change = citus_place_secondaries(&c->table, g);
		if (change.kind == CITUS_KEEP) {
			s->failure[0] = '\0';
			s->retry_at_ms = 0;
		}
		if ((change.kind != CITUS_ADD && change.kind != CITUS_REMOVE) ||
			now_ms < s->retry_at_ms)
			continue;
		if (unsynced == NULL)
			return change_step(c, g->id, &change, now_ms);
		if (str_format(s->failure, sizeof(s->failure),
			    "Citus has not synchronized its metadata to the primary of group %d",
			    unsynced->group) &&
			c->load_at_ms == 0)
			c->load_at_ms = now_ms + UNSYNCED_MS;
	}
	return (struct citus_step){ .kind = CITUS_WAIT };
}

int64_t citus_interrupt_at_ms(struct citus_coordinator *c, const struct citus_groups *all,
	const struct citus_step *running)
{
	if (running->kind != CITUS_CHANGE || running->change.kind == CITUS_UPDATE)
		return 0;
	forget_gone_groups(c, all);
	for (unsigned i = 0; i < all->count; i++) {
		const struct citus_group_state *s = state_of(c, all->groups[i].id);
		if (s->retry_at_ms <= running->at_ms &&
			primary_change(c, all, s).kind == CITUS_UPDATE)
			return running->at_ms + RESIZE_MS;
	}
	return 0;
}

static void wake_by(struct citus_step *wait, int64_t at_ms, int64_t now_ms)
{
	if (at_ms > now_ms && (wait->at_ms == 0 || at_ms < wait->at_ms))
		wait->at_ms = at_ms;
}

struct citus_step citus_next(struct citus_coordinator *c, const struct citus_groups *all,
	const struct settings *set, int64_t now_ms)
{
	struct citus_step step = { .kind = CITUS_WAIT };
	INVARIANT(all->count <= CITUS_GROUPS_MAX);
	forget_gone_groups(c, all);
	for (unsigned i = 0; i < c->state_count; i++)
		review_notice(&c->states[i], citus_group_peek(all, c->states[i].id), now_ms);
	if (c->tx.open)
		step = continue_transaction(c, all, set, now_ms);
	else if (now_ms >= c->load_at_ms && (!c->table_known || c->load_at_ms != 0))
		step = step_of(CITUS_LOAD, CITUS_COORDINATOR, now_ms);
	else if (c->table_known && (step = move_primaries(c, all, set, now_ms)).kind == CITUS_WAIT)
		step = resize(c, all, now_ms);
	if (step.kind != CITUS_WAIT)
		return step;
	wake_by(&step, c->load_at_ms, now_ms);
	for (unsigned i = 0; i < c->state_count; i++) {
		const struct citus_group_state *s = &c->states[i];
		wake_by(&step, s->retry_at_ms, now_ms);
		if (s->notice.event != CITUS_NO_EVENT)
			wake_by(&step, s->notice.until_ms, now_ms);
	}
	return step;
}

static void loaded(struct citus_coordinator *c, const char *failure, const struct settings *set,
	int64_t now_ms)
{
	int64_t pause_ms = c->load_failure[0] == '\0' ? FIRST_RETRY_MS : set->loop_wait_ms;
	c->table_known = failure == NULL;
	c->load_at_ms = failure == NULL ? 0 : now_ms + pause_ms;
	utf8_copy(c->load_failure, sizeof(c->load_failure), failure != NULL ? failure : "");
	for (unsigned i = 0; failure != NULL && i < c->state_count; i++) {
		if (asks_to_hold(&c->states[i].notice))
			end_notice(&c->states[i], true);
	}
}

void citus_done(struct citus_coordinator *c, const struct citus_step *step, const char *failure,
	const struct settings *set, int64_t now_ms)
{
	bool updates = step->kind == CITUS_CHANGE && step->change.kind == CITUS_UPDATE;
	if (step->kind == CITUS_LOAD) {
		loaded(c, failure, set, now_ms);
		return;
	}
	if (failure == NULL && updates)
		citus_apply_update(&c->table, &step->change);
	if (failure == NULL && (updates || step->kind == CITUS_BEGIN))
		return;
	if (citus_state_peek(c, step->group) != NULL && step->kind != CITUS_ROLLBACK) {
		struct citus_group_state *s = state_of(c, step->group);
		if (failure == NULL)
			s->failure[0] = '\0';
		else if (failure[0] != '\0')
			fail_group(s, failure, set, now_ms);
	}
	c->tx = (struct citus_transaction){ .open = false };
	citus_refresh(c);
}
