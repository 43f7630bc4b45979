/* What the next decision sees: made of the snapshot, the keeper, the server, the members and what
 * was asked for. Worker process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "worker/server/backup/backup.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/health/commit_test.h"
#include "worker/server/health/checksums.h"
#include "worker/server/health/database_check.h"
#include "worker/server/health/receiver_check.h"
#include "worker/server/health/repair.h"
#include "worker/server/held_work.h"
#include "worker/server/installed.h"
#include "worker/server/health/service_checks.h"
#include "worker/server/observe.h"
#include "worker/server/rebuild.h"
#include "worker/server/slots/slots.h"
#include "worker/server/task/task.h"
#include "worker/server/upkeep.h"
#include "worker/server/watchdog_orders.h"
#include "worker/worker.h"

static void view_store(const struct store *st, struct ha_view *v)
{
	v->store = store_failing(st, v->now_ms) ? STORE_FAILING : STORE_OK;
	v->store_failing_since_ms = st->failing_ms;
	v->c = st->c;
	v->c_fresh = st->fresh;
	v->store_forming = store_forming(st, v->now_ms);
	v->lock = keeper_lock(&st->keeper, v->now_ms);
	v->namesake = st->namesake;
	v->key_ended = st->key_ended;
	v->first_lease = st->g->welcome.lease_seq == 0;
	v->lock_busy = keeper_busy(&st->keeper);
	v->lease_until_ms = keeper_lease_until_ms(&st->keeper);
	v->gentle_at_ms = keeper_gentle_ms(&st->keeper);
}

static enum ha_task orphan_task(const char *job)
{
	if (str_eq(job, "initdb") || str_eq(job, "bootstrap"))
		return TASK_BOOTSTRAP;
	if (str_eq(job, "pg_rewind"))
		return TASK_REWIND;
	if (str_eq(job, "crash recovery"))
		return TASK_CRASH_RECOVERY;
	return TASK_CLONE;
}

static void view_pg(const struct server *srv, struct ha_view *v)
{
	const char *job = host_orphan_peek(&srv->host);
	v->orphan_job = job != NULL;
	v->orphan_task = job != NULL ? orphan_task(job) : TASK_NONE;
	const struct msg_pg_event *e = &srv->host.pg;
	v->proc = (enum pg_proc_state)e->state;
	v->generation = e->generation;
	v->proc_started_at_ms = e->started_at_ms;
	v->promote_sent = e->promote_sent;
	v->exit_class = (enum exit_class)e->exit_class;
	v->role = srv->pg.role;
	v->state = srv->pg.state;
	v->state_since_ms = srv->pg.state_since_ms;
	v->sql = &srv->probe.facts;
	v->files = &srv->files;
	v->space = srv->disk.space;
	v->temporary_bytes = srv->disk.temporary_bytes;
	v->service = srv->service->facts;
	v->service.collation = collations_fitness(srv);
	v->service.checksum_failures = checksums_have_failed(srv);
	v->service.lacks_software = database_check_finds_lack(srv);
	int32_t installed = installed_version(srv);
	v->change_pending = srv->pg.pending_restart != NULL ||
			    (installed != 0 && installed != srv->probe.facts.server_version);
	v->blocking_update =
		receiver_check_reached_upstream(srv) ? receiver_check_blocking_update(srv) : 0;
	v->rewind_need = srv->rewind_need;
	v->can_rewind =
		srv->g->set.use_pg_rewind && srv->files.control.valid &&
		(srv->files.control.wal_log_hints || srv->files.control.checksum_version != 0);
	v->control_timeline = srv->files.control.valid ? srv->files.control.checkpoint_tli : 0;
	v->checkpoint_running = srv->checkpoint_running;
	v->callbacks_called = srv->pg.callbacks_called;
	v->on_stop_called = srv->pg.on_stop_called;
	v->rewind_check_result = srv->rewind_check_result;
	v->rewind_twin = srv->rewind_twin;
	v->rewind_leader_reset = srv->rewind_leader_reset;
	v->rewind_restored = srv->rewind_restored;
	v->crash_end = srv->crash_end;
	v->former_upstream = srv->former_upstream.result;
	v->wal_check = srv->wal_check.result;
	v->rewind_fork = srv->rewind_fork;
	v->rewind_check_again = srv->rewind_check_again;
	v->local_history = srv->history;
	v->local_history_count = srv->history_count;
	v->local_history_tli = srv->history_tli;
	v->next_history_tli = srv->next_history_tli;
	v->postmaster_start_us = srv->probe.facts.start_time_us;
	v->commit_test = commit_test_last(srv);
	v->ssn_on_its_way = upkeep_ssn_on_its_way(srv);
	v->silent_since_ms = srv->hang.pulse.lasting ? srv->hang.pulse.silent_ms : 0;
	v->hung = srv->hang.pulse.hung;
	memcpy(v->system_id, srv->system_id, sizeof(v->system_id));
	memcpy(v->following, srv->pg.following, sizeof(v->following));
	v->follow_known = srv->pg.follow_known;
	v->watchdog_armed = srv->host.watchdog.armed;
}

static void view_task(const struct server *srv, struct ha_view *v)
{
	v->task = srv->task;
	v->task_ended = srv->task_ended;
	v->task_result = srv->task_result;
	v->task_promote_committed = srv->pg.promote_committed;
}

static void view_others(const struct peers *ps, const struct store *st, struct ha_view *v)
{
	v->peers = ps->round.peers;
	v->peer_count = ps->round.count;
	if (st->word_ms == 0)
		return;
	memcpy(v->failsafe_leader, st->word.name, sizeof(v->failsafe_leader));
	memcpy(v->failsafe_conn_url, st->word.conn_url, sizeof(v->failsafe_conn_url));
	v->failsafe_lsn = st->word.lsn;
	v->failsafe_last_ms = st->word_ms;
	v->failsafe_ttl_ms = st->word.ttl_ms;
}

/* All that can be read without a side effect. The rest concerns only a member that follows. */
static void fill(struct worker *w, struct ha_view *v)
{
	struct server *srv = &w->server;
	memset(v, 0, sizeof(*v));
	v->now_ms = clock_boot_ms();
	v->wall_us = clock_wall_us();
	v->data_dir = srv->pg.data_dir;
	memcpy(v->name, w->g.welcome.name, sizeof(v->name));
	v->set = &w->g.set;
	view_store(&w->store, v);
	held_work_follow(srv);
	v->pg_upgrade = *pgu_facts_peek(srv);
	v->restore = *restore_facts_peek(srv);
	view_pg(srv, v);
	v->startup_cpu_ms = observe_startup_cpu_ms(srv);
	v->service.lacks_vip = vip_needs_other_leader(&w->vip);
	v->rebuild_obstacle = rebuild_obstacle(srv);
	v->never_managed = w->config.never_managed;
	v->repair = repair_facts_peek(srv);
	v->watchdog_failed = watchdog_failed(&w->server);
	view_task(srv, v);
	view_others(&w->peers, &w->store, v);
	str_copy_or_empty(v->fenced_leader, sizeof(v->fenced_leader),
		revocation_fenced_leader(&w->fast_failover.revocation, v->now_ms));
	v->site = srv->site.other;
	v->request = w->requests.asked;
	v->request.shutdown = w->shutdown_asked;
	if (w->requests.scheduled.set) {
		v->request.scheduled_restart = true;
		v->request.scheduled_restart_unmet = !requests_schedule_fits(&w->requests);
		v->request.scheduled_restart_at_wall_us = w->requests.scheduled.at_wall_us;
		v->request.scheduled_restart_start_us = w->requests.scheduled.postmaster_start_us;
		v->request.scheduled_restart_timeout_ms = w->requests.scheduled.timeout_ms;
	}
}

void view_build(struct worker *w)
{
	struct server *srv = &w->server;
	struct ha_view *v = &w->view;
	/* Where the one we follow is now: its address may have changed, its name has not. */
	struct pg_target target;
	bool differs, needs_restart;
	if (w->store.c == NULL || srv->pg.following[0] == '\0' ||
		!task_target_of(srv, srv->pg.following, &target))
		target = srv->pg.target;
	pgctx_check_recovery(&srv->pg, &srv->probe.facts, &target, &differs, &needs_restart);
	fill(w, v);
	v->recovery_settings_differ = differs;
	v->recovery_needs_restart = needs_restart;
	slots_feedback(srv);
	v->slots_to_copy = slots_to_copy(srv);
}

void view_for_forecast(void *worker, struct ha_view *out)
{
	fill(worker, out);
}

/* What is asked of the last view between decisions must not see the old one. */
void view_snapshot(struct worker *w)
{
	w->view.c = w->store.c;
}
