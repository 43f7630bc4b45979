/* The model of the one background task: each is a small machine that is looked at every few
 * milliseconds. */
#include <string.h>

#include "tests/sim/sim.h"

#define POSITION_MS 300 /* as worker/server/task/task_demote.c */

#define POLL_MS		  20
#define PG_CTL_TIMEOUT_MS 60000
#define PROMOTE_ORDER_MS  3000 /* the promote file must exist by then */
#define STOP_ANSWER_MS	  5000 /* an order to the supervisor waits so long for its answer */

static struct sim_task *task_of(struct sim *s, int node)
{
	return &s->nodes[node].w.task;
}

static void finish(struct sim *s, int node, enum ha_task_result result)
{
	struct sim_worker *w = &s->nodes[node].w;
	sim_log(s, node, "task %s ended: %s", ha_task_word(w->task.kind),
		result == TASK_RESULT_TRUE     ? "true"
		: result == TASK_RESULT_FALSE  ? "false"
		: result == TASK_RESULT_NONE   ? "none"
		: result == TASK_RESULT_UNABLE ? "unable"
					       : "cancelled");
	/* What took long, and is over, is news. */
	if (node_clock(s, node) - w->task.since_ms > 20000)
		rules_news_for(s, node);
	ops_task_ended(s, node, w->task.kind);
	w->task_ended = w->task.kind;
	w->task_result = result;
	w->task.kind = TASK_NONE;
	w->task.serial++;
	node_turn_soon(s, node, 0);
}

static void ask_stop(struct sim *s, int node, enum pg_stop_mode mode, int64_t timeout_ms)
{
	struct sim_node *n = &s->nodes[node];
	n->w.task.generation = n->sup.guard.generation;
	n->w.task.stop_mode = mode;
	n->w.task.stop_timeout_ms = timeout_ms;
	n->w.task.stop_asked_ms = node_clock(s, node);
	worker_to_sup(s, node,
		(struct sim_message){ .kind = SM_STOP,
			.generation = n->sup.guard.generation,
			.mode = mode,
			.until_ms = timeout_ms,
			.deadline_ms = node_clock(s, node) + STOP_ANSWER_MS });
	if (n->w.state == PG_STATE_RUNNING || n->w.state == PG_STATE_STARTING)
		n->w.state = PG_STATE_STOPPING;
}

/* An order that the supervisor did not take in its time is given again. */
static void ask_stop_again(struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	const struct sim_task *t = &n->w.task;
	bool taken = n->sup.guard.pm_state != PG_PROC_STARTING &&
		     n->sup.guard.pm_state != PG_PROC_RUNNING;
	if (t->stop_mode && !taken && t->generation == n->sup.guard.generation &&
		node_clock(s, node) >= t->stop_asked_ms + STOP_ANSWER_MS)
		ask_stop(s, node, t->stop_mode, t->stop_timeout_ms);
}

static bool stopped(const struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	return n->sup.guard.pm_state == PG_PROC_NONE && n->pg.phase == PGP_NONE;
}

static void ask_start(struct sim *s, int node, uint32_t kind)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &n->w.task;
	t->answered = t->refused = false;
	t->request_id = ++n->w.next_id;
	n->pg.upstream = n->w.following;
	unkind_write_upstream(s, node, n->w.following);
	worker_to_sup(s, node,
		(struct sim_message){ .kind = SM_START,
			.id = t->request_id,
			.mode = kind,
			.until_ms = kind == PG_START_PRIMARY ? n->w.keeper.acked_until_ms : 0,
			.deadline_ms = node_clock(s, node) + 2000 });
	n->w.state = PG_STATE_STARTING;
	n->w.state_since_ms = node_clock(s, node);
	n->w.on_stop_called = false;
	t->until_ms = node_clock(s, node) + 3000;
}

/* 1 runs, 0 not yet, -1 did not start, -2 takes too long */
static int started(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &n->w.task;
	int64_t now = node_clock(s, node);
	if (!t->answered)
		return now > t->until_ms ? -1 : 0;
	if (t->refused)
		return -1;
	if (n->pg.phase == PGP_STANDBY || n->pg.phase == PGP_PRIMARY)
		return 1;
	if (n->pg.phase == PGP_NONE)
		return -1;
	int64_t limit = t->timeout_ms ? t->timeout_ms
			: t->kind == TASK_RESTART
				? worker_settings(s, node)->primary_start_timeout_ms
				: 0;
	return now - t->since_ms > (limit ? limit : PG_CTL_TIMEOUT_MS) ? -2 : 0;
}

static void start_ended(struct sim *s, int node, int how)
{
	struct sim_worker *w = &s->nodes[node].w;
	if (how > 0)
		w->callbacks_called = true;
	if (how == -1)
		w->state = PG_STATE_START_FAILED;
	finish(s, node,
		how > 0	    ? TASK_RESULT_TRUE
		: how == -1 ? TASK_RESULT_FALSE
			    : TASK_RESULT_NONE);
}

static void run_start(struct sim *s, int node, uint32_t kind, bool stop_first)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &n->w.task;
	switch (t->step) {
	case 0:
		if (n->pg.phase != PGP_NONE && !stop_first) {
			finish(s, node, TASK_RESULT_TRUE);
			return;
		}
		t->step = 1;
		if (!stopped(s, node))
			ask_stop(s, node, PG_STOP_FAST,
				worker_settings(s, node)->primary_stop_timeout_ms);
		/* fall through */
	case 1:
		if (!stopped(s, node))
			return;
		if (t->kind == TASK_RESTART || t->kind == TASK_START_PRIMARY) {
			/* As in restart_step(), the worker's role decides, not the data directory.
			 */
			bool primary =
				t->kind == TASK_START_PRIMARY || n->w.role == PG_ROLE_PRIMARY;
			if (n->w.role == PG_ROLE_PROMOTED)
				n->w.following = -1;
			kind = primary ? PG_START_PRIMARY : PG_START_STANDBY;
			n->w.role = primary ? PG_ROLE_PRIMARY : PG_ROLE_REPLICA;
			if (!primary && t->target >= 0)
				n->w.following = t->target;
		} else {
			n->w.following = t->target;
			n->w.follow_known = true;
			n->w.recovery_differs = false;
			n->w.role = t->role == PG_ROLE_STANDBY_LEADER ? t->role : PG_ROLE_REPLICA;
		}
		ask_start(s, node, kind);
		t->step = 2;
		return;
	default: {
		int how = started(s, node);
		if (how)
			start_ended(s, node, how);
	}
	}
}

/* ---- promote ---- */

/* X80: the number goes to the store first. 1 = it is there, 0 = not yet, -1 = no answer. */
static int claim_timeline(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &n->w.task;
	int64_t now = node_clock(s, node), own = s->branches[n->pg.branch].tli;
	if (!t->claim_until_ms) {
		struct sim_op *op = store_op(s, node, DCS_SET_STATUS);
		bool mine = n->w.claim_unused && n->w.claim_epoch == n->w.keeper.epoch;
		t->taken_tli =
			cluster_taken_by_others(worker_cluster(n), mine ? n->w.claimed_tli : 0);
		t->taken_tli = t->taken_tli > own ? t->taken_tli : own;
		n->w.claim_epoch = n->w.keeper.epoch;
		n->w.claim_unused = mine && n->w.claimed_tli > t->taken_tli;
		if (n->w.claimed_tli < t->taken_tli + 1)
			n->w.claimed_tli = t->taken_tli + 1;
		t->claim_until_ms = now + PROMOTE_ORDER_MS;
		op->leader_only = op->if_known = true;
		op->lsn = worker_cluster(n)->last_lsn;
		op->lsn_tli = worker_cluster(n)->last_lsn_timeline;
		memcpy(op->lsn_standby, worker_cluster(n)->last_lsn_standby, LIMIT_NAME);
		if (!op->lsn_tli && cluster_known_timeline(worker_cluster(n)) <= 1)
			op->lsn_tli = 1;
		sim_put(op->last_leader, LIMIT_NAME, sim_name(node));
		op->taken = n->w.claimed_tli;
		op->failsafe_ttl_ms = worker_cluster(n)->failsafe_ttl_ms;
		t->claimed = HA_OUT_NONE;
		store_submit(s, node, op,
			(struct sim_request){ .use = REQ_CLAIM, .epoch = t->serial },
			t->claim_until_ms, false);
	}
	if (t->claimed != HA_OUT_NONE)
		return t->claimed == HA_OUT_OK ? 1 : -1;
	return now < t->claim_until_ms ? 0 : -1;
}

/* synchronous_standby_names comes into force, then pre_promote runs. */
static bool may_promote(struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &s->nodes[node].w.task;
	int64_t now = node_clock(s, node);
	bool in_force =
		!n->reload_fails && memcmp(&n->pg.ssn, &n->pg.ssn_file, sizeof(n->pg.ssn)) == 0;
	bool unread = t->commits_must_wait && n->pg.ssn.set && !n->pg.commits.wait; /* X280 */
	if (!t->script_since_ms && in_force && !unread)
		t->script_since_ms = now;
	if (!t->script_since_ms && now - t->since_ms >= (in_force ? 60000 : PROMOTE_ORDER_MS))
		finish(s, node, TASK_RESULT_UNABLE); /* X85 */
	if (!t->script_since_ms || now - t->script_since_ms < n->pre_promote_ms)
		return false;
	if (n->pre_promote_fails)
		finish(s, node, TASK_RESULT_FALSE);
	return !n->pre_promote_fails;
}

static void run_promote(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &n->w.task;
	int64_t now = node_clock(s, node);
	switch (t->step) {
	case 0:
		if (!may_promote(s, node))
			return;
		/* X44: like the worker, it has only the LSN that PostgreSQL reports. */
		uint64_t lsn = unkind_wal_end_unknown(s, node) ? n->pg.replay_lsn : n->pg.lsn;
		if (t->lsn_limit && lsn > t->lsn_limit) {
			finish(s, node, TASK_RESULT_NONE);
			return;
		}
		int claimed = claim_timeline(s, node);
		if (claimed < 0)
			finish(s, node, TASK_RESULT_NONE);
		if (claimed <= 0)
			return;
		if (n->pg.heard_tli < t->taken_tli)
			n->pg.heard_tli = t->taken_tli;
		t->request_id = ++n->w.next_id;
		t->generation = n->sup.guard.generation;
		t->until_ms = now + PROMOTE_ORDER_MS;
		worker_to_sup(s, node,
			(struct sim_message){ .kind = SM_PROMOTE,
				.id = t->request_id,
				.generation = t->generation,
				.until_ms = n->w.keeper.acked_until_ms,
				.deadline_ms = t->until_ms });
		t->step = 1;
		return;
	case 1:
		if (!t->answered && now < t->until_ms + 1000)
			return;
		if (!t->answered || t->refused || now >= t->until_ms) {
			finish(s, node, TASK_RESULT_NONE); /* false is the script's "no" alone */
			return;
		}
		t->promote_committed = true;
		n->w.claim_unused = false;
		pg_promote_file(s, node);
		n->w.role = PG_ROLE_PROMOTED;
		t->step = 2;
		return;
	default:
		if (n->pg.phase == PGP_PRIMARY) {
			n->w.role = PG_ROLE_PRIMARY;
			n->w.follow_known = false;
			n->w.callbacks_called = true;
			finish(s, node, TASK_RESULT_TRUE);
		} else if (n->pg.phase == PGP_NONE ||
			   now - t->since_ms >
				   n->pre_promote_ms + worker_settings(s, node)->loop_wait_ms) {
			finish(s, node, TASK_RESULT_TRUE); /* "under way": G3 looks on */
		}
	}
}

/* ---- demote ---- */

/* The poll of the candidates, answered at once. */
static void ask_candidates(struct sim *s, int node)
{
	struct sim_task *t = task_of(s, node);
	struct ha_peer peers[SIM_NODES] = { 0 };
	unsigned count = 0;
	for (int i = 0; i < (int)s->cfg.member_count; i++) {
		const struct sim_node *o = &s->nodes[i];
		if (!(t->names & (1u << i)))
			continue;
		if (o->procs[PROC_API].alive && !o->procs[PROC_API].frozen && !o->vm_paused &&
			net_open(s, node, i) && net_open(s, i, node) &&
			unkind_address_right(s, node, i))
			peer_status(s, i, &peers[count]);
		count++;
	}
	demotion_heard(&t->demotion, peers, count, node_clock(s, node), node_clock(s, node));
}

static void write_position(struct sim *s, int node, uint64_t lsn)
{
	struct sim_worker *w = &s->nodes[node].w;
	int64_t now = node_clock(s, node);
	if (!lsn || keeper_lock(&w->keeper, now) != LOCK_HELD)
		return;
	struct sim_op *op = store_op(s, node, DCS_SET_STATUS);
	op->leader_only = op->if_known = true;
	op->lsn = lsn;
	op->lsn_tli = s->branches[s->nodes[node].pg.branch].tli;
	halt_put_last_leader(s, op, true);
	op->taken = exec_taken_timeline(s, node);
	op->failsafe_ttl_ms = exec_failsafe_ttl_ms(s, node);
	w->task.position_until_ms = now + POSITION_MS;
	store_submit(s, node, op,
		(struct sim_request){ .use = REQ_POSITION, .epoch = w->task.serial },
		now + worker_settings(s, node)->retry_timeout_ms, false);
}

static void release_key(struct sim *s, int node)
{
	struct sim_worker *w = &s->nodes[node].w;
	int64_t deadline = node_clock(s, node) + worker_settings(s, node)->retry_timeout_ms;
	w->task.release_asked = true;
	w->task.release_until_ms = deadline + 500;
	worker_keeper(
		s, node, (struct keeper_event){ .kind = KEEPER_RELEASE, .deadline_ms = deadline });
}

static void shut_down_seen(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_message m = { .kind = SM_PROOF };
	m.proof = (struct msg_proof){ .generation = n->pg.generation,
		.at_ms = node_clock(s, node),
		.kind = n->pg.control == PG_DB_SHUTDOWNED ? PROOF_SHUTDOWN_CONTROL
							  : PROOF_RECOVERY_CONTROL };
	worker_to_sup(s, node, m);
}

/* The model of hand_step in worker/server/task/task_demote.c. */
static void hand_over(struct sim *s, int node)
{
	struct sim_task *t = task_of(s, node);
	int64_t now = node_clock(s, node);
	if (t->next != DEMOTION_ASK || (now < t->look_ms && t->demotion.exited_ms))
		return;
	t->next = demotion_next(&t->demotion, stopped(s, node), false, now);
	if (t->next == DEMOTION_ASK) {
		ask_candidates(s, node);
		t->next = demotion_next(&t->demotion, stopped(s, node), false, now);
		t->look_ms = demotion_look_ms(&t->demotion, now);
	}
	if (t->next == DEMOTION_RELEASE) {
		s->nodes[node].w.role = PG_ROLE_DEMOTED;
		if (now >= t->position_until_ms)
			write_position(s, node, t->demotion.checkpoint_lsn);
		else
			t->position_until_ms = now + POSITION_MS;
	} else if (t->next == DEMOTION_KEEP && !stopped(s, node)) {
		ask_stop(s, node, PG_STOP_IMMEDIATE, worker_settings(s, node)->retry_timeout_ms);
	}
}

static void run_demote(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_task *t = &n->w.task;
	struct demotion *d = &t->demotion;
	struct demotion_stop how = demotion_stop_of(d, worker_settings(s, node));
	int64_t now = node_clock(s, node);
	if (t->step == 0) {
		t->was_up = !stopped(s, node);
		if (t->was_up)
			ask_stop(s, node, how.mode, how.timeout_ms);
		t->step = 1;
		return;
	}
	/* A demoted cluster's leader leads on: with archiving it keeps the key. */
	bool releases = demotion_releases(d) && !(d->mode == DEMOTE_CLUSTER && s->cfg.archiving);
	bool clean = t->was_up && n->pg.control == PG_DB_SHUTDOWNED;
	bool early = how.releases_early && clean && n->pg.phase == PGP_SHUT;
	if (t->step == 1 && (early || stopped(s, node))) {
		t->step = 2;
		if (n->pg.phase == PGP_SHUT)
			shut_down_seen(s, node);
		demotion_shut_down(d, clean ? n->pg.checkpoint_lsn : 0, t->stop_asked_ms, now);
		if (releases)
			write_position(s, node, d->checkpoint_lsn);
	}
	if (t->step == 2 && releases)
		hand_over(s, node);
	if (t->next == DEMOTION_RELEASE && !t->release_asked && now >= t->position_until_ms)
		release_key(s, node);
	/* It ends when the key is given away, not before: the rules would take it back. */
	bool releasing = t->release_asked ? !t->released && now < t->release_until_ms
					  : t->next == DEMOTION_RELEASE;
	bool handing = releases && (t->next == DEMOTION_ASK || releasing);
	if (!stopped(s, node))
		return;
	n->w.role = PG_ROLE_DEMOTED;
	n->w.state = PG_STATE_STOPPED;
	n->w.on_stop_called |= t->was_up;
	n->w.follow_known = false;
	bool failed = releases && t->next == DEMOTION_KEEP && d->mode != DEMOTE_CLUSTER;
	if (!handing)
		finish(s, node, failed ? TASK_RESULT_FALSE : TASK_RESULT_TRUE);
}

/* ---- the driver ---- */

static void run(struct sim *s, int node)
{
	switch (task_of(s, node)->kind) {
	case TASK_START_PRIMARY: run_start(s, node, PG_START_PRIMARY, false); break;
	case TASK_RESTART: run_start(s, node, PG_START_STANDBY, true); break;
	case TASK_RESTART_AFTER_FAILURE:
	case TASK_FOLLOW_AFTER_DEMOTION: run_start(s, node, PG_START_STANDBY, false); break;
	case TASK_CHANGE_CONNINFO: run_start(s, node, PG_START_STANDBY, true); break;
	case TASK_PROMOTE: run_promote(s, node); break;
	case TASK_DEMOTE: run_demote(s, node); break;
	case TASK_REWIND: copy_rewind(s, node); break;
	case TASK_REWIND_CHECK: copy_rewind_check(s, node); break;
	case TASK_CLONE:
	case TASK_BOOTSTRAP_STANDBY_LEADER:
	case TASK_REINIT: copy_clone(s, node); break;
	case TASK_CRASH_RECOVERY: copy_crash_recovery(s, node); break;
	case TASK_COPY_SLOTS: topo_copy_slots(s, node); break;
	case TASK_PG_UPGRADE:
	case TASK_RESTORE: ops_task_run(s, node); break;
	default: boot_task(s, node); break;
	}
}

void task_finish(struct sim *s, int node, enum ha_task_result result)
{
	finish(s, node, result);
}

void task_ask_start(struct sim *s, int node, uint32_t kind)
{
	ask_start(s, node, kind);
}

void task_ask_stop(struct sim *s, int node, enum pg_stop_mode mode)
{
	ask_stop(s, node, mode, mode == PG_STOP_IMMEDIATE ? 5000 : 0);
}

void task_ask_fast_stop(struct sim *s, int node, int64_t timeout_ms)
{
	ask_stop(s, node, PG_STOP_FAST, timeout_ms);
}

bool task_stopped(const struct sim *s, int node)
{
	return stopped(s, node);
}

int task_started(struct sim *s, int node)
{
	return started(s, node);
}

static void again(struct sim *s, int node)
{
	struct sim_task *t = task_of(s, node);
	if (t->kind)
		sim_at_proc(s, s->now_ms + POLL_MS, EV_TASK, node, PROC_WORKER, t->serial, 0, NULL);
}

/* A schedule stays: the next look finds that the server was restarted. */
void task_request_done(struct sim *s, int node)
{
	struct ha_request *r = &s->nodes[node].w.request;
	r->restart = r->reinit = r->reinit_force = r->reinit_from_leader = false;
	r->restart_timeout_ms = 0;
}

static void take_arguments(struct sim_task *t, const struct ha_task_args *args)
{
	const char *target = "";
	switch (args->kind) {
	case TASK_BOOTSTRAP:
	case TASK_BOOTSTRAP_STANDBY_LEADER: t->resume = args->bootstrap.resume; break;
	case TASK_CLONE:
	case TASK_REINIT: target = args->clone.source; break;
	case TASK_REWIND:
	case TASK_REWIND_CHECK:
		target = args->rewind.source;
		t->remove_on_failure = args->rewind.remove_on_failure;
		break;
	case TASK_START_PRIMARY:
	case TASK_RESTART:
	case TASK_RESTART_AFTER_FAILURE:
	case TASK_CHANGE_CONNINFO:
	case TASK_FOLLOW_AFTER_DEMOTION:
		target = args->start.target;
		t->role = args->start.role;
		break;
	case TASK_PROMOTE:
		t->lsn_limit = args->promote.lsn_limit;
		t->commits_must_wait = args->promote.commits_must_wait;
		break;
	default: break;
	}
	t->target = (int8_t)(target[0] ? remote_target(target) : -1);
}

void task_start(struct sim *s, int node, const struct ha_action *a)
{
	struct sim_worker *w = &s->nodes[node].w;
	struct sim_task *t = &w->task;
	if (t->kind && !a->task.force)
		return;
	uint32_t serial = t->serial + 1;
	if (t->kind) /* abandoned */
		sim_log(s, node, "task %s abandoned", ha_task_word(t->kind));
	ops_task_cancelled(s, node);
	*t = (struct sim_task){ .kind = a->task.kind,
		.serial = serial,
		.since_ms = node_clock(s, node),
		.timeout_ms = a->task.timeout_ms };
	take_arguments(t, &a->task);
	if (t->kind == TASK_DEMOTE)
		t->demotion = demotion_of(&a->task, a->name_count);
	for (unsigned i = 0; i < a->name_count; i++) {
		int n = sim_index(w->plan.names[a->name_first + i]);
		t->names |= n >= 0 ? 1u << n : 0;
	}
	ops_task_begins(s, node, &a->task);
	check_task(s, node, a);
	hang_check_killed(s, node);
	if (t->kind == TASK_RESTART || t->kind == TASK_REINIT)
		task_request_done(s, node);
	sim_log(s, node, "task %s starts%s%s", ha_task_word(t->kind),
		t->target >= 0 ? " target=" : "", t->target >= 0 ? sim_name(t->target) : "");
	marks_take_over(s, node, t);
	again(s, node);
}

void task_cancel(struct sim *s, int node)
{
	struct sim_task *t = task_of(s, node);
	ops_task_cancelled(s, node);
	/* A promotion has no way back once its file exists; what ends is the wait for it. */
	if (t->kind)
		finish(s, node, TASK_RESULT_CANCELLED);
}

void task_event(struct sim *s, const struct sim_event *ev)
{
	struct sim_task *t = task_of(s, ev->node);
	if (!t->kind || (uint32_t)ev->a != t->serial)
		return;
	/* Whatever a task does but to stop PostgreSQL needs the data directory. */
	if (s->nodes[ev->node].files_slow && t->kind != TASK_DEMOTE) {
		again(s, ev->node);
		return;
	}
	ask_stop_again(s, ev->node);
	run(s, ev->node);
	again(s, ev->node);
}

void task_message(struct sim *s, int node, const struct sim_message *m)
{
	struct sim_task *t = task_of(s, node);
	if (!t->kind || m->id != t->request_id)
		return;
	t->answered = true;
	t->refused = !m->ok;
}
