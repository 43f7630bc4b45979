/* The documents below /pgregent/: this member's report, the cluster's status, and the events. Only
 * a request renews the checks, so a node that nobody asks pays nothing for that. Worker process. */
#include <string.h>

#include "common/config/connection.h"
#include "common/core/clock.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/ext/json.h"
#include "common/status/eligibility.h"
#include "common/status/site_json.h"
#include "common/model/commit_module.h"
#include "common/status/status.h"
#include "worker/explain/explain.h"
#include "worker/ha/base/app_name.h"
#include "worker/ha/slots/slot_budget.h"
#include "worker/ha/slots/slot_ready.h"
#include "worker/server/slots/reader_slots.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slot_report.h"
#include "worker/ha/sync/ssn.h"
#include "worker/requests/parts.h"
#include "worker/server/installed.h"
#include "worker/server/observe.h"
#include "worker/server/remote_primary.h"
#include "worker/server/task/progress.h"
#include "worker/server/health/database_check.h"
#include "worker/server/health/service_checks.h"
#include "worker/server/task/task_events.h"
#include "worker/server/upkeep.h"
#include "worker/server/backup/verification.h"

#define FRESH_MS      500  /* facts of this age are used without a query */
#define QUERY_WAIT_MS 500  /* after that the report has the facts of the last HA cycle */
#define VOTES_WAIT_MS 1400 /* for a standby whose vote decides; pgregent-api waits for 2 s */

static json_t *conditions_described(const struct explain *ex)
{
	json_auto_t *stored = conditions_stored(&ex->conditions, CONDITIONS_ALL, SIZE_MAX);
	json_t *out = json_array();
	for (size_t i = 0; i < json_array_size(stored); i++)
		json_array_append_new(out, entry_describe(json_array_get(stored, i),
						   ex->g->welcome.name, ex->g->welcome.scope));
	return out;
}

/* What an operation must know before it gives up a logical slot. */
static void describe_logical(const struct server *srv, const struct pg_slot *slot, json_t *out)
{
	enum slot_state kind = slot_kind(&srv->g->set, slot);
	if (kind != SLOT_UNREPORTED &&
		(!srv->probe.facts.in_recovery || reader_slots_has(srv, slot->name)))
		json_object_set_new(out, "kind", json_string(slot_state_word(kind)));
	if (slot_report_is_only_here(srv, slot))
		json_object_set_new(out, "only_here", json_true());
}

static json_t *slots_of(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	json_t *out = json_array();
	for (unsigned i = 0; f->valid && i < f->slot_count; i++) {
		const struct pg_slot *slot = &f->slots[i];
		json_t *row = json_pack("{s:s,s:s,s:b,s:b,s:I}", "name", slot->name, "type",
			slot->logical ? "logical" : "physical", "active", slot->active, "invalid",
			slot->invalidated, "retained_bytes",
			(json_int_t)slot_retained_bytes(f, slot));
		describe_logical(srv, slot, row);
		if (slot_is_placeholder(srv, slot))
			json_object_set_new(row, "kind", json_string("placeholder"));
		json_array_append_new(out, row);
	}
	return out;
}

static const char *member_of_sender(
	const struct cluster *c, const struct pg_sql *f, const struct pg_walsender *sender)
{
	char shown[APP_NAME_MAX];
	for (unsigned i = 0; i < c->member_count; i++) {
		if (app_name(c->members[i].name, f->server_version, shown) &&
			str_eq(shown, sender->application_name))
			return c->members[i].name;
	}
	return sender->application_name;
}

static json_t *standbys_of(const struct cluster *c, const struct pg_sql *f)
{
	json_t *out = json_array();
	for (unsigned i = 0; f->valid && i < f->walsender_count; i++) {
		const struct pg_walsender *w = &f->walsenders[i];
		uint64_t end = pg_sql_position(f);
		json_array_append_new(out,
			json_pack("{s:s,s:s,s:o}", "name", member_of_sender(c, f, w), "sync_state",
				w->sync_state, "lag_bytes",
				w->flush_lsn == 0
					? json_null()
					: json_integer(end > w->flush_lsn
							       ? (json_int_t)(end - w->flush_lsn)
							       : 0)));
	}
	return out;
}

static json_t *disk_of(const struct pg_space *space)
{
	if (space->wal_total == 0)
		return json_null();
	return json_pack("{s:I,s:I,s:I}", "wal_free_bytes", (json_int_t)space->wal_free,
		"wal_total_bytes", (json_int_t)space->wal_total, "data_free_bytes",
		(json_int_t)space->data_free);
}

static json_t *archive_of(const struct explain *ex)
{
	const json_t *archive = json_object_get(ex->vitals.sample, "archive");
	if (!json_is_object(archive) || !ex->server->probe.facts.valid)
		return json_null();
	return json_pack("{s:O,s:O,s:O,s:I}", "mode", json_object_get(archive, "mode"), "last_wal",
		json_object_get(archive, "last_wal"), "last_time",
		json_object_get(archive, "last_time"), "waiting",
		(json_int_t)ex->server->disk.space.unarchived);
}

static bool dcs_is_reachable(const struct explain *ex)
{
	return ex->store->fresh && !store_failing(ex->store, clock_boot_ms());
}

static const char *state_of(const struct explain *ex, char note[static HA_NOTE_LEN])
{
	const struct pg_sql *f = &ex->server->probe.facts;
	if (!f->valid || !f->in_recovery || ex->server->pg.state != PG_STATE_RUNNING)
		return pg_state_word(ex->server->pg.state);
	ha_replication_note(ex->g->mem, note);
	return note[0] != '\0'		? note
	       : f->receiver_streaming	? "streaming"
	       : f->has_restore_command ? "in archive recovery"
					: pg_state_word(ex->server->pg.state);
}

/* Before version 12 the setting is in recovery.conf, where no query shows it. */
bool explain_delays_replay(const struct server *srv)
{
	static const char name[] = "recovery_min_apply_delay";
	const struct pg_sql *f = &srv->probe.facts;
	json_auto_t *rows = f->recovery_json != NULL ? json_loads(f->recovery_json, 0, NULL) : NULL;
	char value[64];
	for (size_t i = 0; i < json_array_size(rows); i++) {
		const json_t *row = json_array_get(rows, i);
		if (str_eq(json_string_value(json_array_get(row, 0)), name))
			return !str_eq(json_string_value(json_array_get(row, 1)), "0");
	}
	return json_text(json_object_get(json_object_get(srv->pg.pg, "recovery_conf"), name), value,
		       sizeof(value)) &&
	       strpbrk(value, "123456789") != NULL;
}

/* How many more standbys must stream before this primary can confirm a commit. */
static int missing_standbys(const struct pg_sql *f)
{
	struct ssn ssn;
	if (!f->valid || f->in_recovery || str_eq(f->synchronous_commit, "off") ||
		str_eq(f->synchronous_commit, "local") ||
		!ssn_parse(f->synchronous_standby_names, &ssn))
		return 0;
	int missing = ssn.n;
	for (unsigned i = 0; missing > 0 && i < f->walsender_count; i++)
		missing -= str_eq(f->walsenders[i].sync_state, "sync") ||
			   str_eq(f->walsenders[i].sync_state, "quorum");
	return missing;
}

static void add_postgres(const struct explain *ex, json_t *out)
{
	const struct server *srv = ex->server;
	const struct pg_sql *f = &srv->probe.facts;
	char lsn[20], note[HA_NOTE_LEN];
	bool runs = srv->host.pg.state == PG_PROC_RUNNING && srv->pg.state == PG_STATE_RUNNING;
	bool standby = f->valid && f->in_recovery;
	str_from_lsn(pg_sql_position(f), lsn);
	json_object_set_new(out, "state", json_string_or_null(state_of(ex, note)));
	json_object_set_new(out, "accepts_writes",
		json_boolean(runs && srv->pg.role == PG_ROLE_PRIMARY && !standby && !f->rejecting));
	json_object_set_new(out, "lsn", json_string_or_null(f->valid ? lsn : NULL));
	json_object_set_new(out, "timeline",
		f->valid && observe_timeline(ex->server) != 0 ? json_integer(f->timeline)
							      : json_null());
	json_object_set_new(
		out, "upstream", json_string_or_null(standby ? srv->pg.following : NULL));
	json_object_set_new(out, "replay_lag_bytes",
		standby ? json_integer((json_int_t)(pg_sql_position(f) - f->replay_lsn))
			: json_null());
	json_object_set_new(
		out, "server_version", f->valid ? json_integer(f->server_version) : json_null());
	json_object_set_new(out, "installed_server_version",
		installed_version(srv) != 0 ? json_integer(installed_version(srv)) : json_null());
	json_object_set_new(
		out, "replay_delayed", json_boolean(standby && explain_delays_replay(srv)));
	json_object_set_new(out, "protects_commits",
		f->valid ? json_boolean(f->commit_module_revision >= COMMIT_MODULE_REVISION_MIN)
			 : json_null());
	json_object_set_new(out, "synchronous_commit",
		json_string_or_null(f->valid ? f->synchronous_commit : NULL));
	json_t *unflushed = json_object_get(ex->vitals.activity, "remote_write");
	json_object_set(
		out, "remote_write_for", json_is_object(unflushed) ? unflushed : json_null());
	json_object_set_new(out, "reloading", json_boolean(upkeep_reloading(srv)));
	json_object_set_new(out, "standbys", standbys_of(ex->store->c, f));
	json_object_set_new(out, "missing_standbys", json_integer(missing_standbys(f)));
	json_object_set_new(out, "waiting_commits",
		json_integer(f->valid && ex->vitals.generation == srv->host.pg.generation
				     ? json_path_int(ex->vitals.sample, "waiting_commits")
				     : 0));
	json_object_set_new(out, "slots", json_array());
	json_object_set_new(out, "subscriptions", subscriptions_describe(ex));
	json_object_set_new(out, "archive", archive_of(ex));
	json_object_set_new(out, "backups", backup_report(srv));
	json_object_set_new(out, "verification", verification_report(srv));
	json_object_set_new(out, "disk", disk_of(&srv->disk.space));
}

static json_t *forecast_of(const struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	return eligibility_report(ex->store->c, &ex->g->set, ex->g->welcome.scope,
		&(struct standby){ .name = ex->g->welcome.name,
			.state = state_without_facts(ex),
			.lsn = pg_sql_position(f),
			.timeline = f->timeline,
			.forecast = &ex->forecaster->result });
}

static json_t *report_without_slots(const struct explain *ex)
{
	const struct store *st = ex->store;
	int64_t now_ms = clock_boot_ms();
	int64_t left_ms = keeper_lease_until_ms(&st->keeper) - now_ms;
	json_auto_t *decision = journal_fields(
		ex->g, EVENT_LOG_WARNING_LINE, &(struct fields){ .reason = ex->g->wake.decision });
	json_t *out = json_pack("{s:s,s:s,s:o,s:s,s:s,s:o,s:b,s:o,s:{s:b,s:o},s:O,s:o,s:o,s:n}",
		"name", ex->g->welcome.name, "scope", ex->g->welcome.scope, "time",
		status_time(clock_wall_us()), "agent", "pgregent", "version", PGREGENT_VERSION,
		"api_url", json_string_or_null(ex->g->api_url), "holds_leader_key", left_ms > 0,
		"lease_left_ms", left_ms > 0 ? json_integer(left_ms) : json_null(), "dcs",
		"reachable", dcs_is_reachable(ex), "latency_ms",
		st->latency_at_ms != 0 && dcs_is_reachable(ex) ? json_integer(st->latency_ms)
							       : json_null(),
		"decision", json_object_get(decision, "reason"), "operation",
		json_string_or_null(
			ex->server->task != TASK_NONE ? task_label(ex->server->task) : NULL),
		"conditions", conditions_described(ex), "progress");
	progress_describe(ex->server, out);
	add_postgres(ex, out);
	json_object_set_new(out, "forecast", forecast_of(ex));
	json_object_set_new(out, "service_checks", service_checks_report(ex->server));
	vitals_report_failure(ex, json_object_get(out, "service_checks"));
	vip_check_report(ex->vip_check, json_object_get(out, "service_checks"));
	json_object_set_new(out, "start_check", start_check_describe(ex));
	json_object_set_new(out, "background_work", held_work_describe(ex));
	json_object_set_new(out, "etcd_nodes", etcd_nodes_describe(ex->etcd_nodes));
	json_object_set_new(out, "site_replication", site_replication_describe(ex));
	json_object_set_new(out, "pooler", pooler_describe(ex->server->pooler));
	json_object_set_new(
		out, "other_site", other_site_describe(&ex->g->set, &ex->server->site.other));
	json_object_set_new(out, "vip", vip_describe(ex->vip));
	json_object_set_new(out, "notify", notify_describe(ex->notify, false));
	json_object_set_new(out, "fast_failover", fast_failover_describe(ex->fast_failover));
	json_object_set_new(out, "connection", connection_describe(ex->g->tree, ex->store->c));
	return out;
}

static json_t *overrides_of(const struct explain *ex)
{
	json_t *out = json_copy(ex->config->overrides);
	json_t *altered = json_object_get(ex->vitals.sample, "altered");
	if (json_is_array(altered))
		json_object_set(out, "ALTER SYSTEM (postgresql.auto.conf)", altered);
	return out;
}

static json_t *member_report(const struct explain *ex)
{
	json_t *out = report_without_slots(ex);
	json_object_set_new(out, "slots", slots_of(ex->server));
	json_object_set_new(out, "overrides", overrides_of(ex));
	json_object_set_new(out, "load", load_describe(ex));
	return out;
}

static json_t *status_with(const struct explain *ex, const json_t *own)
{
	struct status_source source = { .scope = ex->g->welcome.scope,
		.observer = ex->g->welcome.name,
		.cluster = ex->store->c,
		.set = &ex->g->set,
		.dcs_reachable = dcs_is_reachable(ex),
		.embedded_nodes = raft_node_count(ex->g->tree),
		.wall_us = clock_wall_us() };
	json_t *status = status_build(&source);
	if (status != NULL) {
		if (ex->server->citus != NULL)
			json_object_set_new(
				status, "citus_groups", citus_describe_groups(ex->server->citus));
		status_merge_report(status, own);
		status_assess(status);
		peer_reports_merge(&ex->peer_reports, status);
	}
	return status;
}

static json_t *cluster_status(const struct explain *ex)
{
	json_auto_t *own = member_report(ex);
	return status_with(ex, own);
}

/* No request has renewed the checks, so their age is no reason for doubt. The assessment does not
 * read the list of slots, which can be most of a report. */
json_t *report_standing_status(const struct explain *ex)
{
	json_auto_t *own = report_without_slots(ex);
	const char *name;
	json_t *check;
	json_object_foreach(json_object_get(own, "service_checks"), name, check)
	{
		json_object_del(check, "age_ms");
	}
	return status_with(ex, own);
}

static void respond(struct explain *ex, uint64_t id, enum api_kind kind)
{
	json_auto_t *doc =
		kind == API_REPORT_STATUS ? cluster_status(ex)
		: kind == API_REPORT_MEMBER
			? member_report(ex)
			: json_pack("{s:s,s:o,s:o}", "name", ex->g->welcome.name, "time",
				  status_time(clock_wall_us()), "events", journal_describe(ex->g));
	AUTO_FREE char *text = doc != NULL ? json_compact(doc) : NULL;
	requests_answer(ex->requests, id, text != NULL ? 200 : 503,
		text != NULL ? API_JSON : API_TEXT,
		text != NULL ? text : "could not build the document: out of memory");
}

static void respond_to_all(struct loop *l, void *arg)
{
	struct explain *ex = arg;
	loop_timer_stop(l, &ex->report_timer);
	if (!forecaster_update(ex->forecaster) && clock_boot_ms() < ex->report_until_ms) {
		loop_timer_set(l, &ex->report_timer, ex->report_until_ms, respond_to_all, ex);
		return;
	}
	explain_update(ex);
	for (unsigned i = 0; i < EXPLAIN_WAITERS; i++) {
		uint64_t id = ex->waiters[i].id;
		ex->waiters[i].id = 0;
		if (id != 0)
			respond(ex, id, ex->waiters[i].kind);
	}
}

void report_facts_arrived(struct explain *ex)
{
	if (ex->report_timer.at_ms != 0 && !ex->vitals.runs && !ex->server->probe.pending &&
		!installed_checking(ex->server) && !service_checks_run(ex->server) &&
		!database_check_ends_soon(ex->server) && !etcd_nodes_are_asked(ex->etcd_nodes) &&
		!remote_primary_is_asked(ex->server) && !ex->store->write_test_due &&
		!vip_check_runs(ex->vip_check) && !ex->start_check.co.active &&
		!ex->subscriptions.co.active && !forecaster_polls(ex->forecaster))
		respond_to_all(&ex->g->loop, ex);
}

bool report_request(struct explain *ex, const struct ipc_msg *m)
{
	const struct msg_api_req *request = m->payload;
	const struct pg_sql *f = &ex->server->probe.facts;
	int64_t now_ms = clock_boot_ms();
	if (m->type != MSG_API_REQ || m->id == 0 || request->kind < API_REPORT_STATUS ||
		request->kind > API_REPORT_EVENTS)
		return false;
	if (m->tail_len > 0 && ex->store->fresh)
		peer_reports_refresh(&ex->peer_reports, ex->g, ex->store->c);
	unsigned i = 0;
	while (i < EXPLAIN_WAITERS && ex->waiters[i].id != 0)
		i++;
	if (request->kind == API_REPORT_EVENTS || i == EXPLAIN_WAITERS) {
		changes_record(ex);
		respond(ex, m->id, (enum api_kind)request->kind);
		return true;
	}
	ex->waiters[i].id = m->id;
	ex->waiters[i].kind = (enum api_kind)request->kind;
	if (ex->report_timer.at_ms != 0)
		return true;
	if (f->valid && now_ms - f->asked_at_ms >= FRESH_MS)
		probe_ask(&ex->server->probe);
	ex->subscriptions.requested_ms = now_ms;
	if (now_ms - ex->vitals.asked_ms >= FRESH_MS)
		vitals_ask(ex);
	explain_check_installed(ex, 0);
	start_check_refresh(ex);
	service_checks_refresh(ex->server);
	vip_check_refresh(ex->vip_check);
	database_check_refresh(ex->server);
	remote_primary_refresh(ex->server);
	etcd_nodes_refresh(ex->etcd_nodes);
	forecaster_refresh(ex->forecaster);
	store_test_write(ex->server->store);
	ex->report_until_ms = now_ms + VOTES_WAIT_MS;
	loop_timer_set(&ex->g->loop, &ex->report_timer, now_ms + QUERY_WAIT_MS, respond_to_all, ex);
	report_facts_arrived(ex);
	return true;
}
