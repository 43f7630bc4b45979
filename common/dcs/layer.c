/* Operations of every store, step by step. The leader key is never compared by value: by my lease
 * where I write as the holder, by version where a new incarnation takes it over. See layer.h. */
#include "common/dcs/layer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"

struct dcs_way task_way(struct dcs_task *t, dcs_said_fn fn)
{
	return (struct dcs_way){
		.endpoint = t->endpoint, .deadline_ms = t->op.deadline_ms, .fn = fn, .arg = t
	};
}

static void finish(struct dcs_task *t, struct dcs_event *ev, const char *text)
{
	struct dcs_layer *l = t->l;
	ev->id = t->id;
	ev->kind = t->op.kind;
	ev->sent_at_ms = t->sent_at_ms;
	if (ev->outcome == DCS_OK && t->granted_ttl_ms != 0) {
		ev->lease_ttl_ms = t->granted_ttl_ms < l->ttl_ms ? t->granted_ttl_ms : l->ttl_ms;
		if (t->op.kind != DCS_TOUCH_MEMBER)
			l->held_until_ms = t->sent_at_ms + ev->lease_ttl_ms;
	}
	if (!str_copy_n(ev->text, sizeof(ev->text), text, sizeof(ev->text) - 1))
		ev->text[0] = '\0';
	dcs_done_fn fn = t->fn;
	void *arg = t->arg;
	loop_timer_stop(l->loop, &t->timer);
	*t->prev_next = t->next;
	if (t->next != NULL)
		t->next->prev_next = t->prev_next;
	free(t->value);
	free(t->status);
	free(t);
	lease_retire(l);
	fn(ev, arg);
}

void task_finish(
	struct dcs_task *t, enum dcs_outcome outcome, const char *text, const struct dcs_said *said)
{
	struct dcs_event ev = { .outcome = outcome };
	if (said != NULL && outcome == DCS_OK) {
		ev.version = said->version;
		ev.cluster = said->cluster;
		ev.status_written = t->call.also != NULL;
	} else if (said != NULL) {
		ev.again_ms = said->again_ms;
	}
	finish(t, &ev, text);
}

/* Proof that whatever hung on my lease is no longer mine. */
void task_finish_gone(struct dcs_task *t, const char *text)
{
	struct dcs_event ev = { .outcome = DCS_CONFLICT, .lease_gone = true };
	finish(t, &ev, text);
}

/* ---- what an answer teaches ---- */

/* What the view learns from a success of ours. */
static void learn(const struct dcs_task *t, int64_t version)
{
	struct dcs_layer *l = t->l;
	const char *key = t->call.key;
	if (l->is_ctl || version == 0 || t->call.act == DCS_ACT_CLEAR)
		return;
	if (t->moving || t->creates)
		view_put(&l->view, key, l->name, version, t->lease);
	else if (t->call.act == DCS_ACT_DELETE)
		view_delete(&l->view, key, version);
	else if (t->call.act == DCS_ACT_PUT)
		view_put(&l->view, key, t->value, version, t->call.leased ? t->lease : "");
	if (t->call.also != NULL)
		view_put(&l->view, t->call.also->key, t->status, version, "");
}

/* Which lease guards the leader key, as far as the answers tell. */
static void note_holder(const struct dcs_task *t, bool won)
{
	struct dcs_layer *l = t->l;
	switch (t->op.kind) {
	case DCS_ACQUIRE:
	case DCS_ADOPT:
	case DCS_RENEW:
		if (won)
			memcpy(l->leader_lease, t->lease, sizeof(l->leader_lease));
		else if (t->op.kind == DCS_RENEW && strcmp(t->lease, l->leader_lease) == 0)
			l->leader_lease[0] = '\0';
		if (!won)
			l->held_until_ms = 0;
		break;
	case DCS_RELEASE: l->leader_lease[0] = '\0'; break;
	default: break;
	}
}

/* ---- a store that began anew ---- */

static void tell_former(struct dcs_task *t, enum dcs_outcome outcome)
{
	char text[160];
	(void)snprintf(text, sizeof(text),
		"%s was restored or wiped: the previous leader may remain primary until its lease expires",
		t->l->transport->word);
	task_finish(t, outcome, text, NULL);
}

static bool takes_key(enum dcs_op_kind kind)
{
	return kind == DCS_ACQUIRE || kind == DCS_ADOPT;
}

static bool leads(const struct dcs_task *t)
{
	return t->op.leads || t->l->held_until_ms > clock_boot_ms();
}

/* Such a store does not know who had the key. The holder does. */
static bool may_take_key(const struct dcs_task *t)
{
	return t->l->former_until_ms <= clock_boot_ms() || leads(t);
}

/* It may hold a key on a lease of ours from times when we did lead. */
static void settle_lease(struct dcs_task *t)
{
	struct dcs_layer *l = t->l;
	if (!l->lease_doubtful || (t->op.kind != DCS_RENEW && !takes_key(t->op.kind)))
		return;
	l->lease_doubtful = false;
	if (leads(t))
		return;
	lease_forget(l);
	l->leader_lease[0] = '\0';
}

/* It knows neither the lease nor the key of who leads: a renewal puts the key back, unless somebody
 * else has it. */
bool layer_may_create(const struct dcs_layer *l)
{
	int64_t now_ms = clock_boot_ms();
	return l->held_until_ms > now_ms && l->former_until_ms > now_ms;
}

void layer_store_anew(struct dcs_layer *l, int64_t former_until_ms)
{
	l->former_until_ms = former_until_ms;
	l->lease_doubtful = true;
	l->view.written = 0;
	l->view.epoch++;
}

/* ---- answers ---- */

/* The lease was not found: a new one and once again, while there is time; nothing was written. */
static void on_lease_gone(struct dcs_task *t, const char *text)
{
	struct dcs_layer *l = t->l;
	if (!t->moving && !t->asked_lease && l->lease[0] != '\0' &&
		strcmp(t->lease, l->lease) == 0) {
		/* An error does not tell which store speaks, and one that began anew knows no
		 * lease: a keepalive does. */
		t->asked_lease = true;
		lease_keep(t);
		return;
	}
	lease_drop(l, t->lease);
	if (t->op.kind == DCS_RENEW && t->moving) {
		task_finish(t, DCS_UNKNOWN, text, NULL); /* the old lease still holds the key */
	} else if (!t->retried && t->call.leased && t->op.kind != DCS_RENEW &&
		   t->op.deadline_ms - clock_boot_ms() >= 1000) {
		t->retried = true;
		lease_anew(t);
	} else {
		task_finish_gone(t, text);
	}
}

static void on_compare_failed(struct dcs_task *t, const struct dcs_said *said)
{
	struct dcs_layer *l = t->l;
	bool held = l->held_until_ms > clock_boot_ms();
	if ((t->creates || ((said->before || held) && takes_key(t->op.kind))) && !t->looking) {
		/* Perhaps by what we have written ourselves, or a renewal beside this one, which
		 * has put it back before the view showed it: is the key on my lease? */
		t->looking = true;
		task_run(t);
		return;
	}
	if (t->op.kind == DCS_RENEW && !t->looking && layer_may_create(l)) {
		t->creates = true;
		task_run(t);
		return;
	}
	if (t->op.kind == DCS_RENEW && l->leader_lease[0] != '\0' &&
		(strcmp(t->lease, l->leader_lease) != 0 ||
			(l->lease[0] != '\0' && strcmp(t->lease, l->lease) != 0))) {
		/* Another renewal has moved it to another lease of mine, or is doing so: the next
		 * one looks there. */
		task_finish(t, DCS_UNKNOWN, "the key now belongs to another lease", NULL);
		return;
	}
	note_holder(t, false);
	l->transport->view_old(
		l, "compare-and-swap failed: the cached cluster state may be outdated");
	/* Ended too early, or deleted: who counts on his lease may take it again. */
	if (said->absent && t->op.kind == DCS_RENEW) {
		task_finish_gone(t, "no member holds the leader key");
		return;
	}
	/* A key that an earlier attempt of this very request has changed fails the compare, too. */
	if (said->before && t->op.kind != DCS_RENEW && !t->looking)
		task_finish(t, DCS_UNKNOWN,
			"compare-and-swap failed, perhaps because an earlier attempt without a response succeeded",
			NULL);
	else
		task_finish(t, DCS_CONFLICT, "compare-and-swap failed", NULL);
}

/* True: the request was refused, perhaps for /status alone, and is sent again without /status. */
static bool repeat_without_status(struct dcs_task *t, const struct dcs_said *said)
{
	if (t->call.also == NULL || said->reply == DCS_REPLY_OK)
		return false;
	t->call.also = NULL;
	if (said->before || (said->reply != DCS_REPLY_COMPARE && said->reply != DCS_REPLY_DENIED))
		return false;
	task_run(t);
	return true;
}

static void on_said(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	struct dcs_task *t = arg;
	if (t->sent_at_ms == 0 || said->renewed)
		t->sent_at_ms = said->sent_at_ms;
	if (repeat_without_status(t, said))
		return;
	switch (said->reply) {
	case DCS_REPLY_OK: break;
	case DCS_REPLY_GONE: on_lease_gone(t, said->text); return;
	case DCS_REPLY_COMPARE:
		if (t->moving) {
			/* Perhaps an earlier request has moved it already: is it on the new lease?
			 */
			t->moving = false;
			t->moved = true;
			task_run(t);
			return;
		}
		on_compare_failed(t, said);
		return;
	case DCS_REPLY_DENIED:
	case DCS_REPLY_UNKNOWN:
		if (t->op.kind == DCS_RELEASE)
			note_holder(t, false);
		task_finish(t,
			said->reply == DCS_REPLY_DENIED && !said->before ? DCS_DENIED : DCS_UNKNOWN,
			said->text, said);
		return;
	}
	/* An etcd that was replaced as leader and has not heard of it may have answered the
	 * keepalive: the lease ends earlier than it says. The next attempt finds the new one. */
	if (t->reign != 0 && said->reign > t->reign && t->op.kind != DCS_TOUCH_MEMBER) {
		task_finish(t, DCS_UNKNOWN,
			"the DCS has elected a new leader since the lease was renewed", NULL);
		return;
	}
	if (takes_key(t->op.kind) && !may_take_key(t)) {
		/* Decided on what the store said before it began anew. The key is not kept alive,
		 * and goes. */
		l->leader_lease[0] = '\0';
		tell_former(t, DCS_UNKNOWN);
		return;
	}
	note_holder(t, true);
	learn(t, said->version);
	/* The answer first, then the view that shows it: whoever asked must not see its own key as
	 * a stranger's. A renewal that changed nothing is most of what a node at rest does. */
	bool closing = l->closing;
	bool changed = t->op.kind != DCS_RENEW || t->moving || t->moved || t->creates || t->looking;
	task_finish(t, DCS_OK, "", said);
	if (!closing && changed)
		view_publish(&l->view);
}

static void on_read(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	struct dcs_task *t = arg;
	t->sent_at_ms = said->sent_at_ms;
	if (said->cluster != NULL)
		said->cluster->epoch = l->view.epoch;
	task_finish(t,
		said->reply == DCS_REPLY_OK	  ? DCS_OK
		: said->reply == DCS_REPLY_DENIED ? DCS_DENIED
						  : DCS_UNKNOWN,
		said->text, said);
}

/* ---- requests ---- */

static void send_write(struct dcs_task *t, const struct dcs_call *call, const char *guard)
{
	struct dcs_way way = task_way(t, on_said);
	t->l->transport->write(t->l, call, guard, call->leased ? t->lease : NULL, &way);
}

/* The lease that the leader key hangs on when it is mine; -1 is never one. */
static const char *holder_lease(const struct dcs_layer *l)
{
	return l->leader_lease[0] != '\0' ? l->leader_lease : l->lease[0] != '\0' ? l->lease : "-1";
}

/* Operations on the leader key. The lease is alive: it was granted or kept alive just before. */
static void send_leader(struct dcs_task *t)
{
	struct dcs_layer *l = t->l;
	struct dcs_way way = task_way(t, on_said);
	struct dcs_call put = {
		.act = DCS_ACT_PUT, .key = "leader", .value = l->name, .leased = true
	};
	/* The key may have been given away while the lease was granted: it is not taken back. */
	if (t->creates && !t->looking && !layer_may_create(l)) {
		task_finish_gone(t, "the leader key was released, or its lease has expired");
		return;
	}
	/* From here on the key may be held by this lease, also when the answer is lost. */
	if ((t->op.kind != DCS_RENEW || t->creates) && l->leader_lease[0] == '\0')
		memcpy(l->leader_lease, t->lease, sizeof(l->leader_lease));
	put.leads = t->call.leads = leads(t);
	/* The ttl may just have been lowered: then an earlier renewal counts for longer. */
	put.lease_ms = t->call.lease_ms = put.leads ? l->ttl_ms : t->granted_ttl_ms;
	bool renews = t->op.kind == DCS_RENEW || t->looking;
	if (!t->looking && t->creates) {
		put.when = DCS_ABSENT;
		send_write(t, &put, NULL);
	} else if (!renews) {
		send_write(t, &t->call, NULL);
	} else if (!t->looking && !t->moved && l->leader_lease[0] != '\0' &&
		   strcmp(l->leader_lease, t->lease) != 0) {
		/* The ttl changed: in one step, still mine and on the new lease. */
		t->moving = true;
		send_write(t, &put, l->leader_lease);
	} else {
		/* This does not lengthen the lease, which counts from before the keepalive. */
		if (l->transport->prove_has_own_time && t->op.kind == DCS_RENEW &&
			t->keep_budget_ms > 0)
			way.deadline_ms = clock_boot_ms() + t->keep_budget_ms;
		l->transport->prove(l, t->lease, &way);
	}
}

/* An operation that needs my lease: have one, of the ttl in force, alive, then send. */
static void run_with_lease(struct dcs_task *t)
{
	struct dcs_layer *l = t->l;
	settle_lease(t);
	if (takes_key(t->op.kind) && !may_take_key(t)) {
		tell_former(t, DCS_DENIED);
		return;
	}
	bool none = l->lease[0] == '\0' && l->leader_lease[0] == '\0';
	/* A renewal beside this one may be putting the key back just now. */
	t->creates |= none && t->op.kind == DCS_RENEW && layer_may_create(l);
	if (none && t->op.kind == DCS_RENEW && !t->creates) {
		task_finish_gone(t, "there is no lease");
	} else if (l->lease[0] == '\0') {
		lease_grant(t);
	} else if (t->op.kind == DCS_TOUCH_MEMBER) {
		/* A member key may rest on what is left of the lease. */
		memcpy(t->lease, l->lease, sizeof(t->lease));
		send_write(t, &t->call, NULL);
	} else if (t->granted_ttl_ms == 0 || strcmp(t->lease, l->lease) != 0) {
		lease_keep(t);
	} else {
		send_leader(t);
	}
}

/* As the view has it, and as what was written since has left it. */
static struct dcs_when known(const struct dcs_task *t)
{
	const struct dcs_kv *kv = view_peek(&t->l->view, t->call.key);
	return kv != NULL ? dcs_at(kv->version) : DCS_ABSENT;
}

/* Nobody can say at once that I lead and that the key is written. So it is written only by who has
 * proven that he leads, and only over what he knows: if somebody else has led since and has written
 * it, that stays; if not, he will see what came. False: the task has ended. */
static bool guard_by_version(struct dcs_task *t)
{
	struct dcs_call *c = &t->call;
	if (t->l->held_until_ms <= clock_boot_ms()) {
		task_finish(t, DCS_CONFLICT, "this member is not the leader", NULL);
		return false;
	}
	if (c->when.is == DCS_WHEN_ANY)
		c->when = known(t);
	return true;
}

/* Several members send this at once, so a conflict says nothing against the view. */
static void on_revoked(struct dcs_layer *l, const struct dcs_said *said, void *arg)
{
	(void)l;
	task_finish(arg,
		said->reply == DCS_REPLY_OK			   ? DCS_OK
		: said->before || said->reply == DCS_REPLY_UNKNOWN ? DCS_UNKNOWN
		: said->reply == DCS_REPLY_COMPARE		   ? DCS_CONFLICT
								   : DCS_DENIED,
		said->text, NULL);
}

static void send_revoke(struct dcs_task *t)
{
	if (t->op.other_endpoint)
		t->endpoint = t->l->transport->route(t->l, true);
	struct dcs_way way = task_way(t, on_revoked);
	INVARIANT(t->l->base.ops->writes_two);
	/* The versions of a restored DCS are not those that the voters knew. */
	if (t->l->former_until_ms > clock_boot_ms()) {
		tell_former(t, DCS_DENIED);
		return;
	}
	dcs_call_of(&(struct dcs_op){ .kind = DCS_TOUCH_MEMBER }, t->value, &t->second_call);
	t->second_call.act = DCS_ACT_DELETE;
	t->call.also = &t->second_call;
	t->l->transport->write(t->l, &t->call, NULL, NULL, &way);
}

/* First or next step of an operation. */
void task_run(struct dcs_task *t)
{
	struct dcs_layer *l = t->l;
	struct dcs_way way;
	if (t->call.leased) {
		run_with_lease(t);
		return;
	}
	if (t->op.kind == DCS_REVOKE) {
		send_revoke(t);
		return;
	}
	switch (t->call.act) {
	case DCS_ACT_READ:
		way = task_way(t, on_read);
		l->transport->read(l, &way);
		break;
	case DCS_ACT_CLEAR:
		way = task_way(t, on_said);
		l->transport->clear(l, &way);
		break;
	default: {
		const struct dcs_transport *how = l->transport;
		if (t->op.if_unchanged)
			t->call.when = known(t);
		bool by_lease =
			t->call.as_leader &&
			(!how->no_txn || t->op.kind == DCS_RELEASE ||
				(how->with_leader != NULL && how->with_leader(t->call.key)));
		if (t->call.as_leader && !by_lease && !guard_by_version(t))
			break;
		if (t->op.kind == DCS_RELEASE)
			l->held_until_ms = 0;
		send_write(t, &t->call, by_lease ? holder_lease(l) : NULL);
		break;
	}
	}
}

static void on_start(struct loop *loop, void *arg)
{
	(void)loop;
	task_run(arg);
}

static void add_status(struct dcs_task *t, const struct dcs_op *op)
{
	if (op->status == NULL || !t->l->base.ops->writes_two)
		return;
	t->status = strdup(op->status);
	INVARIANT(t->status != NULL);
	struct dcs_op write = {
		.kind = DCS_SET_STATUS, .value = t->status, .when = op->status_when
	};
	dcs_call_of(&write, t->l->name, &t->second_call);
	t->call.also = &t->second_call;
}

uint64_t layer_submit(struct dcs *d, const struct dcs_op *op, dcs_done_fn fn, void *arg)
{
	struct dcs_layer *l = (struct dcs_layer *)d;
	struct dcs_task *t = calloc(1, sizeof(*t));
	INVARIANT(t != NULL);
	t->l = l;
	t->id = ++l->next_id;
	t->op = *op;
	t->endpoint = DCS_ANYWHERE;
	dcs_call_of(op, l->name, &t->call);
	t->value = strdup(t->call.value);
	INVARIANT(t->value != NULL);
	t->op.value = t->call.value = t->value;
	add_status(t, op);
	t->op.status = t->status;
	t->fn = fn;
	t->arg = arg;
	if (t->op.deadline_ms == 0)
		t->op.deadline_ms = clock_boot_ms() + l->retry_timeout_ms;
	t->next = l->tasks;
	if (t->next != NULL)
		t->next->prev_next = &t->next;
	t->prev_next = &l->tasks;
	l->tasks = t;
	loop_timer_set(l->loop, &t->timer, clock_boot_ms(), on_start, t);
	return t->id;
}

/* ---- life ---- */

/* Keys move to a lease of the new ttl: the member key because its session differs from mine now,
 * the leader key with the next renewal. */
void layer_timings(struct dcs_layer *l, const struct dcs_config *cfg)
{
	l->lease_outdated |= l->ttl_ms != 0 && l->ttl_ms != cfg->ttl_ms;
	lease_retire(l);
	l->ttl_ms = cfg->ttl_ms;
	l->loop_wait_ms = cfg->loop_wait_ms;
	l->retry_timeout_ms = cfg->retry_timeout_ms;
}

enum err_code layer_init(struct dcs_layer *l, const struct dcs_transport *transport,
	const struct dcs_config *cfg, struct loop *loop, struct err *err)
{
	l->transport = transport;
	l->loop = loop;
	l->is_ctl = cfg->is_ctl;
	l->short_lived = cfg->is_ctl && !cfg->in_agent;
	l->all_groups = cfg->citus_group == DCS_ALL_GROUPS;
	enum err_code rc = dcs_prefix(cfg, l->prefix, sizeof(l->prefix), err);
	if (rc == ERR_OK && !str_copy(l->name, sizeof(l->name), cfg->name))
		rc = err_set(err, ERR_LIMIT, 0, "name is too long: %s", cfg->name);
	return rc;
}

void layer_start(struct dcs_layer *l)
{
	if (!l->is_ctl)
		loop_timer_set(l->loop, &l->lease_timer, clock_boot_ms() + 1000, lease_on_timer, l);
}

void layer_done(struct dcs_layer *l)
{
	loop_timer_stop(l->loop, &l->lease_timer);
	while (l->tasks != NULL) {
		/* Requests answer their tasks; what has none yet ends here. */
		l->transport->drop(l);
		l->lease_waiters = NULL;
		if (l->tasks != NULL)
			task_finish(l->tasks, DCS_UNKNOWN, "closed", NULL);
	}
	view_done(&l->view);
}

const char *layer_session(struct dcs *d)
{
	return ((struct dcs_layer *)d)->lease;
}

bool layer_owns(struct dcs *d, const char *session)
{
	const struct dcs_layer *l = (const struct dcs_layer *)d;
	return strcmp(session, l->lease) == 0 || strcmp(session, l->leader_lease) == 0;
}

/* A session is never given twice. */
bool layer_holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING])
{
	(void)d;
	str_copy_or_empty(out, DCS_HOLDING, c->leader_session);
	return true;
}
