/* What is reported upwards, by supervisor and api or by a room, and which rooms hear of it. Worker
 * process. */
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/ipc/supervisor_contract.h"
#include "worker/requests/parts.h"
#include "worker/server/backup/backup.h"
#include "worker/server/observe.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/reconnect.h"
#include "worker/server/slots/slots.h"
#include "worker/server/upkeep.h"
#include "worker/server/watchdog_orders.h"
#include "worker/store/keeper.h"
#include "worker/worker.h"

static void take_peer(struct worker *w, struct ipc_msg *m)
{
	const struct msg_peer *p = m->payload;
	if (m->fd_count < 1)
		return;
	int fd = m->fds[0];
	m->fd_count = 0; /* taken over */
	switch (p->role) {
	case ROLE_FILES:
		host_set_files(&w->server.host, fd);
		/* Its response must precede the first decision on the data directory (X195). */
		config_load_cache(&w->config);
		observe_files_new(&w->server);
		pgu_files_new(&w->server);
		saved_load(&w->explain);
		turn_want(&w->g, "files");
		break;
	case ROLE_API:
		link_take_api(&w->g, fd);
		config_send_api(&w->config);
		break;
	case ROLE_VIP: vip_link_take(&w->vip, fd); break;
	case ROLE_HEARTBEAT: heartbeat_link_take(&w->fast_failover, fd); break;
	default: close(fd); break;
	}
}

static void on_reload(void *arg)
{
	struct worker *w = arg;
	if (config_reload(&w->config))
		pooler_reload(&w->pooler);
}

static void on_order(const struct msg_order *o, void *arg)
{
	struct worker *w = arg;
	if (o->kind == ORDER_RELOAD) {
		on_reload(w);
	} else if (o->kind == ORDER_SHUTDOWN) {
		graceful_stop_begin(w);
	}
}

static void on_message(struct ipc_msg *m, void *arg)
{
	struct worker *w = arg;
	if (host_message(&w->server.host, m)) {
		if (m->type == MSG_WATCHDOG_STATE)
			watchdog_on_state(&w->server);
		else if (m->type == MSG_JOB_EVENT)
			turn_want(&w->g, "job");
		return;
	}
	switch (m->type) {
	case MSG_PEER: take_peer(w, m); break;
	case MSG_LEASE_ACK: keeper_ack(&w->store, m->payload); break;
	case MSG_POOLER_STATE: pooler_take_state(&w->pooler, m); break;
	case MSG_PROOF_WANTED: probe_ask(&w->server.probe); break;
	case MSG_PAGE:
		if (((const struct msg_page *)m->payload)->role == ROLE_WORKER && m->fd_count == 1)
			publish_take_over(&w->publish, &w->mem.failsafe, m->fds[0]);
		if (((const struct msg_page *)m->payload)->role == ROLE_SUPERVISOR &&
			m->fd_count == 1)
			link_take_page(&w->g, m->fds[0]);
		break;
	default:
		log_warning("unexpected message from the supervisor: %s", msg_type_name(m->type));
		break;
	}
}

static bool test_notify_request(struct worker *w, const struct ipc_msg *m)
{
	const struct msg_api_req *request = m->payload;
	if (m->type != MSG_API_REQ || m->id == 0 || request->kind != API_TEST_NOTIFY)
		return false;
	json_auto_t *status = report_standing_status(&w->explain);
	notify_test(&w->notify, m->id, status);
	return true;
}

static bool vip_request(struct worker *w, const struct ipc_msg *m)
{
	const struct msg_api_req *request = m->payload;
	struct err err = ERR_INIT;
	if (m->type != MSG_API_REQ || m->id == 0 || request->kind != API_VIP_CLIENTS)
		return false;
	unsigned status = vip_clients_request(&w->vip, m->tail, m->tail_len, &err);
	requests_answer(&w->requests, m->id, status, API_TEXT, status == 200 ? "OK" : err.text);
	return true;
}

static void on_request(const struct ipc_msg *m, void *arg)
{
	struct worker *w = arg;
	if (!test_notify_request(w, m) && !report_request(&w->explain, m) &&
		!checks_request(&w->checks, m) && !vip_request(w, m))
		requests_message(&w->requests, m);
}

/* No turn of the loop comes after this: what follows from it for others is published here. */
static void on_lost(void *arg)
{
	struct worker *w = arg;
	host_set_supervisor(&w->server.host, -1);
	pooler_supervisor_lost(&w->pooler);
	stale_publish(&w->g);
}

const struct link_events inbox_events = {
	.message = on_message, .order = on_order, .request = on_request, .lost = on_lost
};

/* ---- the store ---- */

/* The member key moves to a DCS lease of the new length when it is written next. */
static void take_tuning(struct worker *w)
{
	if (!settings_take_tuning(&w->g.set, &w->store.c->tuning))
		return;
	keeper_config(&w->store, observe_unproven(&w->server));
	store_reconfigure(&w->store);
	stale_member(&w->g);
	turn_want(&w->g, "fast_failover");
}

static void on_view(void *arg)
{
	struct worker *w = arg;
	view_snapshot(w);
	pgu_snapshot(&w->server);
	restore_snapshot(&w->server);
	reconnect_snapshot(&w->server);
	config_take_dynamic(&w->config);
	take_tuning(w);
}

static void on_settled(void *arg)
{
	struct worker *w = arg;
	lock_snapshot(&w->requests);
	requests_progress(&w->requests);
	changes_record(&w->explain);
}

static void on_unproven(void *arg)
{
	struct worker *w = arg;
	probe_ask(&w->server.probe);
}

static void on_write_tested(void *arg)
{
	struct worker *w = arg;
	report_facts_arrived(&w->explain);
}

static const struct store_events store_events = { .view = on_view,
	.settled = on_settled,
	.unproven = on_unproven,
	.write_tested = on_write_tested };

/* ---- the other members ---- */

static void on_position(const char *member, int64_t lsn, void *arg)
{
	struct worker *w = arg;
	slots_said_member(&w->server, member, lsn);
}

static void on_name_free(void *arg)
{
	struct worker *w = arg;
	config_send_api(&w->config);
	upkeep_catch_up(&w->server);
	turn_start(arg);
}

static const struct peers_events peers_events = { .position = on_position,
	.name_free = on_name_free };

/* ---- the own server ---- */

static void on_probed(void *arg)
{
	struct worker *w = arg;
	requests_facts(&w->requests);
	forecaster_got_facts(&w->forecaster);
	report_facts_arrived(&w->explain);
}

static void on_task_taken(enum ha_task task, void *arg)
{
	struct worker *w = arg;
	requests_taken(&w->requests, task);
}

static void on_restarted(bool ok, enum reply_code code, const char *text, void *arg)
{
	struct worker *w = arg;
	requests_restart_done(&w->requests, ok, code, text);
}

static void on_set_aside(void *arg)
{
	execute_exit_due(arg);
}

static void on_mark_read(enum pg_mark mark, void *arg)
{
	struct worker *w = arg;
	dynamic_file_mark_known(&w->config, mark);
}

static void on_settings_restored(const char *text, size_t len, void *arg)
{
	struct worker *w = arg;
	config_take_restored(&w->config, text, len);
}

static void on_hold_workers(void *arg)
{
	struct worker *w = arg;
	config_hold_workers(&w->config);
}

static const struct server_events server_events = { .probed = on_probed,
	.task_taken = on_task_taken,
	.restarted = on_restarted,
	.set_aside = on_set_aside,
	.mark_read = on_mark_read,
	.hold_workers = on_hold_workers,
	.settings_restored = on_settings_restored };

/* ---- the configuration ---- */

static void on_applied(void *arg)
{
	struct worker *w = arg;
	requests_settings(&w->requests);
	pooler_configure(&w->pooler);
	vip_configure(&w->vip);
	notify_configure(&w->notify);
	citus_reconfigure(w->server.citus);
}

static void on_tls_changed(void *arg)
{
	struct worker *w = arg;
	upkeep_reload(&w->server, true);
	pooler_reload(&w->pooler);
}

/* A reload also reads the TLS files, of which the kubelet has made new copies. */
static void on_volume_changed(void *arg)
{
	struct worker *w = arg;
	if (w->shutdown_asked || !config_reload(&w->config))
		return;
	log_info("reloaded the configuration, because the kubelet has replaced its files");
	pooler_reload(&w->pooler);
	tls_watch_reloaded(&w->config);
}

static const struct config_events config_events = {
	.applied = on_applied, .tls_changed = on_tls_changed, .volume_changed = on_volume_changed
};

/* ---- requests ---- */

static const struct requests_events requests_events = { .reload = on_reload };

/* ---- the pooler and the notifications ---- */

static void on_json_response(uint64_t id, unsigned status, const char *json, void *arg)
{
	struct worker *w = arg;
	requests_answer(&w->requests, id, status, API_JSON, json);
}

/* ---- fast_failover ---- */

static void on_expired(const char *leader, void *arg)
{
	struct worker *w = arg;
	pooler_member_was_fenced(&w->pooler, leader);
}

static void on_revoked(int64_t epoch, void *arg)
{
	struct worker *w = arg;
	vip_leader_fenced(&w->vip, epoch);
}

/* ---- Citus ---- */

static void on_citus_response(uint64_t id, unsigned status, const char *text, void *arg)
{
	struct worker *w = arg;
	requests_answer(&w->requests, id, status, API_TEXT, text);
}

enum err_code inbox_open_citus(struct worker *w, struct err *err)
{
	struct citus_setup setup = { .g = &w->g,
		.store = &w->store,
		.pg = &w->server.pg,
		.respond = on_citus_response,
		.arg = w };
	return citus_start(&w->server.citus, &setup, err);
}

static void on_forecast_polled(void *arg)
{
	struct worker *w = arg;
	report_facts_arrived(&w->explain);
}

static void on_forecast_lags(void *arg)
{
	struct worker *w = arg;
	probe_ask(&w->server.probe);
}

static void open_forecaster(struct worker *w)
{
	w->forecaster.peers = &w->peers;
	w->forecaster.build_view = view_for_forecast;
	w->forecaster.polled = on_forecast_polled;
	w->forecaster.ask_lsn = on_forecast_lags;
	w->forecaster.arg = w;
	w->forecaster.result.answer = w->forecaster.for_key.answer = FORECAST_UNKNOWN;
	w->explain.forecaster = &w->forecaster;
}

static void open_publish(struct worker *w)
{
	w->publish = (struct publish){ .g = &w->g,
		.store = &w->store,
		.server = &w->server,
		.requests = &w->requests,
		.conditions = &w->explain.conditions,
		.told = &w->notify.published,
		.verdict = &w->explain.verdict.summary,
		.subscriptions = &w->explain.subscriptions.published,
		.forecast = &w->forecaster.for_key,
		.settling = &w->forecaster.settling,
		.vip_offer = &w->vip.lease.offer,
		.has_commit_module = &w->explain.vitals.has_commit_module,
		.would_start = &w->explain.start_check.passed,
		.etcd_nodes = &w->etcd_nodes,
		.fast_failover = &w->fast_failover,
		.view = &w->view };
}

static void open_notify(struct worker *w)
{
	w->notify.g = &w->g;
	w->notify.store = &w->store;
	w->notify.host = &w->server.host;
	w->notify.respond = on_json_response;
	w->notify.arg = w;
	w->explain.notify = &w->notify;
}

void inbox_open(struct worker *w)
{
	w->g.mem = &w->mem;
	ha_memory_begin(&w->mem);
	w->store.g = w->peers.g = w->server.g = w->config.g = w->requests.g = &w->g;
	w->store.arg = w->peers.arg = w->server.arg = w->config.arg = w->requests.arg = w;
	w->store.up = &store_events;
	w->peers.up = &peers_events;
	w->server.up = &server_events;
	w->config.up = &config_events;
	w->requests.up = &requests_events;
	w->peers.store = w->server.store = w->config.store = w->requests.store = &w->store;
	w->server.peers = w->requests.peers = &w->peers;
	w->config.server = w->requests.server = &w->server;
	w->pooler = (struct pooler){ .g = &w->g,
		.store = &w->store,
		.pg = &w->server.pg,
		.site = &w->server.site.other,
		.respond = on_json_response,
		.arg = w };
	w->server.pooler = &w->pooler;
	w->fast_failover = (struct fast_failover){ .g = &w->g,
		.store = &w->store,
		.host = &w->server.host,
		.on_expired = on_expired,
		.on_revoked = on_revoked,
		.arg = w };
	w->vip = (struct vip){ .g = &w->g,
		.store = &w->store,
		.pooler = &w->pooler,
		.arming = &w->fast_failover.arming,
		.heartbeat = &w->fast_failover.link.report };
	w->explain.vip = &w->vip;
	w->explain.vip_check = &w->vip_check;
	w->explain.fast_failover = &w->fast_failover;
	w->checks = (struct checks){ .g = &w->g,
		.store = &w->store,
		.server = &w->server,
		.config = &w->config,
		.fast_failover = &w->fast_failover,
		.requests = &w->requests };
	w->explain.g = &w->g;
	w->explain.store = &w->store;
	w->explain.server = &w->server;
	w->explain.config = &w->config;
	w->explain.requests = &w->requests;
	w->explain.view = &w->view;
	w->explain.shutdown_waits_for = w->graceful.waits_for;
	w->explain.etcd_nodes = &w->etcd_nodes;
	w->etcd_nodes.g = &w->g;
	w->etcd_nodes.store = &w->store;
	w->etcd_nodes.changed = explain_checked;
	w->etcd_nodes.arg = &w->explain;
	open_forecaster(w);
	open_publish(w);
	open_notify(w);
}
