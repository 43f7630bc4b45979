/* GET /metrics. See metrics.h. */
#include "api/metrics.h"

#include <inttypes.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/timestamp.h"
#include "common/status/catalogue.h"
#include "common/status/leader_change.h"

#define STATE_VALUES                                                                               \
	"# Values: 0=initdb, 1=initdb_failed, 2=custom_bootstrap, 3=custom_bootstrap_failed, "     \
	"4=creating_replica, 5=running, 6=starting, 7=bootstrap_starting, 8=start_failed, "        \
	"9=restarting, 10=restart_failed, 11=stopping, 12=stopped, 13=stop_failed, 14=crashed\n"

struct writer {
	const struct metrics_input *in;
	struct buf *out;
};

void metrics_label(struct buf *out, const char *label, const char *value)
{
	buf_addf(out, "%s=\"", label);
	for (const char *p = value; *p != '\0'; p++) {
		if (*p == '"' || *p == '\\' || *p == '\n')
			buf_adds(out, "\\");
		buf_add(out, *p == '\n' ? "n" : p, 1);
	}
	buf_adds(out, "\"");
}

/* The name of a sample and the labels that all samples have, without the closing brace. */
static void begin_sample(const struct writer *w, const char *name)
{
	buf_addf(w->out, "%s{", name);
	metrics_label(w->out, "scope", w->in->scope);
	buf_adds(w->out, ",");
	metrics_label(w->out, "name", w->in->name);
}

static void plain(const struct writer *w, const char *name, const char *value)
{
	begin_sample(w, name);
	buf_addf(w->out, "} %s\n", value);
}

static void sample(const struct writer *w, const char *name, const char *type, const char *help,
	const char *extra, const char *value)
{
	buf_addf(w->out, "# HELP %s %s\n%s# TYPE %s %s\n", name, help, extra, name, type);
	plain(w, name, value);
}

static void count(
	const struct writer *w, const char *name, const char *type, const char *help, int64_t value)
{
	char text[32];
	snprintf(text, sizeof(text), "%" PRId64, value);
	sample(w, name, type, help, "", text);
}

static void flag(const struct writer *w, const char *name, const char *help, bool value)
{
	count(w, name, "gauge", help, value);
}

/* Seconds since 1970 with their fraction; 0 when the value is null, absent or unreadable. */
static void moment(const struct writer *w, const char *name, const char *help, const json_t *value)
{
	struct timestamp t = { 0 };
	char text[48];
	const char *s = json_string_value(value);
	if (s == NULL || !timestamp_parse(s, TIMESTAMP_STRICT, &t)) {
		sample(w, name, "gauge", help, "", "0");
		return;
	}
	snprintf(text, sizeof(text), "%" PRId64 ".%06d", t.wall_us / 1000000,
		(int)(t.wall_us % 1000000));
	sample(w, name, "gauge", help, "", text);
}

static bool is(const json_t *d, const char *key, const char *word)
{
	return str_eq(json_path_str(d, key), word);
}

/* 4.1.4 -> 040104 */
static void version(const struct writer *w)
{
	char text[32] = "";
	size_t len = 0;
	const char *p = w->in->patroni_version;
	while (*p != '\0' && len + 12 < sizeof(text)) {
		char *end;
		long part = strtol(p, &end, 10);
		if (end == p || part < 0 || part > 99)
			break;
		len += (size_t)snprintf(text + len, sizeof(text) - len, "%02ld", part);
		p = *end == '.' ? end + 1 : end;
	}
	sample(w, "patroni_version", "gauge", "Version without periods.", "", len > 0 ? text : "0");
}

static int64_t failover_priority(const json_t *tags)
{
	if (json_truthy(json_object_get(tags, "nofailover")))
		return 0;
	const json_t *v = json_object_get(tags, "failover_priority");
	char text[32];
	int64_t n;
	return v != NULL && json_text(v, text, sizeof(text)) && str_to_i64(text, &n) ? n : 1;
}

static void postgres_part(const struct writer *w, const json_t *d)
{
	flag(w, "patroni_postgres_running", "1 if PostgreSQL is running.",
		is(d, "state", "running"));
	moment(w, "patroni_postmaster_start_time", "When PostgreSQL was started, epoch seconds.",
		json_object_get(d, "postmaster_start_time"));
	flag(w, "patroni_primary", "1 if PostgreSQL is not in recovery.", is(d, "role", "primary"));
	count(w, "patroni_xlog_location", "counter", "WAL position of a primary, bytes.",
		json_path_int(d, "xlog.location"));
	flag(w, "patroni_standby_leader", "1 if this node leads a standby cluster.",
		is(d, "role", "standby_leader"));
	flag(w, "patroni_replica", "1 if this node is a replica.", is(d, "role", "replica"));
	flag(w, "patroni_sync_standby", "1 if this node is a synchronous standby.",
		json_is_true(json_object_get(d, "sync_standby")));
	flag(w, "patroni_quorum_standby", "1 if this node is a quorum standby.",
		json_is_true(json_object_get(d, "quorum_standby")));
	count(w, "patroni_xlog_received_location", "counter", "WAL received by a replica, bytes.",
		json_path_int(d, "xlog.received_location"));
	count(w, "patroni_xlog_replayed_location", "counter", "WAL replayed by a replica, bytes.",
		json_path_int(d, "xlog.replayed_location"));
	moment(w, "patroni_xlog_replayed_timestamp", "Commit time last replayed, epoch seconds.",
		json_path(d, "xlog.replayed_timestamp"));
	flag(w, "patroni_xlog_paused", "1 if replay is paused.",
		json_is_true(json_path(d, "xlog.paused")));
	if (json_path_int(d, "server_version") >= 90600) {
		flag(w, "patroni_postgres_streaming", "1 if the replica streams.",
			is(d, "replication_state", "streaming"));
		flag(w, "patroni_postgres_in_archive_recovery",
			"1 if the replica replays from the archive.",
			is(d, "replication_state", "in archive recovery"));
	}
	count(w, "patroni_postgres_server_version", "gauge", "Server version, 0 if not known.",
		json_path_int(d, "server_version"));
}

/* ---- what Patroni does not have ---- */

static void head(const struct writer *w, const char *name, const char *type, const char *help)
{
	buf_addf(w->out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void labelled(
	const struct writer *w, const char *name, const char *label, const char *is, int64_t value)
{
	begin_sample(w, name);
	buf_adds(w->out, ",");
	metrics_label(w->out, label, is);
	buf_addf(w->out, "} %" PRId64 "\n", value);
}

static const char *seconds_text(int64_t ms, char out[static 32])
{
	snprintf(out, 32, "%" PRId64 ".%03d", ms / 1000, (int)(ms % 1000));
	return out;
}

/* Each class counts those before it, too. */
static void renewals(const struct writer *w)
{
	static const int64_t limits_ms[] = SHM_RENEWAL_LIMITS_MS;
	char text[32];
	int64_t n = 0;
	head(w, "pgregent_lease_renewal_seconds", "histogram",
		"How long renewals of the leader's lease took, from the first request on.");
	for (unsigned i = 0; i < SHM_RENEWAL_CLASSES; i++) {
		n += w->in->renewals[i];
		snprintf(text, sizeof(text), "%g",
			i < ARRAY_LEN(limits_ms) ? (double)limits_ms[i] / 1000 : 0);
		labelled(w, "pgregent_lease_renewal_seconds_bucket", "le",
			i < ARRAY_LEN(limits_ms) ? text : "+Inf", n);
	}
	plain(w, "pgregent_lease_renewal_seconds_sum", seconds_text(w->in->renewals_ms, text));
	snprintf(text, sizeof(text), "%" PRId64, n);
	plain(w, "pgregent_lease_renewal_seconds_count", text);
}

static void wal_space(const struct writer *w)
{
	const json_t *d = w->in->wal_space;
	const char *slot;
	json_t *bytes;
	if (json_path_int(d, "total") > 0) {
		count(w, "pgregent_wal_volume_size_bytes", "gauge",
			"Size of the file system of pg_wal.", json_path_int(d, "total"));
		count(w, "pgregent_wal_volume_free_bytes", "gauge",
			"Free space on the file system of pg_wal.", json_path_int(d, "free"));
		count(w, "pgregent_wal_recycled_bytes", "gauge",
			"Segments in pg_wal that wait to be reused.", json_path_int(d, "recycled"));
		flag(w, "pgregent_wal_volume_low", "1 if the WAL volume is nearly full.",
			json_is_true(json_object_get(d, "low")));
	}
	count(w, "pgregent_slot_wal_budget_bytes", "gauge", "slot_wal_budget; 0 if it is not set.",
		json_path_int(d, "budget"));
	head(w, "pgregent_slot_retained_wal_bytes", "gauge",
		"WAL that a replication slot retains.");
	json_object_foreach(json_object_get(d, "slots"), slot, bytes)
	{
		labelled(w, "pgregent_slot_retained_wal_bytes", "slot", slot,
			json_integer_value(bytes));
	}
}

static void backup(const struct writer *w)
{
	static const char *const rows[][3] = {
		{ "pgregent_backup_last_timestamp_seconds", "last",
			"When the newest backup ended, epoch seconds; 0 if there is none." },
		{ "pgregent_backup_running", "running", "1 while a backup runs." },
		{ "pgregent_backup_verified_timestamp_seconds", "verified",
			"When a verification last restored a backup, epoch seconds; 0 if never." },
		{ "pgregent_backup_verify_interval_seconds", "verify_interval",
			"backup.verify_interval; 0 if backups are not verified automatically." }
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		char text[32];
		snprintf(text, sizeof(text), "%" PRId64,
			(int64_t)json_path_int(w->in->backup, rows[i][1]));
		head(w, rows[i][0], "gauge", rows[i][2]);
		if (json_object_get(w->in->backup, rows[i][1]) != NULL)
			plain(w, rows[i][0], text);
	}
}

static void begin_subscription(const struct writer *w, const char *name, const json_t *s)
{
	begin_sample(w, name);
	buf_adds(w->out, ",");
	metrics_label(w->out, "database", json_path_or_empty(s, "database"));
	buf_adds(w->out, ",");
	metrics_label(w->out, "subscription", json_path_or_empty(s, "name"));
}

static void subscriptions(const struct writer *w)
{
	static const char state[] = "pgregent_subscription_state";
	static const char lag[] = "pgregent_subscription_lag_bytes";
	size_t index;
	const json_t *s;
	head(w, state, "gauge", "1 for the state of a subscription, as status shows it.");
	json_array_foreach(w->in->subscriptions, index, s)
	{
		begin_subscription(w, state, s);
		buf_adds(w->out, ",");
		metrics_label(w->out, "state", json_path_or_empty(s, "state"));
		buf_adds(w->out, "} 1\n");
	}
	head(w, lag, "gauge", "WAL of the publisher that a subscription has not confirmed.");
	json_array_foreach(w->in->subscriptions, index, s)
	{
		if (!json_is_integer(json_object_get(s, "lag_bytes")))
			continue;
		begin_subscription(w, lag, s);
		buf_addf(w->out, "} %" PRId64 "\n", json_path_int(s, "lag_bytes"));
	}
}

static void pooler(const struct writer *w)
{
	static const char *const rows[][3] = { { "pgregent_pooler_up", "state",
						       "1 if PgBouncer serves this port." },
		{ "pgregent_pooler_clients", "clients",
			"Clients that are connected to this port." },
		{ "pgregent_pooler_waiting_clients", "waiting",
			"Clients that wait for a server connection." },
		{ "pgregent_pooler_longest_wait_seconds", "longest_wait_s",
			"How long the first of them has waited." },
		{ "pgregent_pooler_server_connections", "servers",
			"Connections from this port to PostgreSQL." } };
	const char *port;
	json_t *pool;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		head(w, rows[i][0], "gauge", rows[i][2]);
		json_object_foreach((json_t *)w->in->pooler, port, pool)
		{
			const json_t *value = json_object_get(pool, rows[i][1]);
			labelled(w, rows[i][0], "pool", port,
				json_is_string(value) ? !str_eq(json_string_value(value), "down")
						      : json_integer_value(value));
		}
	}
}

static void etcd_votes(const struct writer *w)
{
	int64_t voters = 0, running = 0;
	for (size_t i = 0; i < json_array_size(w->in->etcd_nodes); i++) {
		const json_t *n = json_array_get(w->in->etcd_nodes, i);
		bool votes = json_is_true(json_object_get(n, "votes"));
		voters += votes;
		running += votes && json_is_true(json_object_get(n, "responds"));
	}
	count(w, "pgregent_etcd_voters", "gauge",
		"Voting nodes of the embedded etcd; 0 with another DCS.", voters);
	count(w, "pgregent_etcd_voters_up", "gauge", "Those of them that respond to this member.",
		running);
}

static void conditions(const struct writer *w)
{
	int64_t by_entry[ENTRY_COUNT] = { 0 }, by_level[LEVEL_CRITICAL + 1] = { 0 };
	for (size_t i = 0; i < json_array_size(w->in->conditions); i++)
		by_entry[entry_named(
			json_path_str(json_array_get(w->in->conditions, i), "name"))]++;
	head(w, "pgregent_condition", "gauge",
		"How often this condition holds on the member; absent if it does not.");
	for (enum entry_id id = ENTRY_NONE + 1; id < ENTRY_COUNT; id++) {
		by_level[entry_of(id)->level] += by_entry[id];
		if (by_entry[id] > 0)
			labelled(w, "pgregent_condition", "condition", entry_of(id)->name,
				by_entry[id]);
	}
	head(w, "pgregent_condition_level", "gauge",
		"Level of a condition that holds on the member: 0 info, 1 warning, 2 critical.");
	for (enum entry_id id = ENTRY_NONE + 1; id < ENTRY_COUNT; id++) {
		if (by_entry[id] > 0)
			labelled(w, "pgregent_condition_level", "condition", entry_of(id)->name,
				entry_of(id)->level);
	}
	head(w, "pgregent_conditions", "gauge",
		"Conditions of this level that hold on the member.");
	for (enum entry_level level = LEVEL_INFO; level <= LEVEL_CRITICAL; level++)
		labelled(w, "pgregent_conditions", "level", entry_level_word(level),
			by_level[level]);
}

static void answer(const struct writer *w, const char *name, const char *key, const char *help)
{
	const json_t *ok = json_object_get(w->in->health, key);
	head(w, name, "gauge", help);
	if (ok != NULL)
		plain(w, name, json_is_true(ok) ? "1" : json_is_false(ok) ? "0" : "0.5");
}

static void health(const struct writer *w)
{
	const char *level = json_path_str(w->in->health, "level");
	head(w, "pgregent_status_level", "gauge",
		"Level of status, as this member sees it: 0 ok, 1 warning, 2 critical.");
	if (level != NULL)
		plain(w, "pgregent_status_level",
			str_eq(level, "ok")	    ? "0"
			: str_eq(level, "critical") ? "2"
						    : "1");
	answer(w, "pgregent_status_writes", "writes",
		"Writes of status: 1 yes, 0 no, 0.5 not for all clients or unknown.");
	answer(w, "pgregent_status_failover", "failover",
		"Failover of status: 1 yes, 0 no, 0.5 unknown.");
}

/* A row of /history is [timeline, LSN, reason, time, new leader]. */
static void leader_changes(const struct writer *w)
{
	const json_t *last[CHANGE_FAILOVER + 1] = { NULL };
	for (size_t i = 0; i < json_array_size(w->in->history); i++) {
		const json_t *row = json_array_get(w->in->history, i);
		last[leader_change_kind(json_string_value(json_array_get(row, 2)))] =
			json_array_get(row, 3);
	}
	moment(w, "pgregent_last_failover_timestamp_seconds",
		"When the last failover was, epoch seconds; 0 if there was none.",
		last[CHANGE_FAILOVER]);
	moment(w, "pgregent_last_switchover_timestamp_seconds",
		"When the last switchover was, epoch seconds; 0 if there was none.",
		last[CHANGE_SWITCHOVER]);
}

static void own_part(const struct writer *w)
{
	static const char *const processes[METRICS_PROCESSES] = { [METRICS_WORKER] = "worker",
		[METRICS_FILES] = "files",
		[METRICS_API] = "api",
		[METRICS_DEADMAN] = "deadman",
		[METRICS_STORE] = "store" };
	char text[32];
	sample(w, "pgregent_lease_remaining_seconds", "gauge",
		"How long this node may still lead without a renewal; 0 if it does not lead.", "",
		seconds_text(w->in->lease_left_ms, text));
	sample(w, "pgregent_ttl_seconds", "gauge", "Length of a fresh lease.", "",
		seconds_text(w->in->ttl_ms, text));
	renewals(w);
	count(w, "pgregent_lease_renewals_late_total", "counter",
		"Renewals of the lease that took longer than a sixth of the ttl.",
		w->in->renewals_late);
	if (w->in->lag_bytes >= 0)
		count(w, "pgregent_replay_lag_bytes", "gauge",
			"WAL of the leader that this standby has not replayed; absent if not "
			"known.",
			w->in->lag_bytes);
	count(w, "pgregent_fences_total", "counter",
		"How often PostgreSQL was killed because its lease could not be kept.",
		w->in->fences);
	head(w, "pgregent_process_restarts_total", "counter",
		"How often a process of the agent was started again.");
	for (unsigned i = 0; i < METRICS_PROCESSES; i++)
		labelled(w, "pgregent_process_restarts_total", "process", processes[i],
			w->in->restarts[i]);
}

void metrics_write(const struct metrics_input *in, struct buf *out)
{
	struct writer w = { in, out };
	const json_t *d = in->status;
	char state[16];
	version(&w);
	postgres_part(&w, d);
	flag(&w, "patroni_cluster_unlocked", "1 if no node holds the leader key.",
		json_is_true(json_object_get(d, "cluster_unlocked")));
	flag(&w, "patroni_failsafe_mode_is_active", "1 if failsafe mode is active.",
		json_is_true(json_object_get(d, "failsafe_mode_is_active")));
	flag(&w, "patroni_failsafe_mode_enabled", "1 if failsafe mode is enabled.",
		in->failsafe_enabled);
	flag(&w, "patroni_failsafe_member", "1 if this node is in the failsafe key.",
		in->failsafe_member);
	count(&w, "patroni_postgres_timeline", "gauge", "Timeline, 0 if not known.",
		json_path_int(d, "timeline"));
	count(&w, "patroni_dcs_last_seen", "gauge", "Last full read of the DCS, epoch seconds.",
		json_path_int(d, "dcs_last_seen"));
	flag(&w, "patroni_pending_restart", "1 if a setting waits for a restart.",
		json_is_true(json_object_get(d, "pending_restart")));
	flag(&w, "patroni_is_paused", "1 if the cluster is in maintenance mode.",
		json_is_true(json_object_get(d, "pause")));
	snprintf(state, sizeof(state), "%d", in->state);
	sample(&w, "patroni_postgres_state", "gauge", "State of PostgreSQL.", STATE_VALUES, state);
	moment(&w, "pgregent_postgres_not_answering_since",
		"Since when PostgreSQL of the leader answers nothing, epoch seconds; 0 if it does.",
		json_object_get(d, "not_answering_since"));
	count(&w, "patroni_failover_priority", "gauge", "Failover priority of this node.",
		failover_priority(in->tags));
	own_part(&w);
	wal_space(&w);
	backup(&w);
	subscriptions(&w);
	pooler(&w);
	etcd_votes(&w);
	conditions(&w);
	health(&w);
	leader_changes(&w);
}
