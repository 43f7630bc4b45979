/* The value of a member key, and its tags, to struct member. See decode.h. */
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/core/str.h"
#include "common/dcs/decode_parts.h"
#include "common/dcs/forecast_key.h"
#include "common/dcs/forgotten_key.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/dcs/restore_key.h"
#include "common/ext/b64.h"
#include "common/ext/json.h"
#include "common/model/by_name.h"
#include "common/model/defaults.h"

/* The words for "no" first, then what Python takes for true. */
bool decode_bool(const json_t *v)
{
	if (json_is_string(v)) {
		static const char *const no[] = { "off", "false", "no", "0" };
		for (unsigned i = 0; i < 4; i++) {
			if (strcasecmp(json_string_value(v), no[i]) == 0)
				return false;
		}
	}
	return json_truthy(v);
}

static int tag_priority(const json_t *tags, const char *flag, const char *priority, bool *out_no)
{
	const json_t *f = json_object_get(tags, flag), *p = json_object_get(tags, priority);
	int64_t n = DEFAULT_TAG_PRIORITY;
	if (p != NULL && !json_is_null(p))
		n = json_is_string(p) && !str_to_i64(json_string_value(p), &n)
			    ? DEFAULT_TAG_PRIORITY
			    : decode_int(p);
	*out_no = f != NULL && !json_is_null(f) ? decode_bool(f) : n <= 0;
	if (*out_no)
		return 0;
	return n > 1000000 ? 1000000 : n < 0 ? 0 : (int)n;
}

void decode_tags(const json_t *tags, struct tags *out)
{
	memset(out, 0, sizeof(*out));
	out->failover_priority =
		tag_priority(tags, "nofailover", "failover_priority", &out->nofailover);
	out->sync_priority = tag_priority(tags, "nosync", "sync_priority", &out->nosync);
	out->noloadbalance = decode_bool(json_object_get(tags, "noloadbalance"));
	out->clonefrom = decode_bool(json_object_get(tags, "clonefrom"));
	out->nostream = decode_bool(json_object_get(tags, "nostream"));
	str_copy_or_empty(out->replicatefrom, sizeof(out->replicatefrom),
		json_string_value(json_object_get(tags, "replicatefrom")));
}

static void decode_heartbeat(struct member *m, const char *text)
{
	size_t size = 0;
	AUTO_FREE char *key = text != NULL ? b64_decode(text, &size) : NULL;
	m->has_heartbeat = key != NULL && size == sizeof(m->heartbeat_key);
	if (m->has_heartbeat)
		memcpy(m->heartbeat_key, key, size);
}

static void decode_member_checks(struct member *m, const json_t *v)
{
	const char *checks = json_path_str(v, "service_checks"),
		   *leader = json_path_str(v, "cannot_reach");
	m->service = str_eq(checks, "passed")	? SERVICE_PASSED
		     : str_eq(checks, "failed") ? SERVICE_FAILED
						: SERVICE_UNREPORTED;
	const char *offer = json_path_str(v, "vip");
	m->vip_offer = str_eq(offer, "ready")	? VIP_OFFER_READY
		       : str_eq(offer, "fails") ? VIP_OFFER_FAILS
						: VIP_OFFER_UNKNOWN;
	forecast_decode(json_object_get(v, "forecast"), &m->forecast);
	m->collation_differs = json_is_true(json_object_get(v, "collation_differs"));
	m->checksum_failures = json_is_true(json_object_get(v, "checksum_failures"));
	m->wal_damaged = json_is_true(json_object_get(v, "wal_damaged"));
	m->lacks_software = json_is_true(json_object_get(v, "lacks_software"));
	m->stray =
		(struct stray_timeline){ .timeline = json_path_int(v, "promoted_by_hand.timeline"),
			.parent = json_path_int(v, "promoted_by_hand.parent"),
			.lsn = (uint64_t)json_path_int(v, "promoted_by_hand.lsn") };
	str_copy_or_empty(m->cannot_reach, sizeof(m->cannot_reach), leader);
}

static void decode_member_slots(struct member *m, const json_t *value)
{
	const char *name;
	json_t *state, *map = json_object_get(value, "slot_copies");
	if (map == NULL)
		map = json_object_get(value, "logical_slots");
	m->slots_reported = json_is_object(map);
	size_t n = json_object_size(map) < LIMIT_SLOTS ? json_object_size(map) : LIMIT_SLOTS;
	if (n == 0 || (m->slots = calloc(n, sizeof(*m->slots))) == NULL)
		return;
	json_object_foreach(map, name, state)
	{
		if (m->slot_count < n &&
			str_copy(m->slots[m->slot_count].name, LIMIT_SLOT_NAME, name))
			m->slots[m->slot_count++].state =
				slot_state_of_word(json_string_value(state));
	}
	BY_NAME_SORT(m->slots, m->slot_count);
}

static void decode_member_modes(struct member *m, const json_t *v)
{
	m->pause = json_truthy(json_object_get(v, "pause"));
	m->knows_stop = json_is_boolean(json_object_get(v, "stopped"));
	m->stopped = json_is_true(json_object_get(v, "stopped"));
	const char *returning = json_path_or_empty(v, "returning_from");
	m->returning = str_eq(returning, "stop")    ? RETURNING_FROM_STOP
		       : str_eq(returning, "crash") ? RETURNING_FROM_CRASH
						    : RETURNING_NO;
	str_copy_or_empty(
		m->streamed_from, sizeof(m->streamed_from), json_path_str(v, "streamed_from"));
	m->forgotten = forgotten_decode(v);
}

/* Between two attempts to start, the state is "stopped" or "starting", and only the conditions show
 * the failure. The start after a failed restart is the operation "start as standby". */
static bool reports_failed_start(const json_t *conditions)
{
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *c = json_array_get(conditions, i);
		const char *name = json_path_str(c, "name");
		if (str_eq(name, "start_fails") ||
			(str_eq(name, "operation_fails") &&
				strstr(json_path_or_empty(c, "fields.operation"), "start") != NULL))
			return true;
	}
	return false;
}

static void decode_member_restart(struct member *m, const json_t *v)
{
	const char *schedule = json_path_str(v, "scheduled_restart.schedule");
	json_int_t installed = json_path_int(v, "installed_server_version");
	bool no_zone = false;
	m->change_pending = json_truthy(json_object_get(v, "pending_restart")) ||
			    (installed != 0 && installed != json_path_int(v, "server_version"));
	m->start_fails = str_starts(m->state, "start failed") ||
			 str_starts(m->state, "restart failed") ||
			 reports_failed_start(json_object_get(v, "conditions"));
	if (schedule == NULL || !decode_time(schedule, &m->restart_at_wall_us, &no_zone))
		m->restart_at_wall_us = 0;
}

/* The legacy value: the URL of PostgreSQL, then ?application_name=<api_url> */
static void decode_legacy_member(struct member *m, const char *url)
{
	const char *q = strstr(url, "?application_name=");
	if (q != NULL)
		str_copy_or_empty(m->api_url, sizeof(m->api_url), q + 18);
	if (!str_copy_n(m->conn_url, sizeof(m->conn_url), url,
		    q != NULL ? (size_t)(q - url) : strlen(url)))
		m->conn_url[0] = '\0';
	m->is_patroni = true;
}

bool decode_member(struct member *m, const char *name, const struct dcs_kv *kv)
{
	struct err err;
	str_copy_or_empty(m->name, sizeof(m->name), name);
	memcpy(m->session, kv->session, sizeof(m->session));
	m->version_no = kv->version;
	m->machine = kv->machine;
	decode_tags(NULL, &m->tags);
	if (str_starts(kv->value, "postgres")) {
		decode_legacy_member(m, kv->value);
		return true;
	}
	json_auto_t *v = json_read(kv->value, kv->value_len, &err);
	if (!json_is_object(v))
		return false;
	m->json = strdup(kv->value);
	str_copy_or_empty(m->conn_url, sizeof(m->conn_url), json_path_str(v, "conn_url"));
	str_copy_or_empty(m->api_url, sizeof(m->api_url), json_path_str(v, "api_url"));
	str_copy_or_empty(m->state, sizeof(m->state), json_path_str(v, "state"));
	str_copy_or_empty(m->role, sizeof(m->role), json_path_str(v, "role"));
	if (strcmp(m->role, "master") == 0)
		str_copy_or_empty(m->role, sizeof(m->role), "primary");
	str_copy_or_empty(m->version, sizeof(m->version), json_path_str(v, "version"));
	str_copy_or_empty(m->replication_state, sizeof(m->replication_state),
		json_path_str(v, "replication_state"));
	str_copy_or_empty(
		m->stepped_down, sizeof(m->stepped_down), json_path_str(v, "stepped_down"));
	m->xlog_location = decode_lsn(json_object_get(v, "xlog_location"));
	m->replay_lsn = decode_lsn(json_object_get(v, "replay_lsn"));
	m->receive_lsn = decode_lsn(json_object_get(v, "receive_lsn"));
	m->timeline = decode_int(json_object_get(v, "timeline"));
	m->wal_room = decode_int(json_object_get(v, "wal_room"));
	const json_t *cp = json_object_get(v, "checkpoint_after_promote");
	m->checkpoint_pending = cp != NULL && !json_truthy(cp);
	decode_member_modes(m, v);
	decode_member_restart(m, v);
	m->is_pgregent = json_object_get(v, "pgregent") != NULL;
	m->is_patroni = !m->is_pgregent && (m->conn_url[0] != '\0' || m->api_url[0] != '\0');
	m->pooler_port = (uint16_t)json_path_int(v, "pooler_port");
	m->has_commit_module = json_is_true(json_object_get(v, "commit_module"));
	decode_heartbeat(m, json_path_str(v, "heartbeat"));
	m->has_pooler = json_is_true(json_object_get(v, "pooler"));
	m->reports_switchover = json_is_boolean(json_object_get(v, "switchover_seen"));
	m->switchover_seen = json_is_true(json_object_get(v, "switchover_seen"));
	decode_member_checks(m, v);
	decode_member_slots(m, v);
	pgu_decode_part(json_object_get(v, "pg_upgrade"), m);
	restore_decode_member(v, m);
	const json_t *tags = json_object_get(v, "tags");
	decode_tags(json_is_object(tags) ? tags : NULL, &m->tags);
	return json_string_length(json_object_get(v, "conn_url")) < LIMIT_URL &&
	       json_string_length(json_object_get(v, "api_url")) < LIMIT_URL;
}
