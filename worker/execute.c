/* Carries out a plan, action by action: the only place where decisions become effects.
 * Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/sections/chart.h"
#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/utf8.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/server/backup/backup.h"
#include "worker/server/errand.h"
#include "worker/server/former_upstream.h"
#include "worker/server/health/commit_test.h"
#include "worker/server/keys.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/slots/slot_positions.h"
#include "worker/server/slots/slots.h"
#include "worker/server/task/task.h"
#include "worker/server/task/task_timeline.h"
#include "worker/server/upkeep.h"
#include "worker/server/wal_end.h"
#include "worker/server/watchdog_orders.h"
#include "worker/store/keeper.h"
#include "worker/worker.h"

static enum ha_outcome outcome_of(const struct dcs_event *e)
{
	return e->outcome == DCS_OK	    ? HA_OUT_OK
	       : e->outcome == DCS_CONFLICT ? HA_OUT_CONFLICT
	       : e->outcome == DCS_DENIED   ? HA_OUT_DENIED
					    : HA_OUT_UNKNOWN;
}

static void on_awaited(const struct dcs_event *e, void *arg)
{
	struct worker *w = arg;
	store_answered(&w->store, e->outcome);
	store_complain(&w->store, e);
	if (e->id != w->await_id)
		return; /* its deadline passed and the rules went on */
	w->await_id = 0;
	turn_result(&w->g, (struct ha_result){ .outcome = outcome_of(e), .version = e->version });
}

/* A store operation; when it is the last action of a plan that awaits, its answer goes to ha_step.
 */
static void submit(struct worker *w, const struct dcs_op *op, bool awaited)
{
	if (awaited)
		w->await_id = dcs_submit(w->store.dcs, op, on_awaited, w);
	else
		store_submit(&w->store, op);
}

static void keeper_command(
	struct worker *w, enum keeper_event_kind kind, enum keeper_op op, bool awaited)
{
	struct keeper_event ev = { .kind = kind,
		.deadline_ms = clock_boot_ms() + w->g.set.retry_timeout_ms };
	if (awaited)
		keeper_await(&w->store, op);
	keeper_event(&w->store, &ev);
}

static const char (*names_of(const struct worker *w, const struct ha_action *a))[LIMIT_NAME]
{
	return (const char(*)[LIMIT_NAME]) & w->plan.names[a->name_first];
}

/* The rules say 0 for "whatever is there" and -1 for "not there". */
static struct dcs_when when_of(int64_t version)
{
	return version < 0 ? DCS_ABSENT : dcs_when_read(version);
}

static void write_sync(struct worker *w, const struct ha_action *a, bool awaited)
{
	char *text =
		encode_sync(w->g.welcome.name, a->write_sync.quorum, names_of(w, a), a->name_count);
	if (text == NULL) {
		if (awaited)
			turn_result(&w->g, (struct ha_result){ .outcome = HA_OUT_DENIED });
		return;
	}
	struct dcs_op op = { .kind = DCS_SET_SYNC,
		.value = text,
		.when = when_of(a->write_sync.version),
		.leader_only = true };
	submit(w, &op, awaited);
	free(text);
}

static void write_failover(struct worker *w, const struct ha_action *a)
{
	char *text = NULL;
	if (a->kind == HA_REWRITE_FAILOVER && a->name_count > 0)
		text = encode_failover(w->store.c->failover_leader, w->plan.names[a->name_first], 0,
			failover_options(w->store.c->failover_allow_slot_loss,
				w->store.c->failover_terminates),
			w->store.c->failover_cause);
	else if (a->kind == HA_REWRITE_FAILOVER)
		text = encode_failover(NULL, w->store.c->failover_candidate,
			w->store.c->failover_scheduled ? w->store.c->failover_at_wall_us : 0, 0,
			"");
	if (a->kind == HA_REQUEST_SWITCHOVER)
		text = encode_failover(w->g.welcome.name,
			a->name_count > 0 ? names_of(w, a)[0] : NULL, 0,
			a->request.urgent && pooler_anywhere(&w->pooler) ? FAILOVER_TERMINATE : 0,
			a->request.cause);
	store_failover(&w->store, text != NULL ? text : "{}",
		a->kind == HA_REQUEST_SWITCHOVER ? a->request.version : a->cas.version);
	free(text);
}

/* Only where there is none that can be read: what was changed since we looked, while a bootstrap
 * ended for instance, is never put back to what we know. */
static void write_config(struct worker *w, bool awaited)
{
	if (w->store.c->config_valid) {
		if (awaited)
			turn_result(&w->g, (struct ha_result){ .outcome = HA_OUT_OK,
						   .version = w->store.c->config_version });
		return;
	}
	char *text = json_compact(w->config.dynamic);
	struct dcs_op op = { .kind = DCS_SET_CONFIG,
		.value = text,
		.when = w->store.c->config_present ? dcs_when_read(w->store.c->config_version)
						   : DCS_ABSENT };
	if (text != NULL)
		submit(w, &op, awaited);
	else if (awaited)
		turn_result(&w->g, (struct ha_result){ .outcome = HA_OUT_DENIED });
	free(text);
}

static void write_init(struct worker *w, const struct ha_action *a)
{
	struct dcs_op op = { .kind = DCS_INIT_SET,
		.value = w->server.system_id,
		.when = a->write_init.create ? DCS_ABSENT : when_of(a->write_init.version),
		.leader_only = a->write_init.leader_only };
	if (w->server.system_id[0] != '\0')
		submit(w, &op, false);
	else
		log_error("could not write /initialize: the system identifier is unknown");
}

static void fence_now(struct worker *w)
{
	log_error("fencing requested rule=%s", w->plan.rule);
	host_pg_stop(&w->server.host, PG_STOP_KILL, 0, NULL, NULL);
}

static void touch_member(struct worker *w)
{
	stale_member(&w->g);
	stale_publish(&w->g);
}

#define LAST_WRITE_MS 1000
/* kube-proxy changes its rules once a second, so a Service leads to the old leader for that long.
 * While the pod exists, a client is refused and tries again. Afterwards it waits for its timeout.
 */
#define POD_STAYS_MS 2000

static void on_exit_due(struct loop *l, void *arg)
{
	struct worker *w = arg;
	struct msg_shutdown_done m = { .leave_postgres = w->shutdown_leave, .exit_code = 0 };
	(void)l;
	link_send(&w->g, MSG_SHUTDOWN_DONE, 0, &m, NULL, 0, NULL, 0);
	log_info("shutdown done%s", w->shutdown_leave ? ", PostgreSQL is left running" : "");
}

static void shutdown_say(struct worker *w)
{
	loop_timer_stop(&w->g.loop, &w->shutdown_timer);
	if (w->shutdown_said)
		return;
	w->shutdown_said = true;
	if (chart_is_used(w->g.tree))
		loop_timer_set(
			&w->g.loop, &w->exit_timer, clock_boot_ms() + POD_STAYS_MS, on_exit_due, w);
	else
		on_exit_due(NULL, w);
}

static void shutdown_step(void *arg)
{
	struct worker *w = arg;
	if (!w->shutdown_scripts && !w->store.touch_running && !vip_holds(&w->vip))
		shutdown_say(w);
}

static void on_shutdown_late(struct loop *l, void *arg)
{
	struct worker *w = arg;
	(void)l;
	log_warning("no longer waiting for the %s", w->shutdown_scripts ? "callback"
						    : w->store.touch_running
							    ? "last write of the member key"
							    : "release of the virtual IP");
	shutdown_say(w);
}

static void shutdown_bound(struct worker *w, int64_t ms)
{
	loop_timer_set(&w->g.loop, &w->shutdown_timer, clock_boot_ms() + ms, on_shutdown_late, w);
}

static void on_scripts_end(void *arg)
{
	struct worker *w = arg;
	w->shutdown_scripts = false;
	shutdown_bound(w, LAST_WRITE_MS);
	shutdown_step(w);
}

/* The end of the agent ends all its jobs, and on_stop has just begun: it is what takes an address
 * away from this node. PostgreSQL has stopped and the key is released by now. The others
 * are to see the last state of this member: nobody writes it after us. */
void execute_shutdown_due(struct worker *w)
{
	if (w->shutdown_begun || (!w->shutdown_leave && pooler_drain(&w->pooler)))
		return;
	w->shutdown_begun = true;
	link_leaving(&w->g);
	store_on_touched(&w->store, shutdown_step, w);
	vip_shutdown(&w->vip, shutdown_step, w);
	touch_member(w); /* now: what is on its way is waited for */
	w->shutdown_scripts = control_callbacks_await(&w->server.pg, on_scripts_end, w);
	shutdown_bound(w, w->shutdown_scripts ? LIMIT_ON_STOP_MS : LAST_WRITE_MS);
	shutdown_step(w);
}

static void shutdown_done(struct worker *w, const struct ha_action *a)
{
	w->shutdown_leave = a->shutdown_done.leave_postgres;
	execute_shutdown_due(w);
}

static void leave(struct worker *w, const struct ha_action *a)
{
	if (upkeep_setting_aside(&w->server)) {
		/* The end of the agent would cut it short; upkeep_set_aside comes back. */
		w->exit_due = *a;
		return;
	}
	struct msg_shutdown_done m = { .leave_postgres = a->exit.leave_postgres,
		.exit_code = (uint32_t)a->exit.code };
	link_leaving(&w->g);
	w->exit_code = a->exit.code;
	link_send(&w->g, MSG_SHUTDOWN_DONE, 0, &m, NULL, 0, NULL, 0);
}

static void store_action(struct worker *w, const struct ha_action *a, bool awaited)
{
	struct dcs_op op = { .when = when_of(0) };
	switch (a->kind) {
	case HA_ACQUIRE:
		timeline_claim_with_key(&w->server);
		/* With .adopt the keeper has adopted, or is adopting, on its own: it answers the
		 * same command. */
		keeper_command(w, KEEPER_ACQUIRE, KEEPER_OP_ACQUIRE, awaited);
		break;
	case HA_TAKE_LEADER: keeper_command(w, KEEPER_TAKE, KEEPER_OP_TAKE, awaited); break;
	case HA_RELEASE:
		stale_publish(&w->g); /* what we are now stands there before the key is free */
		keys_status(&w->server, a->release.lsn, &w->server.files.control);
		keeper_command(w, KEEPER_RELEASE, KEEPER_OP_RELEASE, awaited);
		break;
	case HA_WRITE_STATUS: keys_status(&w->server, 0, NULL); break;
	case HA_WRITE_FAILSAFE: keys_failsafe(&w->server, a->write_failsafe.even_if_equal); break;
	case HA_EMPTY_FAILSAFE:
		op.kind = DCS_SET_FAILSAFE;
		op.when = when_of(a->cas.version);
		op.leader_only = true;
		op.value = "{}";
		submit(w, &op, awaited);
		break;
	case HA_WRITE_INIT: write_init(w, a); break;
	case HA_RACE_INIT:
		op.kind = DCS_INIT_RACE;
		submit(w, &op, awaited);
		break;
	case HA_CANCEL_INIT:
		op.kind = DCS_INIT_CANCEL;
		submit(w, &op, awaited);
		break;
	case HA_WRITE_CONFIG: write_config(w, awaited); break;
	case HA_CLEAR_FAILOVER:
	case HA_REQUEST_SWITCHOVER:
	case HA_REWRITE_FAILOVER: write_failover(w, a); break;
	case HA_WRITE_SYNC: write_sync(w, a, awaited); break;
	case HA_DELETE_SYNC:
		op.kind = DCS_DELETE_SYNC;
		op.when = when_of(a->cas.version);
		op.leader_only = true;
		submit(w, &op, awaited);
		break;
	case HA_WRITE_HISTORY: keys_history(&w->server); break;
	case HA_TOUCH_MEMBER: touch_member(w); break; /* in the order of the plan */
	case HA_REREAD: store_reread(&w->store); break;
	default: INVARIANT(!"not a DCS action");
	}
}

static void order_task(struct worker *w, const struct ha_action *a)
{
	struct task_order o = { .args = a->task };
	o.name_count = a->name_count < LIMIT_MEMBERS ? a->name_count : LIMIT_MEMBERS;
	memcpy(o.names, names_of(w, a), o.name_count * sizeof(o.names[0]));
	memcpy(o.rule, w->plan.rule, sizeof(o.rule));
	utf8_copy(o.cause, sizeof(o.cause), w->plan.reason);
	task_start(&w->server, &o);
}

static void pg_action(struct worker *w, const struct ha_action *a, bool awaited)
{
	switch (a->kind) {
	case HA_TASK_START: order_task(w, a); break;
	case HA_TASK_CANCEL: task_cancel(&w->server); break;
	case HA_STOP_PG:
		host_pg_stop(&w->server.host, a->stop.mode, a->stop.timeout_ms, NULL, NULL);
		break;
	case HA_FOLLOW_RELOAD: upkeep_follow(&w->server, &a->follow); break;
	case HA_SET_ROLE: pgctx_set_role(&w->server.pg, a->set_role.role); break;
	case HA_SET_STATE: pgctx_set_state(&w->server.pg, a->set_state.state); break;
	case HA_SET_SSN: upkeep_set_ssn(&w->server, &a->ssn, names_of(w, a), a->name_count); break;
	case HA_RESUME_REPLAY: errand_resume_replay(&w->server); break;
	case HA_ASK_UPSTREAM: former_upstream_ask(&w->server); break;
	case HA_CHECK_WAL: wal_end_check(&w->server); break;
	case HA_SWITCH_WAL: errand_switch_wal(&w->server); break;
	case HA_POKE_WAL: errand_poke_wal(&w->server); break;
	case HA_TEST_COMMIT:
		commit_test_start(&w->server, a->test_commit.thorough, a->test_commit.switch_wal);
		break;
	case HA_CHECKPOINT: errand_checkpoint(&w->server); break;
	case HA_SYNC_SLOTS: slots_sync(&w->server); break;
	case HA_CALLBACK: upkeep_callback(&w->server, a->callback.which, a->callback.role); break;
	case HA_WATCHDOG_ARM: watchdog_order_arm(&w->server, awaited); break;
	case HA_WATCHDOG_OFF: watchdog_off(&w->server); break;
	case HA_RENAME_FAILED: upkeep_set_aside(&w->server); break;
	case HA_CLEAR_MARK: upkeep_clear_mark(&w->server); break;
	case HA_NOTE_OWN_WAL: upkeep_note_own_wal(&w->server); break;
	case HA_CLEAR_OWN_WAL: upkeep_clear_own_wal(&w->server); break;
	case HA_MARK_FAILED: upkeep_mark_failed(&w->server); break;
	case HA_FENCE: fence_now(w); break;
	default: INVARIANT(!"not a PostgreSQL action");
	}
}

static void ask_for_failsafe(struct worker *w, const struct ha_action *a)
{
	json_t *slots = slots_positions_for_failsafe(&w->server);
	const struct pg_sql *sql = &w->server.probe.facts;
	peers_failsafe_round(&w->peers, names_of(w, a), a->name_count, w->server.pg.conn_url, slots,
		sql->flush_lsn, sql->timeline);
	json_decref(slots);
}

static void failsafe_hold(struct worker *w, const struct ha_action *a)
{
	struct keeper_event ev = { .kind = KEEPER_FAILSAFE,
		.at_ms = a->failsafe_hold.until_ms - w->g.set.ttl_ms };
	keeper_event(&w->store, &ev);
}

static void prove_lease(struct worker *w)
{
	struct keeper_event ev = { .kind = KEEPER_DOUBT };
	keeper_event(&w->store, &ev);
}

/* Every kind has its line: one that is forgotten here does not compile. */
#pragma GCC diagnostic push
#pragma GCC diagnostic error "-Wswitch-enum"
static void one_action(struct worker *w, const struct ha_action *a, bool awaited)
{
	switch (a->kind) {
	case HA_NOP:
	case HA_WAIT: break;
	case HA_POLL_PEERS: peers_poll(&w->peers, names_of(w, a), a->name_count); break;
	case HA_FAILSAFE_ROUND: ask_for_failsafe(w, a); break;
	case HA_FAILSAFE_HOLD: failsafe_hold(w, a); break;
	case HA_RENEW: prove_lease(w); break;
	case HA_DROP_SCHEDULED_RESTART:
		requests_drop_schedule(&w->requests);
		stale_member(&w->g);
		break;
	case HA_REQUEST_REFUSED:
		requests_refused(&w->requests, a->refused.task, w->plan.reason);
		break;
	case HA_PG_UPGRADE_PHASE: pgu_set_phase(&w->server, a); break;
	case HA_PG_UPGRADE_JOB: pgu_run_beside(&w->server, a->op.step); break;
	case HA_RESTORE_PHASE: restore_set_phase(&w->server, a); break;
	case HA_RESTORE_JOB: restore_run_beside(&w->server, a->op.step); break;
	case HA_EXIT: leave(w, a); break;
	case HA_SHUTDOWN_DONE: shutdown_done(w, a); break;
	case HA_ACQUIRE:
	case HA_RELEASE:
	case HA_WRITE_STATUS:
	case HA_WRITE_FAILSAFE:
	case HA_EMPTY_FAILSAFE:
	case HA_WRITE_INIT:
	case HA_RACE_INIT:
	case HA_CANCEL_INIT:
	case HA_WRITE_CONFIG:
	case HA_TAKE_LEADER:
	case HA_CLEAR_FAILOVER:
	case HA_REWRITE_FAILOVER:
	case HA_REQUEST_SWITCHOVER:
	case HA_WRITE_SYNC:
	case HA_DELETE_SYNC:
	case HA_WRITE_HISTORY:
	case HA_TOUCH_MEMBER:
	case HA_REREAD: store_action(w, a, awaited); break;
	case HA_TASK_START:
	case HA_TASK_CANCEL:
	case HA_STOP_PG:
	case HA_FOLLOW_RELOAD:
	case HA_SET_ROLE:
	case HA_SET_STATE:
	case HA_SET_SSN:
	case HA_ASK_UPSTREAM:
	case HA_CHECK_WAL:
	case HA_SWITCH_WAL:
	case HA_POKE_WAL:
	case HA_TEST_COMMIT:
	case HA_RESUME_REPLAY:
	case HA_CHECKPOINT:
	case HA_SYNC_SLOTS:
	case HA_CALLBACK:
	case HA_WATCHDOG_ARM:
	case HA_WATCHDOG_OFF:
	case HA_RENAME_FAILED:
	case HA_CLEAR_MARK:
	case HA_NOTE_OWN_WAL:
	case HA_CLEAR_OWN_WAL:
	case HA_MARK_FAILED:
	case HA_FENCE: pg_action(w, a, awaited); break;
	case HA_ACTION_COUNT: INVARIANT(!"not an action");
	}
}
#pragma GCC diagnostic pop

void execute_exit_due(struct worker *w)
{
	if (w->exit_due.kind == HA_EXIT)
		leave(w, &w->exit_due);
}

void execute_plan(struct worker *w)
{
	/* Actions may wake the turn; the plan itself stays as it is until the next ha_step. */
	unsigned count = w->plan.count;
	errand_again(&w->server);
	for (unsigned i = 0; i < count; i++) {
		bool awaited = w->plan.await != AWAIT_NONE && i + 1 == count;
		one_action(w, &w->plan.actions[i], awaited);
	}
}
