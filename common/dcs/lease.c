/* My lease: granted when an operation needs one, kept alive by the leader's renewals, and by a
 * timer while there are none. Never in the way of a lease that is to run out. See layer.h. */
#include <stdlib.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/layer.h"

/* The ttl changed: keys move to a new lease. The old one still holds the leader key until a renewal
 * has moved it. */
void lease_forget(struct dcs_layer *l)
{
	l->lease[0] = '\0';
	l->lease_ttl_ms = 0;
	l->lease_used_ms = 0;
	l->lease_outdated = false;
}

/* A lease of another ttl is forgotten, but not while the leader key may be on its way to it: the
 * key would then hang on a lease that counts as a stranger's. */
void lease_retire(struct dcs_layer *l)
{
	bool moving = l->lease[0] != '\0' && l->leader_lease[0] != '\0' &&
		      strcmp(l->lease, l->leader_lease) != 0 && l->held_until_ms > clock_boot_ms();
	if (l->lease_outdated && !moving && !l->lease_granting)
		lease_forget(l);
}

/* The store says that this lease does not exist any more. */
void lease_drop(struct dcs_layer *l, const char *id)
{
	if (strcmp(id, l->leader_lease) == 0)
		l->leader_lease[0] = '\0';
	if (strcmp(id, l->lease) == 0)
		lease_forget(l);
}

static void release_waiters(struct dcs_layer *l, const struct dcs_said *said)
{
	struct dcs_task *list = l->lease_waiters;
	l->lease_waiters = NULL;
	while (list != NULL) {
		struct dcs_task *t = list;
		list = t->next_waiter;
		loop_timer_stop(l->loop, &t->timer);
		if (said->reply == DCS_REPLY_OK) {
			memcpy(t->lease, l->lease, sizeof(t->lease));
			t->sent_at_ms = l->lease_used_ms;
			t->granted_ttl_ms = l->lease_ttl_ms;
			t->reign = 0;
			task_run(t);
		} else {
			task_finish(t, said->reply == DCS_REPLY_DENIED ? DCS_DENIED : DCS_UNKNOWN,
				said->text, said);
		}
	}
}

static void on_wait_over(struct loop *loop, void *arg)
{
	struct dcs_task *t = arg;
	(void)loop;
	for (struct dcs_task **p = &t->l->lease_waiters; *p != NULL; p = &(*p)->next_waiter) {
		if (*p == t) {
			*p = t->next_waiter;
			break;
		}
	}
	task_finish(t, DCS_UNKNOWN, "no lease was granted in time", NULL);
}

static void on_grant(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	struct dcs_said answer = *said;
	(void)arg;
	l->lease_granting = false;
	if (said->reply == DCS_REPLY_OK && str_copy(l->lease, sizeof(l->lease), said->lease)) {
		l->lease_ttl_ms = said->ttl_ms;
		l->lease_used_ms = said->sent_at_ms;
	} else if (said->reply == DCS_REPLY_OK) {
		answer.reply = DCS_REPLY_UNKNOWN;
	}
	release_waiters(l, &answer);
}

/* The task goes on when there is a lease. A lease that was lost in between is no lease: the new one
 * is granted. */
void lease_grant(struct dcs_task *t)
{
	struct dcs_layer *l = t->l;
	t->next_waiter = l->lease_waiters;
	l->lease_waiters = t;
	/* The grant has the budget of the operation that asked for it first. */
	loop_timer_set(l->loop, &t->timer, t->op.deadline_ms + 1, on_wait_over, t);
	if (l->lease_granting)
		return;
	l->lease_granting = true;
	struct dcs_way way = { DCS_ANYWHERE, t->op.deadline_ms, on_grant, NULL };
	l->transport->grant(l, &way);
}

/* A little over a third of what the store promises: a holder's own renewals come first, and a
 * replica stays at 6 requests a minute. */
static int64_t idle_ms(const struct dcs_layer *l)
{
	bool less = l->lease_ttl_ms != 0 && l->lease_ttl_ms < l->ttl_ms;
	int64_t ttl_ms = less ? l->lease_ttl_ms : l->ttl_ms;
	return ttl_ms / 3 + ttl_ms / 30;
}

static void arm_idle(struct dcs_layer *l)
{
	int64_t now_ms = clock_boot_ms(), at_ms = l->lease_used_ms + idle_ms(l);
	loop_timer_set(l->loop, &l->lease_timer, at_ms > now_ms ? at_ms : now_ms + idle_ms(l),
		lease_on_timer, l);
}

/* It lives: asked at sent_at_ms. */
static void lease_used(struct dcs_layer *l, int64_t ttl_ms, int64_t sent_at_ms)
{
	l->lease_ttl_ms = ttl_ms;
	if (sent_at_ms > l->lease_used_ms)
		l->lease_used_ms = sent_at_ms;
	if (!l->is_ctl)
		arm_idle(l);
}

/* The lease that this task relied on is gone. Another one may have a new lease already: two would
 * leave the leader key on the one that nobody looks at. */
void lease_anew(struct dcs_task *t)
{
	struct dcs_layer *l = t->l;
	lease_drop(l, t->lease);
	if (l->lease[0] == '\0') {
		lease_grant(t);
		return;
	}
	t->granted_ttl_ms = 0;
	task_run(t);
}

static void on_kept(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	struct dcs_task *t = arg;
	if (said->reply == DCS_REPLY_OK) {
		if (strcmp(t->lease, l->lease) == 0)
			lease_used(l, said->ttl_ms, said->sent_at_ms);
		t->sent_at_ms = said->sent_at_ms;
		t->granted_ttl_ms = said->ttl_ms;
		t->reign = said->reign;
		if (t->endpoint >= 0)
			t->endpoint = said->endpoint;
		task_run(t);
		return;
	}
	if (said->reply == DCS_REPLY_GONE) {
		lease_drop(l, t->lease);
		bool renews = t->op.kind == DCS_RENEW && l->leader_lease[0] == '\0';
		t->creates = renews && layer_may_create(l);
		if (renews && !t->creates)
			task_finish_gone(t, "the lease has expired");
		else
			lease_anew(t);
		return;
	}
	task_finish(
		t, said->reply == DCS_REPLY_DENIED ? DCS_DENIED : DCS_UNKNOWN, said->text, said);
}

void lease_keep(struct dcs_task *t)
{
	struct dcs_layer *l = t->l;
	memcpy(t->lease, l->lease, sizeof(t->lease));
	if (t->op.kind == DCS_RENEW || t->op.kind == DCS_ADOPT)
		t->endpoint = l->transport->route(l, t->op.other_endpoint);
	struct dcs_way way = task_way(t, on_kept);
	t->keep_budget_ms = way.deadline_ms - clock_boot_ms();
	l->transport->keep(l, t->lease, &way);
}

/* A replica's lease carries its member key: kept alive on a timer while nothing else does it. */
static void on_idle_kept(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	AUTO_FREE char *asked = arg;
	if (said->reply == DCS_REPLY_OK) {
		/* Unless it is an answer about an earlier lease. */
		if (str_eq(asked, l->lease))
			lease_used(l, said->ttl_ms, said->sent_at_ms);
	} else if (said->reply == DCS_REPLY_GONE) {
		log_info("%s lease has expired", l->transport->word);
		lease_drop(l, asked);
	} else if (said->reply == DCS_REPLY_UNKNOWN) {
		l->transport->view_doubt(l, "a keepalive got no response");
	}
}

void lease_on_timer(struct loop *loop, void *arg)
{
	struct dcs_layer *l = arg;
	int64_t now_ms = clock_boot_ms();
	(void)loop;
	lease_retire(l);
	/* A leader's lease is renewed by DCS_RENEW alone: whoever stops renewing wants the key to
	 * run out. */
	const struct dcs_kv *leader = view_peek(&l->view, "leader");
	bool leads = leader != NULL && strcmp(leader->session, l->lease) == 0;
	char *asked = l->lease[0] != '\0' && !leads && now_ms - l->lease_used_ms >= idle_ms(l)
			      ? strdup(l->lease)
			      : NULL;
	if (asked != NULL) {
		struct dcs_way way = { DCS_ANYWHERE, now_ms + l->retry_timeout_ms, on_idle_kept,
			asked };
		l->transport->keep(l, asked, &way);
	}
	arm_idle(l);
}
