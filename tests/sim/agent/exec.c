/* The model of worker/execute: a plan's actions, one after the other, become effects. */
#include <stdlib.h>
#include <stdio.h>
#include <string.h>

#include "common/model/history.h"
#include "tests/sim/sim.h"

static uint32_t mask_of(const struct ha_plan *plan, const struct ha_action *a)
{
	uint32_t mask = 0;
	for (unsigned i = 0; i < a->name_count; i++) {
		int n = sim_index(plan->names[a->name_first + i]);
		if (n >= 0)
			mask |= 1u << n;
	}
	return mask;
}

static void submit(struct sim *s, int node, struct sim_op *op, bool awaited)
{
	struct sim_worker *w = &s->nodes[node].w;
	const struct settings *set = worker_settings(s, node);
	int64_t deadline =
		awaited ? w->plan.await_deadline_ms : node_clock(s, node) + set->retry_timeout_ms;
	store_submit(s, node, op, (struct sim_request){ .use = awaited ? REQ_AWAIT : REQ_FIRE },
		deadline, false);
}

/* What every write of /status says of timelines; a member that runs Patroni says nothing. */
int64_t exec_taken_timeline(const struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	int64_t taken = n->w.claimed_tli, own = s->branches[n->pg.branch].tli;
	if (n->patroni)
		return 0;
	if (n->w.snap && n->w.snap->c.status_timeline > taken)
		taken = n->w.snap->c.status_timeline;
	return n->pg.phase == PGP_PRIMARY && own > taken ? own : taken;
}

int64_t exec_failsafe_ttl_ms(struct sim *s, int node)
{
	const struct settings *set = worker_settings(s, node);
	return set->failsafe_mode && !s->nodes[node].patroni ? set->ttl_ms : 0;
}

static void write_status(struct sim *s, int node, uint64_t lsn)
{
	struct sim_node *n = &s->nodes[node];
	bool answers = n->pg.phase == PGP_PRIMARY || n->pg.phase == PGP_STANDBY;
	if (!lsn && (!answers || n->pg.hung))
		return;
	struct sim_op *op = store_op(s, node, DCS_SET_STATUS);
	op->leader_only = op->if_known = true;
	op->lsn = lsn ? lsn : n->pg.lsn;
	op->lsn_tli = n->patroni ? 0 : s->branches[n->pg.branch].tli;
	if (!lsn && !n->patroni && n->pg.phase == PGP_STANDBY &&
		worker_settings(s, node)->standby_cluster)
		snprintf(op->lsn_standby, sizeof(op->lsn_standby), "%s", sim_name(node));
	halt_put_last_leader(s, op, lsn != 0);
	op->taken = exec_taken_timeline(s, node);
	op->failsafe_ttl_ms = exec_failsafe_ttl_ms(s, node);
	submit(s, node, op, false);
}

static void write_failsafe(struct sim *s, int node, bool equal_too)
{
	const struct sim_worker *w = &s->nodes[node].w;
	struct sim_op *op = store_op(s, node, DCS_SET_FAILSAFE);
	op->leader_only = true;
	op->names = 1u << node;
	for (unsigned i = 0; w->snap && i < w->snap->c.member_count; i++)
		op->names |= 1u << sim_index(w->snap->c.members[i].name);
	uint32_t had = 0;
	for (unsigned i = 0; w->snap && i < w->snap->c.failsafe_count; i++)
		had |= 1u << sim_index(w->snap->c.failsafe[i].name);
	if (had == op->names && !equal_too) {
		arena_give(&s->arena, ARENA_OP, op);
		return;
	}
	submit(s, node, op, false);
}

static void empty_failsafe(struct sim *s, int node, int64_t version)
{
	struct sim_op *op = store_op(s, node, DCS_SET_FAILSAFE);
	op->leader_only = true;
	op->names = 0;
	op->version = version;
	submit(s, node, op, false);
}

static void write_history(struct sim *s, int node)
{
	struct sim_op *op = store_op(s, node, DCS_SET_HISTORY);
	op->leader_only = true;
	const struct cluster *known = worker_cluster(&s->nodes[node]);
	struct history_row rows[SIM_HISTORY], filled[SIM_HISTORY];
	unsigned count = view_history(s, node, rows);
	/* A member that runs Patroni writes what the file says. */
	op->history_count =
		history_fill(rows, count, s->branches[s->nodes[node].pg.branch].tli, known->history,
			s->nodes[node].patroni ? 0 : known->history_count, filled, SIM_HISTORY);
	size_t size = op->history_count * sizeof(filled[0]);
	op->history = memcpy(arena_take_raw(&s->arena, ARENA_OTHER, size), filled, size);
	submit(s, node, op, false);
}

void exec_write_status(struct sim *s, int node)
{
	write_status(s, node, 0);
}

void exec_write_history(struct sim *s, int node)
{
	write_history(s, node);
}

static uint64_t hash_word(const char *word)
{
	uint64_t h = 1469598103934665603u;
	for (; *word; word++)
		h = (h ^ (unsigned char)*word) * 1099511628211u;
	return h;
}

static uint64_t hash_tags(const struct tags *t)
{
	uint64_t h = hash_word(t->replicatefrom);
	h = h * 31 + (uint64_t)(t->nofailover | t->noloadbalance << 1 | t->clonefrom << 2 |
				t->nosync << 3 | t->nostream << 4);
	return (h * 31 + (uint64_t)t->failover_priority) * 31 + (uint64_t)t->sync_priority;
}

static uint64_t hash_parts(const struct member *m)
{
	return (m->has_heartbeat ? heartbeat_id(m->heartbeat_key) << 24 : 0) +
	       ((uint64_t)m->change_pending << 46) + ((uint64_t)m->vip_offer << 47) +
	       ((uint64_t)m->collation_differs << 49) + ((uint64_t)m->service << 50) +
	       ((uint64_t)m->cannot_reach[0] << 52) + ((uint64_t)m->returning << 44) +
	       ((uint64_t)m->stopped << 43) + ((uint64_t)m->streamed_from[0] << 35) +
	       ((uint64_t)m->forgotten.timeline << 14) + ((uint64_t)m->forgotten.sync << 12) +
	       ((uint64_t)m->checksum_failures << 61) + forecast_hash(&m->forecast) +
	       (uint64_t)(m->restore_id * RESTORE_PART_COUNT + m->restore_part) * 1000003 +
	       (uint64_t)(m->pg_upgrade_id * PGU_PART_COUNT + m->pg_upgrade_part);
}

static void describe_member(struct sim *s, int node, struct member *m)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_worker *w = &n->w;
	struct ha_view v;
	view_build(s, node, &v, NULL);
	sim_put(m->name, sizeof(m->name), sim_name(node));
	sim_put_conn_url(m->conn_url, m->name);
	sim_put_api_url(m->api_url, m->name);
	unkind_put_address(m, n->address);
	sim_put(m->state, sizeof(m->state), pg_state_word(w->state));
	sim_put(m->role, sizeof(m->role),
		w->role == PG_ROLE_PROMOTED ? "primary" : pg_role_word(w->role));
	m->is_pgregent = m->reports_switchover = true;
	m->switchover_seen = ha_switchover_seen(v.c, m->name);
	m->tags = n->tags;
	w->shown_nofailover = ha_effective_nofailover(&v, &w->memory);
	m->tags.nofailover |= w->shown_nofailover;
	m->tags.nosync |= ha_effective_nosync(&v, &w->memory);
	ops_describe_member(&v, m);
	m->change_pending = n->pg.change_pending;
	m->start_fails = n->start_fails && !n->pg.change_pending;
	service_describe_member(n, m);
	short_lease_describe_member(n, m);
	forecast_describe_member(s, node, &v, m);
	m->vip_offer = w->vip.lease.offer;
	m->returning = w->memory.timeline.returning;
	m->stopped = w->memory.stop.done;
	m->forgotten = w->memory.seen.forgotten;
	memcpy(m->streamed_from, w->memory.timeline.streamed_from, LIMIT_NAME);
	m->pause = v.set->pause;
	m->checkpoint_pending = v.lock == LOCK_HELD && w->memory.rewind.state != REWIND_CHECKPOINT;
	if ((w->task.kind == TASK_NONE || w->task.kind == TASK_PROMOTE) && v.sql->valid) {
		m->timeline = v.sql->timeline;
		/* The key is not written for every commit. A leader's LSN rests until its
		 * promotion.
		 */
		bool rests = v.lock == LOCK_HELD && v.sql->in_recovery && !v.set->standby_cluster;
		m->xlog_location = pg_sql_position(v.sql) & ~(rests ? 0 : 0xfffffull);
		if (n->pg.streaming)
			sim_put(m->replication_state, sizeof(m->replication_state), "streaming");
	}
}

static void touch_member(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_worker *w = &n->w;
	struct sim_op *op = store_op(s, node, DCS_TOUCH_MEMBER);
	struct member *m = &op->member;
	describe_member(s, node, m);
	uint64_t hash = hash_word(m->state) ^ hash_word(m->role) * 3 ^ hash_tags(&m->tags) * 5 ^
			(uint64_t)m->timeline * 977 ^ m->xlog_location ^
			(uint64_t)m->checkpoint_pending << 60 ^ (uint64_t)n->pg.streaming << 61 ^
			(uint64_t)m->switchover_seen << 62 ^ (uint64_t)m->pause << 59 ^
			hash_parts(m);
	const struct member *seen = w->snap ? cluster_member_peek(&w->snap->c, m->name) : NULL;
	int64_t now = node_clock(s, node);
	/* As the real one: compared with what the store says, so that a write that was lost is
	 * made again; a little later, because the answer takes its time. */
	bool there = seen && (now - w->member_new_ms < 2000 ||
				     (strcmp(seen->role, m->role) == 0 &&
					     strcmp(seen->state, m->state) == 0 &&
					     seen->timeline == m->timeline &&
					     hash_tags(&seen->tags) == hash_tags(&m->tags) &&
					     seen->switchover_seen == m->switchover_seen &&
					     hash_parts(seen) == hash_parts(m)));
	/* Equal: only the session is kept alive, and not at every event. */
	if (there && hash == w->member_hash &&
		now - w->member_ms < worker_settings(s, node)->ttl_ms / 3) {
		arena_give(&s->arena, ARENA_OP, op);
		return;
	}
	op->suppressed = there && hash == w->member_hash;
	w->member_new_ms = op->suppressed ? w->member_new_ms : now;
	w->member_hash = hash;
	w->member_ms = now;
	submit(s, node, op, false);
}

static void write_sync(struct sim *s, int node, const struct ha_action *a, bool awaited)
{
	struct sim_op *op =
		store_op(s, node, a->kind == HA_WRITE_SYNC ? DCS_SET_SYNC : DCS_DELETE_SYNC);
	op->leader_only = true;
	op->version = a->kind == HA_WRITE_SYNC ? a->write_sync.version : a->cas.version;
	op->quorum = a->kind == HA_WRITE_SYNC ? a->write_sync.quorum : 0;
	op->names = mask_of(&s->nodes[node].w.plan, a);
	submit(s, node, op, awaited);
}

static void write_failover(struct sim *s, int node, const struct ha_action *a)
{
	const struct sim_worker *w = &s->nodes[node].w;
	struct sim_op *op = store_op(s, node, DCS_SET_FAILOVER);
	op->version = a->kind == HA_REQUEST_SWITCHOVER ? a->request.version : a->cas.version;
	if (a->kind == HA_REQUEST_SWITCHOVER)
		op->failover_leader = (int8_t)node;
	if (a->kind == HA_REWRITE_FAILOVER && w->snap)
		op->failover_candidate = (int8_t)sim_index(w->snap->c.failover_candidate);
	submit(s, node, op, false);
}

static void set_ssn(struct sim *s, int node, const struct ha_action *a)
{
	struct sim_ssn ssn = { .set = a->ssn.managed && (a->ssn.n > 0 || a->ssn.placeholder),
		.n = a->ssn.n,
		.quorum = a->ssn.quorum,
		.placeholder = a->ssn.placeholder };
	if (ssn.set)
		ssn.names = mask_of(&s->nodes[node].w.plan, a);
	pg_set_ssn(s, node, ssn);
}

static void follow(struct sim *s, int node, const struct ha_action *a)
{
	struct sim_worker *w = &s->nodes[node].w;
	w->following = (int8_t)remote_target(a->follow.target);
	w->follow_known = true;
	w->role = a->follow.role ? a->follow.role : PG_ROLE_REPLICA;
	unkind_write_upstream(s, node, w->following);
	pg_follow(s, node, w->following);
}

static void stop_pg(struct sim *s, int node, const struct ha_action *a)
{
	struct sim_node *n = &s->nodes[node];
	if (n->sup.guard.pm_state == PG_PROC_NONE)
		return;
	struct sim_message m = { .kind = SM_STOP,
		.generation = n->sup.guard.generation,
		.mode = a->stop.mode ? a->stop.mode : PG_STOP_FAST,
		.until_ms = a->stop.timeout_ms,
		.deadline_ms = node_clock(s, node) + 5000 };
	worker_to_sup(s, node, m); /* nobody waits for it: the rules look again */
}

static void order_keeper(struct sim *s, int node, const struct ha_action *a)
{
	struct sim_worker *w = &s->nodes[node].w;
	int64_t deadline =
		w->plan.await != AWAIT_NONE
			? w->plan.await_deadline_ms
			: node_clock(s, node) + worker_settings(s, node)->retry_timeout_ms;
	struct keeper_event ev = { .deadline_ms = deadline };
	ev.kind = a->kind == HA_ACQUIRE	  ? KEEPER_ACQUIRE
		  : a->kind == HA_RELEASE ? KEEPER_RELEASE
					  : KEEPER_TAKE;
	if (a->kind == HA_ACQUIRE && !worker_settings(s, node)->pause)
		s->checks.raced_ms[node] = s->now_ms;
	if (a->kind == HA_ACQUIRE && a->acquire.adopt)
		ev.leader_version = a->acquire.version;
	if (a->kind == HA_RELEASE && a->release.lsn)
		write_status(s, node, a->release.lsn);
	if (a->kind == HA_RELEASE)
		w->blocked_on = 1; /* the rest of the plan, and the next decision, come after it */
	worker_keeper(s, node, ev);
}

static void plain_store(struct sim *s, int node, const struct ha_action *a, bool awaited)
{
	enum dcs_op_kind kind = a->kind == HA_WRITE_INIT    ? DCS_INIT_SET
				: a->kind == HA_RACE_INIT   ? DCS_INIT_RACE
				: a->kind == HA_CANCEL_INIT ? DCS_INIT_CANCEL
				: a->kind == HA_REREAD	    ? DCS_READ
							    : DCS_SET_CONFIG;
	struct sim_op *op = store_op(s, node, kind);
	op->create = kind == DCS_INIT_SET && a->write_init.create;
	op->leader_only = kind == DCS_INIT_SET && a->write_init.leader_only;
	op->version = kind == DCS_INIT_SET ? a->write_init.version : 0;
	op->sysid = s->nodes[node].pg.sysid;
	op->config = s->nodes[node].w.settings_version;
	submit(s, node, op, awaited);
}

static void postgres_action(struct sim *s, int node, const struct ha_action *a)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_worker *w = &n->w;
	switch (a->kind) {
	case HA_STOP_PG: stop_pg(s, node, a); break;
	case HA_FOLLOW_RELOAD: follow(s, node, a); break;
	case HA_SET_ROLE: w->role = a->set_role.role; break;
	case HA_SET_STATE:
		w->state = a->set_state.state;
		w->state_since_ms = node_clock(s, node);
		break;
	case HA_SET_SSN: set_ssn(s, node, a); break;
	case HA_RESUME_REPLAY:
		if (!n->sup.guard.promote_sent)
			violation(
				s, "RULE", "%s resumes replay that a user paused", sim_name(node));
		n->replay_stuck = false;
		break;
	case HA_ASK_UPSTREAM: /* The model has one DCS, so no server runs outside of it. */
		n->w.upstream_asked_ms = node_clock(s, node);
		break;
	case HA_CHECK_WAL: /* The model's WAL is never damaged. */
		n->w.wal_checked_ms = node_clock(s, node);
		break;
	case HA_SWITCH_WAL: break; /* The model has no segments. */
	case HA_POKE_WAL:
		if (n->pg.phase == PGP_PRIMARY) {
			n->pg.lsn += 64;
			wal_send_all(s, node);
		}
		break;
	case HA_TEST_COMMIT: commits_test(s, node, a->test_commit.switch_wal); break;
	case HA_CHECKPOINT:
		n->pg.checkpoint_tli = s->branches[n->pg.branch].tli;
		n->pg.commits.checkpoint_due = true;
		commits_reloaded(s, node);
		break;
	case HA_CALLBACK:
		w->callbacks_called = true;
		w->on_stop_called = a->callback.which == CB_ON_STOP;
		n->on_stop_count += w->on_stop_called;
		break;
	case HA_FENCE:
		worker_to_sup(s, node,
			(struct sim_message){
				.kind = SM_FENCE, .generation = n->sup.guard.generation });
		break;
	case HA_RENAME_FAILED: boot_rename_failed(s, node); break;
	case HA_NOTE_OWN_WAL: n->pg.own_wal = true; break;
	case HA_CLEAR_OWN_WAL: n->pg.own_wal = false; break;
	case HA_CLEAR_MARK: n->pg.mark = PG_MARK_NONE; break;
	case HA_MARK_FAILED: n->pg.mark = PG_MARK_BOOTSTRAP; break;
	case HA_EXIT:
		check_exit(s, node, a->exit.code);
		if (a->exit.code)
			n->given_up_ms = s->now_ms + 10000;
		node_kill(s, node, PROC_WORKER);
		break;
	case HA_SHUTDOWN_DONE: n->shutdown_done = true; break;
	default: break;
	}
}

static void store_action(struct sim *s, int node, const struct ha_action *a, bool awaited)
{
	switch (a->kind) {
	case HA_ACQUIRE:
	case HA_TAKE_LEADER:
	case HA_RELEASE: order_keeper(s, node, a); break;
	case HA_WRITE_STATUS: write_status(s, node, 0); break;
	case HA_WRITE_FAILSAFE: write_failsafe(s, node, a->write_failsafe.even_if_equal); break;
	case HA_EMPTY_FAILSAFE: empty_failsafe(s, node, a->cas.version); break;
	case HA_WRITE_HISTORY: write_history(s, node); break;
	case HA_TOUCH_MEMBER: touch_member(s, node); break;
	case HA_WRITE_SYNC:
	case HA_DELETE_SYNC: write_sync(s, node, a, awaited); break;
	case HA_CLEAR_FAILOVER:
	case HA_REQUEST_SWITCHOVER:
	case HA_REWRITE_FAILOVER: write_failover(s, node, a); break;
	case HA_FAILSAFE_HOLD:
		if (worker_cluster(&s->nodes[node])->failsafe_count <= 1) {
			s->nodes[node].failsafe_round_ms = s->now_ms; /* nobody else to ask */
			s->nodes[node].failsafe_round_ttl_ms = worker_settings(s, node)->ttl_ms;
		}
		worker_keeper(s, node,
			(struct keeper_event){ .kind = KEEPER_FAILSAFE,
				.at_ms = a->failsafe_hold.until_ms -
					 worker_settings(s, node)->ttl_ms });
		break;
	case HA_RENEW: worker_keeper(s, node, (struct keeper_event){ .kind = KEEPER_DOUBT }); break;
	default: plain_store(s, node, a, awaited); break;
	}
}

static void one(struct sim *s, int node, const struct ha_action *a, bool awaited)
{
	struct sim_worker *w = &s->nodes[node].w;
	switch (a->kind) {
	case HA_NOP:
	case HA_SYNC_SLOTS:
	case HA_WAIT: break;
	case HA_DROP_SCHEDULED_RESTART: w->request.scheduled_restart = false; break;
	case HA_REQUEST_REFUSED: task_request_done(s, node); break;
	case HA_WATCHDOG_OFF: topo_watchdog_off(s, node); break;
	case HA_WATCHDOG_ARM: {
		int answer = topo_watchdog_arm(s, node);
		if (awaited)
			sim_at_proc(s, s->now_ms + 1, EV_AWAIT, node, PROC_WORKER, w->await_serial,
				answer, NULL);
		break;
	}
	case HA_POLL_PEERS:
	case HA_FAILSAFE_ROUND: peer_poll(s, node, a, a->kind == HA_FAILSAFE_ROUND); break;
	case HA_TASK_START: task_start(s, node, a); break;
	case HA_TASK_CANCEL: task_cancel(s, node); break;
	case HA_PG_UPGRADE_PHASE:
	case HA_PG_UPGRADE_JOB:
	case HA_RESTORE_PHASE:
	case HA_RESTORE_JOB: ops_action(s, node, a); break;
	case HA_RENAME_FAILED:
	case HA_CLEAR_MARK:
	case HA_NOTE_OWN_WAL:
	case HA_CLEAR_OWN_WAL:
	case HA_MARK_FAILED:
	case HA_STOP_PG:
	case HA_FOLLOW_RELOAD:
	case HA_SET_ROLE:
	case HA_SET_STATE:
	case HA_SET_SSN:
	case HA_RESUME_REPLAY:
	case HA_ASK_UPSTREAM:
	case HA_CHECK_WAL:
	case HA_SWITCH_WAL:
	case HA_POKE_WAL:
	case HA_TEST_COMMIT:
	case HA_CHECKPOINT:
	case HA_CALLBACK:
	case HA_FENCE:
	case HA_EXIT:
	case HA_SHUTDOWN_DONE: postgres_action(s, node, a); break;
	default: store_action(s, node, a, awaited); break;
	}
}

void exec_plan(struct sim *s, int node)
{
	struct sim_worker *w = &s->nodes[node].w;
	uint32_t incarnation = s->nodes[node].procs[PROC_WORKER].incarnation;
	if (!w->stepping)
		return;
	while (w->pc < w->plan.count) {
		if (w->blocked_on)
			return;
		const struct ha_action *a = &w->plan.actions[w->pc++];
		bool awaited = w->plan.await != AWAIT_NONE && w->pc == w->plan.count;
		if (awaited) {
			w->await_serial++;
			sim_at_proc(s, node_when(s, node, w->plan.await_deadline_ms) + 5, EV_AWAIT,
				node, PROC_WORKER, w->await_serial, 0, NULL);
		}
		uint64_t turns = s->turns;
		one(s, node, a, awaited);
		if (turns != s->turns || !s->nodes[node].procs[PROC_WORKER].alive ||
			incarnation != s->nodes[node].procs[PROC_WORKER].incarnation)
			return; /* answered at once, or gone */
	}
	worker_unblock(s, node);
}
