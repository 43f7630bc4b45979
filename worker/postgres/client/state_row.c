/* The text of the fact query, and how its row is read. Worker process. See state_query.h. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/by_name.h"
#include "common/model/commit_module.h"
#include "worker/postgres/client/state_query.h"
#include "worker/postgres/config/recovery.h"

#define NOT_UTF8 '\x7f' /* stands for a byte of another encoding; valid in JSON */

enum col {
	COL_RECOVERY,
	COL_TIMELINE,
	COL_FLUSH,
	COL_REPLAY,
	COL_RECEIVE,
	COL_PAUSED,
	COL_MAX_CONNECTIONS,
	COL_MAX_PREPARED,
	COL_MAX_LOCKS,
	COL_MAX_WORKERS,
	COL_MAX_SENDERS,
	COL_START,
	COL_RCV_STATUS,
	COL_RCV_TLI,
	COL_RCV_SLOT,
	COL_RCV_CONNINFO,
	COL_RCV_END,
	COL_RCV_WRITTEN,
	COL_RESTORE,
	COL_STANDBY_SLOTS,
	COL_ADMITS_CLIENTS,
	COL_MODULE_REVISION,
	COL_NEXT_XID,
	COL_SYNC_COMMIT,
	COL_SSN,
	COL_SENDERS,
	COL_REPLAY_TIME,
	COL_REPLICATION,
	COL_SLOTS,
	COL_SETTINGS,
	COL_COUNT,
};

/* What a standby recovers with; before 12 these are no settings. */
static void settings_sql(struct buf *out, int32_t major)
{
	AUTO(buf) names = BUF_INIT(1024);
	recovery_compared_names(major, &names);
	if (major < 12 || names.failed) {
		buf_adds(out, ", NULL");
		return;
	}
	buf_adds(out, ", CASE WHEN r.rec THEN (SELECT pg_catalog.json_agg("
		      "pg_catalog.json_build_array(g.name, g.setting, g.context, g.sourcefile,"
		      " g.pending_restart) ORDER BY g.name)"
		      " FROM pg_catalog.pg_settings g WHERE g.name IN (");
	for (size_t i = 0; i < names.len; i += strlen(names.data + i) + 1)
		buf_addf(out, "%s'%s'", i > 0 ? ", " : "", names.data + i);
	buf_adds(out, ")) END");
}

/* Each row has the number of all slots. The names of `first` are compared by a hash table. A
 * FULL JOIN is never a nested loop, even in a plan from when there were few databases. */
static void slots_sql(struct buf *out, int32_t major, const char *first)
{
	buf_addf(out,
		" coalesce((SELECT pg_catalog.json_agg(pg_catalog.json_build_array(slot_name,"
		" slot_type, active, total, plugin,"
		" pg_catalog.pg_wal_lsn_diff(restart_lsn, '0/0')::bigint,"
		" pg_catalog.pg_wal_lsn_diff(confirmed_flush_lsn, '0/0')::bigint,"
		" xmin::text::bigint, catalog_xmin::text::bigint, %s, %s, %s,"
		" datname)) FILTER (WHERE total > 0)"
		" FROM (SELECT *, pg_catalog.count(*) OVER () AS total"
		" FROM pg_catalog.pg_get_replication_slots() WHERE NOT temporary",
		major >= 13 ? "wal_status" : "NULL", major >= 17 ? "failover" : "false",
		/* It stays set after a promotion, when the slot is one as any other. */
		major >= 17 ? "synced AND r.rec" : "false");
	if (first != NULL)
		buf_addf(out,
			" ORDER BY slot_name::text IN (SELECT pg_catalog.unnest('{%s}'::text[])) "
			"DESC,"
			"%s slot_name",
			first, major >= 17 ? " failover DESC," : "");
	buf_addf(out,
		" LIMIT %d) listed FULL JOIN (SELECT oid, datname FROM pg_catalog.pg_database) d"
		" ON d.oid = datoid), '[]'::json)",
		LIMIT_SLOTS);
}

void probe_sql(struct buf *out, int32_t major, bool want_slots, const char *slots_first)
{
	buf_adds(out,
		"SELECT r.rec,"
		" CASE WHEN r.rec THEN greatest((SELECT min_recovery_end_timeline FROM "
		"pg_catalog.pg_control_recovery()),"
		" (SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()))"
		" ELSE ('x' || "
		"pg_catalog.substr(pg_catalog.pg_walfile_name(pg_catalog.pg_current_wal_lsn()), 1, "
		"8))::bit(32)::int END,"
		" CASE WHEN NOT r.rec THEN "
		"pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_current_wal_flush_lsn(), '0/0')::bigint "
		"END,"
		" CASE WHEN r.rec THEN "
		"pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_last_wal_replay_lsn(), '0/0')::bigint "
		"END,"
		" CASE WHEN r.rec THEN "
		"pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_last_wal_receive_lsn(), '0/0')::bigint "
		"END,"
		" CASE WHEN r.rec THEN pg_catalog.pg_is_wal_replay_paused() ELSE false END,"
		" pg_catalog.current_setting('max_connections'),"
		" pg_catalog.current_setting('max_prepared_transactions'),"
		" pg_catalog.current_setting('max_locks_per_transaction'),"
		" pg_catalog.current_setting('max_worker_processes'),"
		" pg_catalog.current_setting('max_wal_senders'),"
		" (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000000)::bigint,"
		" CASE WHEN w.status = 'streaming' AND w.last_msg_send_time = "
		"w.last_msg_receipt_time"
		" AND w.last_msg_receipt_time > pg_catalog.now() - interval '2 s' THEN 'untried'"
		" ELSE w.status END, w.received_tli, w.slot_name, w.conninfo,"
		" pg_catalog.pg_wal_lsn_diff(w.latest_end_lsn, '0/0')::bigint,");
	buf_adds(out, major >= 13 ? " pg_catalog.pg_wal_lsn_diff(w.written_lsn, '0/0')::bigint,"
				  : " NULL::bigint,");
	buf_adds(out, major >= 12 ? " pg_catalog.current_setting('restore_command')," : " '',");
	buf_adds(out, " pg_catalog.current_setting('synchronized_standby_slots', true),");
	buf_adds(out, " " ADMITS_CLIENTS_SQL ", " COMMIT_MODULE_REVISION_SQL ",");
	buf_adds(out, " pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot()),");
	buf_adds(out, " pg_catalog.current_setting('synchronous_commit'), "
		      "pg_catalog.current_setting('synchronous_standby_names'),"
		      " CASE WHEN NOT r.rec THEN (SELECT "
		      "pg_catalog.json_agg(pg_catalog.json_build_array(s.pid, a.application_name, "
		      "s.sync_state,"
		      " pg_catalog.pg_wal_lsn_diff(s.write_lsn, '0/0')::bigint, "
		      "pg_catalog.pg_wal_lsn_diff(s.flush_lsn, '0/0')::bigint,"
		      " pg_catalog.pg_wal_lsn_diff(s.replay_lsn, '0/0')::bigint, a.client_addr,"
		      " (SELECT pg_catalog.jsonb_object_agg(active_pid, slot_name)"
		      " FROM pg_catalog.pg_get_replication_slots() WHERE active)"
		      " ->> s.pid::text)) FROM "
		      "pg_catalog.pg_stat_get_wal_senders() s"
		      " CROSS JOIN LATERAL pg_catalog.pg_stat_get_activity(s.pid) a WHERE "
		      "s.state = 'streaming') END,"
		      " (extract(epoch FROM pg_catalog.pg_last_xact_replay_timestamp()) * "
		      "1000000)::bigint,"
		      " (SELECT pg_catalog.json_agg(pg_catalog.json_build_object('usename', "
		      "pg_catalog.pg_get_userbyid(a.usesysid),"
		      " 'application_name', a.application_name,"
		      " 'client_addr', a.client_addr, 'state', s.state, 'sync_state', "
		      "s.sync_state, 'sync_priority', s.sync_priority))"
		      " FROM pg_catalog.pg_stat_get_wal_senders() s"
		      " CROSS JOIN LATERAL pg_catalog.pg_stat_get_activity(s.pid) a"
		      " WHERE s.pid <> pg_catalog.pg_backend_pid()),");
	if (want_slots)
		slots_sql(out, major, slots_first);
	else
		buf_adds(out, " NULL");
	settings_sql(out, major);
	buf_adds(out, " FROM (SELECT pg_catalog.pg_is_in_recovery() AS rec) r"
		      " LEFT JOIN pg_catalog.pg_stat_get_wal_receiver() w ON r.rec");
}

static uint64_t col_u64(const PGresult *res, int col)
{
	uint64_t v = 0;
	if (PQgetisnull(res, 0, col) || !str_to_u64(PQgetvalue(res, 0, col), &v))
		return 0;
	return v;
}

static void col_text(const PGresult *res, int col, char *out, size_t len)
{
	str_copy_or_empty(out, len, PQgetisnull(res, 0, col) ? "" : PQgetvalue(res, 0, col));
}

static const char *item_text(const json_t *row, size_t i)
{
	const char *s = json_string_value(json_array_get(row, i));
	return s != NULL ? s : "";
}

static uint64_t item_u64(const json_t *row, size_t i)
{
	json_int_t v = json_integer_value(json_array_get(row, i));
	return v > 0 ? (uint64_t)v : 0;
}

/* Returns a copy that a JSON parser accepts, or NULL if the column is null. */
static char *col_json(const PGresult *res, int col, char replacement)
{
	char *text = PQgetisnull(res, 0, col) ? NULL : strdup(PQgetvalue(res, 0, col));
	if (text != NULL)
		utf8_repair(text, replacement);
	return text;
}

/* An empty value would mean that commits wait for no standby. So a value that is too long keeps its
 * beginning, such as "ANY 2 (", and gets a wildcard for its names. */
static void read_sync_names(const char *text, struct pg_sql *f)
{
	char *out = f->synchronous_standby_names;
	size_t head = strcspn(text, "(\",");
	f->sync_names_bytes = (uint32_t)strlen(text);
	if (str_copy(out, LIMIT_SYNC_TEXT, text))
		return;
	if (text[head] != '(' || !str_format(out, LIMIT_SYNC_TEXT, "%.*s(*)", (int)head, text))
		str_copy_or_empty(out, LIMIT_SYNC_TEXT, "*");
}

/* The list has no limit but max_wal_senders, because a standby that it omits would seem gone. */
static enum err_code read_senders(const PGresult *res, struct pg_sql *f, struct err *err)
{
	json_auto_t *list = json_read_repaired(PQgetvalue(res, 0, COL_SENDERS));
	if (!json_is_array(list))
		return err_set(err, ERR_PARSE, 0, "walsenders: not a list");
	size_t n = json_array_size(list);
	f->walsenders = calloc(n + 1, sizeof(*f->walsenders));
	if (f->walsenders == NULL)
		return err_set(err, ERR_NOMEM, 0, "walsenders");
	for (size_t i = 0; i < n; i++) {
		const json_t *row = json_array_get(list, i);
		struct pg_walsender *s = &f->walsenders[f->walsender_count];
		s->pid = (int32_t)json_integer_value(json_array_get(row, 0));
		/* A name that does not fit is no member's. */
		if (!str_copy(
			    s->application_name, sizeof(s->application_name), item_text(row, 1)) ||
			!str_copy(s->sync_state, sizeof(s->sync_state), item_text(row, 2)))
			continue;
		snprintf(s->client_addr, sizeof(s->client_addr), "%s", item_text(row, 6));
		snprintf(s->slot, sizeof(s->slot), "%s", item_text(row, 7));
		s->write_lsn = item_u64(row, 3);
		s->flush_lsn = item_u64(row, 4);
		s->replay_lsn = item_u64(row, 5);
		f->walsender_count++;
	}
	return ERR_OK;
}

static enum err_code read_slots(const PGresult *res, struct pg_sql *f, struct err *err)
{
	AUTO_FREE char *text = col_json(res, COL_SLOTS, NOT_UTF8);
	json_auto_t *list = json_read_str(text);
	if (!json_is_array(list))
		return err_set(err, ERR_PARSE, 0, "slots: not a list");
	size_t n = json_array_size(list);
	f->slots = calloc(n + 1, sizeof(*f->slots));
	if (f->slots == NULL)
		return err_set(err, ERR_NOMEM, 0, "slots");
	for (size_t i = 0; i < n && f->slot_count < LIMIT_SLOTS; i++) {
		const json_t *row = json_array_get(list, i);
		struct pg_slot *s = &f->slots[f->slot_count];
		/* A server that was built with a larger NAMEDATALEN can have longer names. */
		if (!str_copy(s->name, sizeof(s->name), item_text(row, 0)) ||
			!str_copy(s->plugin, sizeof(s->plugin), item_text(row, 4)) ||
			!str_copy(s->database, sizeof(s->database), item_text(row, 12)))
			continue;
		str_copy_or_empty(s->wal_status, sizeof(s->wal_status), item_text(row, 9));
		s->foreign_encoding = strchr(s->database, NOT_UTF8) != NULL ||
				      strchr(s->plugin, NOT_UTF8) != NULL;
		s->logical = strcmp(item_text(row, 1), "logical") == 0;
		s->active = json_is_true(json_array_get(row, 2));
		s->restart_lsn = item_u64(row, 5);
		s->confirmed_flush_lsn = item_u64(row, 6);
		s->xmin = item_u64(row, 7);
		s->catalog_xmin = item_u64(row, 8);
		s->failover = json_is_true(json_array_get(row, 10));
		s->synced = json_is_true(json_array_get(row, 11));
		s->invalidated = strcmp(s->wal_status, "lost") == 0;
		f->slot_count++;
	}
	uint64_t total = item_u64(json_array_get(list, 0), 3);
	f->slots_omitted = (unsigned)(total > n ? total : n) - f->slot_count;
	BY_NAME_SORT(f->slots, f->slot_count);
	f->slots_valid = true;
	return ERR_OK;
}

void probe_facts_done(struct pg_sql *f)
{
	free(f->walsenders);
	free(f->slots);
	free(f->replication_json);
	free(f->recovery_json);
	f->recovery_json = NULL;
	f->replication_json = NULL;
	f->walsenders = NULL;
	f->slots = NULL;
	f->walsender_count = f->slot_count = f->slots_omitted = 0;
	f->slots_valid = false;
}

enum err_code probe_take_row(const PGresult *res, struct pg_sql *f, struct err *err)
{
	if (PQntuples(res) != 1 || PQnfields(res) != COL_COUNT)
		return err_set(err, ERR_PARSE, 0, "fact query: %d rows, %d columns", PQntuples(res),
			PQnfields(res));
	probe_facts_done(f);
	f->in_recovery = PQgetvalue(res, 0, COL_RECOVERY)[0] == 't';
	f->flush_lsn = col_u64(res, COL_FLUSH);
	f->next_xid = col_u64(res, COL_NEXT_XID);
	f->replay_lsn = col_u64(res, COL_REPLAY);
	f->receive_lsn = col_u64(res, COL_RECEIVE);
	f->written_lsn = col_u64(res, COL_RCV_WRITTEN);
	f->latest_end_lsn = col_u64(res, COL_RCV_END);
	f->replay_paused = PQgetvalue(res, 0, COL_PAUSED)[0] == 't';
	f->refuses_clients = PQgetvalue(res, 0, COL_ADMITS_CLIENTS)[0] == 'f';
	f->commit_module_revision = (int32_t)col_u64(res, COL_MODULE_REVISION);
	f->limits.max_connections = (int32_t)col_u64(res, COL_MAX_CONNECTIONS);
	f->limits.max_prepared_xacts = (int32_t)col_u64(res, COL_MAX_PREPARED);
	f->limits.max_locks_per_xact = (int32_t)col_u64(res, COL_MAX_LOCKS);
	f->limits.max_worker_processes = (int32_t)col_u64(res, COL_MAX_WORKERS);
	f->limits.max_wal_senders = (int32_t)col_u64(res, COL_MAX_SENDERS);
	f->start_time_us = (int64_t)col_u64(res, COL_START);
	f->timeline = (int64_t)col_u64(res, COL_TIMELINE);
	char status[32];
	col_text(res, COL_RCV_STATUS, status, sizeof(status));
	f->receiver_untried = strcmp(status, "untried") == 0;
	f->receiver_streaming = f->receiver_untried || strcmp(status, "streaming") == 0;
	int64_t received = (int64_t)col_u64(res, COL_RCV_TLI);
	if (f->in_recovery && f->latest_end_lsn != 0 && received > f->timeline)
		f->timeline = received;
	col_text(res, COL_RCV_SLOT, f->receiver_slot, sizeof(f->receiver_slot));
	col_text(res, COL_RCV_CONNINFO, f->receiver_conninfo, sizeof(f->receiver_conninfo));
	f->has_restore_command = PQgetvalue(res, 0, COL_RESTORE)[0] != '\0';
	col_text(res, COL_STANDBY_SLOTS, f->synchronized_standby_slots,
		sizeof(f->synchronized_standby_slots));
	col_text(res, COL_SYNC_COMMIT, f->synchronous_commit, sizeof(f->synchronous_commit));
	f->standby_slots_bytes = (uint32_t)PQgetlength(res, 0, COL_STANDBY_SLOTS);
	read_sync_names(PQgetvalue(res, 0, COL_SSN), f);
	if (!PQgetisnull(res, 0, COL_SENDERS)) {
		enum err_code rc = read_senders(res, f, err);
		if (rc != ERR_OK)
			return rc;
	}
	f->replay_time_us = (int64_t)col_u64(res, COL_REPLAY_TIME);
	f->replication_json = col_json(res, COL_REPLICATION, '?');
	f->recovery_json = col_json(res, COL_SETTINGS, '?');
	if (!PQgetisnull(res, 0, COL_SLOTS)) {
		enum err_code rc = read_slots(res, f, err);
		if (rc != ERR_OK)
			return rc;
	}
	f->valid = true;
	return ERR_OK;
}
