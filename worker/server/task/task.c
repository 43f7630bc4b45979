/* See task.h. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/utf8.h"
#include "worker/ha/base/upstream.h"
#include "worker/pooler/hold.h"
#include "worker/postgres/operations/clone/bootstrap.h"
#include "worker/postgres/config/preload.h"
#include "worker/postgres/operations/clone/slot_copy.h"
#include "worker/postgres/operations/lifecycle/trial_start.h"
#include "worker/server/backup/backup.h"
#include "worker/server/observe.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/health/repair.h"
#include "worker/server/slots/slot_placeholders.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slot_resume.h"
#include "worker/server/slots/slots.h"
#include "worker/server/task/clone_gate.h"
#include "worker/server/task/task_demote.h"
#include "worker/server/task/task_events.h"
#include "worker/server/task/task_timeline.h"
#include "worker/server/upkeep.h"
#include "worker/store/keeper.h"

/* The state of the coroutines of the tasks. Only one task runs at a time. */
struct tasks {
	struct seq_start start;
	struct seq_stop stop;
	struct seq_follow follow;
	struct seq_promote promote;
	struct seq_bootstrap bootstrap;
	struct seq_post_bootstrap post;
	struct seq_clone clone;
	struct clone_gate gate;
	struct seq_divergence_check check;
	struct seq_rewind rewind;
	struct seq_crash crash;
	struct seq_copy_slots copy;
	struct seq_preload preload;
	struct seq_renewal renewal;
	struct restart {
		struct co co;
		struct server *srv;
		enum pg_state state_before;
		bool terminates;
	} restart;
	/* Coroutine that only reports the error of a task that cannot start. */
	struct co failed;
	bool kept_running;  /* the restart was given up before PostgreSQL was stopped */
	bool rewind_failed; /* by itself, and only attempts to repeat it have run since */
	char rewind_cause[REWIND_CAUSE_BYTES]; /* why the first of the attempts failed */
	struct co *running;
	struct ha_task_args args;
	/* Ticket that wakes the bootstrap when its request for the leader key has a result. */
	uint32_t key_ticket;
	/* A task with args.force cancels the running task, and waits here until that task ends. */
	struct task_order next;
	bool next_set;
};

struct tasks *tasks_new(struct server *srv)
{
	struct tasks *t = calloc(1, sizeof(*t));
	if (t != NULL)
		t->restart.srv = srv;
	return t;
}

/* ---- end of a task ---- */

static enum ha_task_result result_of(struct server *srv, const struct co *co)
{
	if (co->cancelled)
		return TASK_RESULT_CANCELLED;
	switch (srv->task) {
	case TASK_PROMOTE:
		/* TASK_RESULT_FALSE is reserved for a refusal by the pre_promote script. After
		 * other failures the HA rules decide whether to try again. */
		return srv->tasks->promote.refused_by_script ? TASK_RESULT_FALSE
		       : co->result_ok			     ? TASK_RESULT_TRUE
		       : srv->tasks->promote.unable	     ? TASK_RESULT_UNABLE
							     : TASK_RESULT_NONE;
	case TASK_REWIND:
		return co->result_ok		    ? TASK_RESULT_TRUE
		       : srv->tasks->rewind.gave_up ? TASK_RESULT_FALSE
						    : TASK_RESULT_NONE;
	case TASK_RESTART:
	case TASK_START_PRIMARY:
		return !co->result_ok			  ? TASK_RESULT_FALSE
		       : srv->tasks->start.still_starting ? TASK_RESULT_NONE
							  : TASK_RESULT_TRUE;
	default: return co->result_ok ? TASK_RESULT_TRUE : TASK_RESULT_FALSE;
	}
}

static void restart_done(struct server *srv, const struct co *co)
{
	char text[sizeof(co->result_text) + 2 * CAUSE_BYTES] = "restart failed";
	bool waits = srv->pg.state == PG_STATE_STARTING;
	enum reply_code code = REPLY_OTHER;
	if (co->cancelled && srv->tasks->next_set) {
		snprintf(text, sizeof(text), "restart cancelled: %s", srv->tasks->next.cause);
	} else if (srv->tasks->start.still_starting || waits) {
		snprintf(text, sizeof(text), "postgres is still starting");
		code = REPLY_STILL_STARTING;
	} else if (srv->tasks->kept_running) {
		snprintf(text, sizeof(text), "restart failed: %s%s", co->result_text,
			srv->tasks->stop.refused ? ". " HOLD_REFUSAL_HINT : "");
		code = srv->tasks->stop.refused ? REPLY_LONG_TRANSACTION : REPLY_OTHER;
	}
	srv->up->restarted(
		co->result_ok && !srv->tasks->start.still_starting, code, text, srv->arg);
}

static void remember_rewind(struct server *srv, enum ha_task ended, const struct co *co)
{
	if (ended != TASK_REWIND || co->result_ok || srv->tasks->rewind.gave_up)
		srv->tasks->rewind_failed = false;
	else
		srv->tasks->rewind_failed |= srv->tasks->rewind.failed_by_itself;
	if (ended == TASK_REWIND && !co->result_ok)
		memcpy(srv->tasks->rewind_cause, srv->tasks->rewind.first_failure,
			REWIND_CAUSE_BYTES);
	else if (ended == TASK_REWIND || ended == TASK_CLONE || ended == TASK_REINIT ||
		 ended == TASK_PROMOTE)
		srv->tasks->rewind_cause[0] = '\0';
}

const char *task_rewind_cause(const struct server *srv)
{
	return srv->tasks->rewind_cause;
}

static void remember_divergence(struct server *srv, const struct co *co)
{
	enum divergence verdict = srv->tasks->check.verdict;
	srv->rewind_restored = verdict == DIVERGENCE_RESTORED;
	srv->rewind_twin = verdict == DIVERGENCE_TWIN;
	srv->rewind_leader_reset = srv->tasks->check.leader_reset;
	srv->rewind_fork = srv->tasks->check.fork;
	task_note_diverged_wal(srv, &srv->tasks->check);
	repair_note_refused_check(srv, srv->tasks->check.refused ? co->result_text : "");
	srv->rewind_check_result = verdict == DIVERGENCE_REWINDABLE ? REWIND_NEED
				   : verdict == DIVERGENCE_NONE	    ? REWIND_NOT_NEED
								    : REWIND_CHECK;
}

static void on_done(struct co *co, void *arg)
{
	struct server *srv = arg;
	enum ha_task ended = srv->task;
	srv->task_result = result_of(srv, co);
	if (ended == TASK_RESTART || ended == TASK_DEMOTE)
		hold_end(srv->pooler);
	citus_stop_ended(srv->citus);
	if (ended == TASK_REWIND_CHECK)
		remember_divergence(srv, co);
	if (ended == TASK_CRASH_RECOVERY)
		srv->crash_end = srv->tasks->crash.written.end;
	remember_rewind(srv, ended, co);
	/* Close the connection to the leader, or each standby would occupy one permanently. */
	pgc_close(&srv->pg.remote);
	if (srv->pg.promote_committed)
		timeline_used(srv);
	srv->rewind_check_again = ended == TASK_REWIND && srv->tasks->rewind.check_again;
	srv->rewind_need = srv->tasks->rewind.lacks;
	/* The setting standby_cluster.host may list several hosts, of which only one is the
	 * primary. After an inconclusive check or a failed rewind, try the next host. */
	if ((ended == TASK_REWIND_CHECK && srv->rewind_check_result == REWIND_CHECK) ||
		(ended == TASK_REWIND && !co->result_ok))
		srv->remote_turn++;
	log_line(timeline_end_level(srv, ended, co), "task %s ended after_ms=%lld result=%s: %s",
		ha_task_word(ended), (long long)(clock_boot_ms() - srv->task_since_ms),
		co->result_ok ? "ok" : "failed", co->result_text);
	task_record_end(srv, co);
	srv->task = TASK_NONE;
	srv->task_ended = ended;
	srv->tasks->running = NULL;
	keeper_on_done(srv->store, NULL, NULL);
	if (ended != TASK_BOOTSTRAP || !co->result_ok)
		pgctx_set_bootstrapping(&srv->pg, false);
	if (ended == TASK_POST_BOOTSTRAP)
		upkeep_reload_new(srv);
	if (ended == TASK_COPY_SLOTS)
		slots_copy_ended(srv);
	if (ended == TASK_RESTART)
		restart_done(srv, co);
	if (ended == TASK_BOOTSTRAP || ended == TASK_CLONE || ended == TASK_REINIT ||
		ended == TASK_PROMOTE)
		observe_known(srv);
	if (ended == TASK_CLONE || ended == TASK_REINIT || ended == TASK_RESTORE)
		restore_look_again(srv);
	if (srv->tasks->next_set) {
		srv->tasks->next_set = false;
		struct task_order next = srv->tasks->next;
		task_start(srv, &next);
	}
	turn_want(srv->g, "task ended");
	stale_member(srv->g);
	stale_page(srv->g);
}

static void start(struct server *srv, struct co *co, co_fn step)
{
	srv->tasks->running = co;
	co_start(co, &srv->host, step, on_done, srv);
}

static void failed_step(struct co *co)
{
	co_finish(co, false, "%s", co->result_text);
}

static void fail_now(struct server *srv, const char *why)
{
	struct co *none = &srv->tasks->failed;
	if (none->active)
		return;
	start(srv, none, failed_step);
	snprintf(none->result_text, sizeof(none->result_text), "%s", why);
}

/* ---- bootstrap's leader key ---- */

static void on_acquired(enum keeper_op op, enum ha_outcome outcome, void *arg)
{
	struct server *srv = arg;
	if (op != KEEPER_OP_ACQUIRE)
		return;
	keeper_on_done(srv->store, NULL, NULL);
	co_wake(&srv->tasks->bootstrap.co, srv->tasks->key_ticket, outcome == HA_OUT_OK,
		outcome == HA_OUT_CONFLICT ? "another member holds it"
					   : "the DCS did not confirm it");
}

static void acquire_for_bootstrap(struct co *co, uint32_t ticket, void *arg)
{
	struct server *srv = arg;
	switch (keeper_key_of(&srv->store->keeper, clock_boot_ms())) {
	case KEEPER_KEY_MINE:
		/* An earlier bootstrap on this node acquired the leader key and was then
		 * interrupted. This worker has already taken over that key (X2). */
		co_wake(co, ticket, true, "");
		return;
	case KEEPER_KEY_WAIT: co_wake(co, ticket, false, "being taken over"); return;
	case KEEPER_KEY_ASK: break;
	}
	if (srv->store->watch_current && !cluster_unlocked(srv->store->c)) {
		/* The up-to-date snapshot shows a leader, so the DCS would refuse the request. */
		co_wake(co, ticket, false, "another member holds it");
		return;
	}
	srv->tasks->key_ticket = ticket;
	keeper_on_done(srv->store, on_acquired, srv);
	struct keeper_event ev = { .kind = KEEPER_ACQUIRE,
		.deadline_ms = clock_boot_ms() + srv->g->set.retry_timeout_ms };
	keeper_event(srv->store, &ev);
}

static void settings_restored(const char *text, size_t len, void *arg)
{
	struct server *srv = arg;
	srv->up->settings_restored(text, len, srv->arg);
}

static void hold_workers(void *arg)
{
	struct server *srv = arg;
	srv->up->hold_workers(srv->arg);
}

static int64_t lease_until(void *arg)
{
	struct server *srv = arg;
	return keeper_lock(&srv->store->keeper, clock_boot_ms()) == LOCK_HELD
		       ? srv->store->keeper.acked_until_ms
		       : 0;
}

static int64_t overdue_lease_until(void *arg)
{
	const struct keeper *k = &((struct server *)arg)->store->keeper;
	return keeper_lock(k, clock_boot_ms()) == LOCK_UNCERTAIN ? keeper_lease_until_ms(k) : 0;
}

/* ---- tasks that talk to the leader ---- */

static void start_rewind(struct server *srv, const struct pg_target *leader, bool remove_failed)
{
	const struct member *m = cluster_member_peek(srv->store->c, leader->name);
	srv->tasks->rewind = (struct seq_rewind){ .p = &srv->pg,
		.leader = *leader,
		.leader_checkpointed = m != NULL && !m->checkpoint_pending,
		.space = { .p = &srv->pg, .local_lsn = srv->files.control.checkpoint_redo },
		.remove_failed = remove_failed,
		.failed_before = srv->tasks->rewind_failed };
	memcpy(srv->tasks->rewind.first_failure, srv->tasks->rewind_cause, REWIND_CAUSE_BYTES);
	start(srv, &srv->tasks->rewind.co, seq_rewind_step);
}

/* Each connection resolves the leader's name itself, so the task can be cancelled from the start.
 */
static void start_with_leader(struct server *srv, const struct ha_task_args *a)
{
	struct tasks *t = srv->tasks;
	struct pg_target leader;
	bool named = a->kind != TASK_COPY_SLOTS && a->rewind.source[0] != '\0';
	const char *name = named ? a->rewind.source : srv->store->c->leader;
	t->rewind = (struct seq_rewind){ .gave_up = false };
	t->check = (struct seq_divergence_check){ .verdict = DIVERGENCE_UNKNOWN };
	if (!task_target_of(srv, name, &leader) || leader.kind == TARGET_NONE) {
		fail_now(srv, "the leader has no address");
		return;
	}
	if (leader.kind == TARGET_REMOTE)
		pgctx_one_host(&leader, srv->remote_turn);
	if (a->kind == TASK_REWIND) {
		start_rewind(srv, &leader, a->rewind.remove_on_failure);
	} else if (a->kind == TASK_COPY_SLOTS) {
		t->copy = (struct seq_copy_slots){ .p = &srv->pg, .leader = leader };
		slots_copy_begin(srv, &t->copy);
		start(srv, &t->copy.co, seq_copy_slots_step);
	} else {
		t->check = (struct seq_divergence_check){
			.p = &srv->pg, .leader = leader, .was_twin = srv->g->mem->rewind.twin
		};
		start(srv, &t->check.co, seq_divergence_check_step);
	}
}

/* ---- start ---- */

static bool source_left(const struct pg_target *source, void *arg)
{
	const struct server *srv = arg;
	return source->kind == TARGET_MEMBER &&
	       cluster_member_peek(srv->store->c, source->name) == NULL;
}

static bool named_in_sync(struct pg_target *out_leader, void *arg)
{
	struct server *srv = arg;
	const struct cluster *c = srv->store->c;
	return settings_sync_mode(&srv->g->set) != SYNC_OFF &&
	       cluster_sync_matches(c, srv->pg.name) &&
	       task_target_of(srv, cluster_unlocked(c) ? c->sync_leader : c->leader, out_leader);
}

static void start_clone(struct server *srv, const struct task_order *o)
{
	const struct ha_task_args *a = &o->args;
	bool reinit = a->kind == TASK_REINIT;
	struct pg_target source;
	bool remote = a->kind == TASK_BOOTSTRAP_STANDBY_LEADER;
	if (!task_target_of(srv, remote ? HA_TARGET_REMOTE : a->clone.source, &source)) {
		fail_now(srv, "the source has no address");
		return;
	}
	seq_places_done(&srv->tasks->clone.places);
	srv->tasks->clone = (struct seq_clone){ .p = &srv->pg,
		.source = source,
		.follow = source,
		.from_leader = (reinit && a->clone.from_leader) ||
			       (source.kind == TARGET_MEMBER && !backup_prepare_clone(srv)),
		.restore_id = restore_clone_begins(srv),
		.stop_first = reinit,
		.source_left = source_left,
		.named_in_sync = named_in_sync,
		.arg = srv,
		.mark = a->kind == TASK_BOOTSTRAP_STANDBY_LEADER ? PG_MARK_BOOTSTRAP
								 : PG_MARK_COPYING,
		.role = remote ? PG_ROLE_STANDBY_LEADER : PG_ROLE_REPLICA };
	/* Even if the source is a replica, the clone streams from its normal upstream: the member
	 * in the tag replicatefrom, or else the leader. */
	const char *upstream = upstream_named(srv->store->c, srv->store->c->leader,
		srv->g->welcome.name, srv->g->set.tags.replicatefrom);
	if (upstream[0] == '\0')
		upstream = srv->store->c->leader;
	struct pg_target follow;
	if (source.kind == TARGET_MEMBER && upstream[0] != '\0' &&
		task_target_of(srv, upstream, &follow))
		srv->tasks->clone.follow = follow;
	memcpy(srv->tasks->clone.system_id, srv->store->c->init,
		sizeof(srv->tasks->clone.system_id));
	clone_gate_init(&srv->tasks->gate, srv, o, &srv->tasks->clone);
	start(srv, &srv->tasks->gate.co, clone_gate_step);
}

static void start_follow(struct server *srv, const struct ha_task_args *a)
{
	srv->tasks->follow = (struct seq_follow){ .p = &srv->pg,
		.role = a->start.role == PG_ROLE_STANDBY_LEADER ? a->start.role : PG_ROLE_REPLICA,
		.timeout_ms = a->timeout_ms };
	if (!task_target_of(srv, a->start.target, &srv->tasks->follow.target))
		log_warning("%s has no address: starting without an upstream", a->start.target);
	start(srv, &srv->tasks->follow.co, seq_follow_step);
}

/* Pauses client traffic before the restart. A long transaction can keep the poolers from pausing.
 * The transaction is terminated if the restart request allows that. Otherwise a leader refuses the
 * restart, and a replica restarts anyway. */
static void drain_for_restart(struct co *co, void *arg)
{
	struct server *srv = arg;
	if (srv->citus != NULL) {
		co_citus_hold(co, srv->citus, CITUS_STOP_PLANNED);
		return;
	}
	co_hold(co, srv->pooler,
		srv->tasks->restart.terminates	  ? HOLD_TERMINATE
		: srv->pg.role == PG_ROLE_REPLICA ? HOLD_PROCEED
						  : HOLD_REFUSE);
}

void task_restart_terminates(struct server *srv, bool terminates)
{
	srv->tasks->restart.terminates = terminates;
}

/* Prepares the start that follows the stop in a restart. A server whose promotion has not finished
 * starts as a standby and is promoted again. It has no timeline of its own yet, so a start as a
 * primary would write on the former primary's timeline (S22). */
static void prepare_second_start(struct server *srv)
{
	const struct ha_task_args *a = &srv->tasks->args;
	bool primary = srv->pg.role == PG_ROLE_PRIMARY,
	     promoting = srv->pg.role == PG_ROLE_PROMOTED;
	struct pg_target target = { .kind = TARGET_NONE };
	if (promoting)
		pgctx_set_target(&srv->pg, &target);
	if (primary || a->start.target[0] == '\0' || !task_target_of(srv, a->start.target, &target))
		target = srv->pg.target;
	srv->tasks->start = (struct seq_start){ .p = &srv->pg,
		.role = promoting ? PG_ROLE_REPLICA : srv->pg.role,
		.target = target,
		.timeout_ms =
			a->timeout_ms != 0 ? a->timeout_ms : srv->g->set.primary_start_timeout_ms,
		.lease_until_ms = primary ? lease_until(srv) : 0 };
}

/* Restarts PostgreSQL in its present role: runs a checkpoint, a fast shutdown, the start and the
 * on_restart callback (N1). */
static void restart_step(struct co *co)
{
	struct server *srv = ((struct restart *)co)->srv;
	CO_BEGIN(co);
	srv->tasks->kept_running = srv->tasks->start.still_starting = false;
	srv->tasks->stop.refused = false;
	if (srv->pg.state == PG_STATE_RUNNING) {
		srv->tasks->preload = (struct seq_preload){ .p = &srv->pg };
		co_call(co, &srv->tasks->preload.co, seq_preload_step);
		CO_WAIT(co);
		srv->tasks->kept_running = !co->ok;
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	srv->tasks->restart.state_before = srv->pg.state;
	pgctx_set_state(&srv->pg, PG_STATE_RESTARTING);
	srv->tasks->stop = (struct seq_stop){ .p = &srv->pg,
		.mode = PG_STOP_FAST,
		.checkpoint = true,
		.no_callback = true,
		.abandonable = true,
		.skip_archive_backlog = true,
		.drain = drain_for_restart,
		.arg = srv };
	co_call(co, &srv->tasks->stop.co, seq_stop_step);
	CO_WAIT(co);
	if (srv->tasks->stop.abandoned)
		pgctx_set_state(&srv->pg, srv->tasks->restart.state_before);
	if (!srv->tasks->stop.abandoned && srv->pg.role == PG_ROLE_PRIMARY) {
		srv->tasks->renewal =
			(struct seq_renewal){ .overdue_lease_until = overdue_lease_until,
				.arg = srv };
		co_call(co, &srv->tasks->renewal.co, seq_renewal_step);
		CO_WAIT(co);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	srv->tasks->kept_running = srv->tasks->stop.abandoned;
	if (srv->tasks->kept_running)
		CO_RETURN(co, false, "%s", hold_refusal(srv->pooler));
	pgctx_set_callback(&srv->pg, CALLBACK_RESTART);
	prepare_second_start(srv);
	co_call(co, &srv->tasks->start.co, seq_start_step);
	CO_WAIT(co);
	/* Keep the state "starting" if the task merely stopped waiting for PostgreSQL. It does so
	 * after a timeout, or when a starting replica needs another upstream (X77). */
	if (!co->ok && srv->pg.state != PG_STATE_STARTING)
		pgctx_set_state(&srv->pg, PG_STATE_RESTART_FAILED);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}

static void start_primary(struct server *srv, const struct ha_task_args *a)
{
	srv->tasks->start = (struct seq_start){ .p = &srv->pg,
		.role = PG_ROLE_PRIMARY,
		.timeout_ms = a->timeout_ms,
		.lease_until_ms = lease_until(srv),
		.flushed_lsn = a->flushed_lsn,
		.lease_until = lease_until,
		.arg = srv };
	start(srv, &srv->tasks->start.co, seq_start_step);
}

void task_start(struct server *srv, const struct task_order *o)
{
	const struct ha_task_args *a = &o->args;
	if (srv->task != TASK_NONE) {
		if (!a->force) {
			log_error("could not start task %s: %s is running", ha_task_word(a->kind),
				ha_task_word(srv->task));
			return;
		}
		srv->tasks->next = *o;
		srv->tasks->next_set = true;
		task_cancel(srv);
		return;
	}
	srv->up->task_taken(a->kind, srv->arg);
	srv->task = a->kind;
	srv->task_since_ms = clock_boot_ms();
	srv->task_result = TASK_RESULT_NONE;
	pgctx_set_promote_committed(&srv->pg, false);
	pgctx_set_own_wal(&srv->pg, srv->g->mem->stray.own_wal, srv->g->mem->stray.crash_recovered);
	srv->tasks->args = *a;
	utf8_copy(srv->stepped_down, sizeof(srv->stepped_down),
		a->kind == TASK_DEMOTE ? o->cause : "");
	log_line(a->kind == TASK_REWIND_CHECK ? LOG_DEBUG : LOG_INFO, "task %s begins rule=%s",
		ha_task_word(a->kind), o->rule);
	task_record_start(srv, o);
	/* The task may stop the primary, and its last list of slots goes into /status then. */
	slot_records_update(srv);
	switch (a->kind) {
	case TASK_BOOTSTRAP:
		srv->tasks->bootstrap = (struct seq_bootstrap){ .p = &srv->pg,
			.resume = a->bootstrap.resume,
			.set_aside = a->bootstrap.set_aside,
			.acquire = acquire_for_bootstrap,
			.settings_restored = settings_restored,
			.lease_until = lease_until,
			.arg = srv };
		start(srv, &srv->tasks->bootstrap.co, seq_bootstrap_step);
		break;
	case TASK_POST_BOOTSTRAP:
		srv->tasks->post = (struct seq_post_bootstrap){ .p = &srv->pg,
			.hold_workers = hold_workers,
			.lease_until = lease_until,
			.overdue_lease_until = overdue_lease_until,
			.arg = srv };
		start(srv, &srv->tasks->post.co, seq_post_bootstrap_step);
		break;
	case TASK_BOOTSTRAP_STANDBY_LEADER:
	case TASK_CLONE:
	case TASK_REINIT: start_clone(srv, o); break;
	case TASK_CRASH_RECOVERY:
		srv->tasks->crash =
			(struct seq_crash){ .p = &srv->pg, .led_timeline = timeline_last_led(srv) };
		start(srv, &srv->tasks->crash.co, seq_crash_step);
		break;
	case TASK_REWIND:
	case TASK_REWIND_CHECK:
	case TASK_COPY_SLOTS: start_with_leader(srv, a); break;
	case TASK_TRIAL_START:
		start(srv, repair_prepare_trial(srv, a->timeout_ms), seq_trial_start_step);
		break;
	case TASK_PG_UPGRADE: start(srv, pgu_task_prepare(srv, a->op_step), op_task_step); break;
	case TASK_RESTORE: start(srv, restore_task_prepare(srv, a->op_step), op_task_step); break;
	case TASK_START_PRIMARY: start_primary(srv, a); break;
	case TASK_RESTART_AFTER_FAILURE:
	case TASK_CHANGE_CONNINFO:
	case TASK_FOLLOW_AFTER_DEMOTION: start_follow(srv, a); break;
	case TASK_PROMOTE:
		slots_promoting(srv);
		slot_placeholders_promoting(srv);
		slot_resume_watch(srv, a->promote.loses_no_wal);
		backup_pause_fetch(srv, true);
		srv->tasks->promote = (struct seq_promote){ .p = &srv->pg,
			.lease_until = lease_until,
			.arg = srv,
			.wait_ms = srv->g->set.loop_wait_ms,
			.lsn_limit = a->promote.lsn_limit,
			.commits_must_wait = a->promote.commits_must_wait,
			.taken_tli = timeline_taken(srv),
			.claim = timeline_claim };
		start(srv, &srv->tasks->promote.co, seq_promote_step);
		break;
	case TASK_DEMOTE: start(srv, demote_prepare(srv, o), demote_step); break;
	case TASK_RESTART: start(srv, &srv->tasks->restart.co, restart_step); break;
	default: fail_now(srv, "this task is not supported"); break;
	}
	stale_member(srv->g);
}

void task_cancel(struct server *srv)
{
	if (srv->tasks->running != NULL) {
		log_info("task %s is cancelled", ha_task_word(srv->task));
		co_cancel(srv->tasks->running);
	}
}

bool task_is_cancelled(const struct server *srv)
{
	return srv->tasks->running != NULL && srv->tasks->running->cancelled;
}

void task_told(struct server *srv)
{
	srv->task_ended = TASK_NONE;
}
