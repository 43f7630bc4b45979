/* Replication between this cluster and its remote primary or its second site: the conditions, and
 * the field site_replication of this member's report. Worker process. */
#include "common/ext/json.h"
#include "common/status/status.h"
#include "worker/explain/explain.h"
#include "worker/ha/slots/slot_budget.h"
#include "worker/server/rebuild.h"
#include "worker/server/remote_primary.h"
#include "worker/server/slots/slot_records.h"

#define SITE_LAG_MAX_BYTES (64 * SPACE_MB) /* above this, demote-cluster refuses */

static const char *site_name(const struct explain *ex)
{
	return json_path_text(ex->g->tree, "raft.site.name");
}

static bool feeds_a_site(const struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	return site_name(ex) != NULL && !ex->g->set.standby_cluster && f->valid && f->slots_valid &&
	       !f->in_recovery && str_eq(ex->store->c->leader, ex->g->welcome.name);
}

/* NULL unless the other site streams from it. */
static const struct pg_slot *active_site_slot(const struct explain *ex)
{
	const struct pg_slot *slot = pg_sql_slot_peek(
		&ex->server->probe.facts, json_path_or_empty(ex->g->tree, "raft.site.slot"));
	return slot != NULL && slot->active ? slot : NULL;
}

static bool has_other_system(const struct explain *ex, const struct remote_facts *remote)
{
	return remote != NULL && ex->server->system_id[0] != '\0' &&
	       !str_eq(remote->system_id, ex->server->system_id);
}

/* Returns false if the remote primary's data continues this member's, as far as is known. */
static bool why_replaced(const struct explain *ex, struct buf *out)
{
	const struct remote_facts *remote = remote_primary_peek(ex->server);
	int32_t major = ex->server->pg.major;
	if (!ex->g->set.standby_cluster)
		return false;
	if (has_other_system(ex, remote) && remote->major != major)
		buf_addf(out, "it runs PostgreSQL %d, and this cluster has data of PostgreSQL %d",
			(int)remote->major, (int)major);
	else if (has_other_system(ex, remote))
		buf_addf(out, "its system identifier is %s, and this cluster's is %s",
			remote->system_id, ex->server->system_id);
	else if (ex->g->mem->rewind.remote_restored)
		buf_adds(out,
			"it was restored from a backup, and its history lacks WAL that this cluster has");
	return out->len > 0;
}

bool detect_remote_replaced(struct explain *ex)
{
	AUTO(buf) why = BUF_INIT(FIELD_TEXT_BYTES);
	if (!why_replaced(ex, &why))
		return false;
	condition_holds(&ex->conditions, CONDITION_REMOTE_DATA_REPLACED, .reason = buf_str(&why));
	return true;
}

void detect_site_follows(struct explain *ex)
{
	if (!feeds_a_site(ex))
		return;
	const struct pg_slot *slot = active_site_slot(ex);
	int64_t bytes = slot != NULL ? slot_retained_bytes(&ex->server->probe.facts, slot) : 0;
	if (slot == NULL)
		condition_holds(
			&ex->conditions, CONDITION_SITE_NOT_FOLLOWING, .setting = site_name(ex));
	else if (bytes > SITE_LAG_MAX_BYTES)
		condition_holds(&ex->conditions, CONDITION_SITE_LAGS, .setting = site_name(ex),
			.bytes = bytes, .limit_bytes = SITE_LAG_MAX_BYTES);
}

/* An inactive slot may have been created again since the site last streamed, so it gives no lag. */
static json_t *describe_standby_site(const struct explain *ex)
{
	const struct pg_slot *slot = active_site_slot(ex);
	return json_pack("{s:s,s:s,s:b,s:o?}", "name", site_name(ex), "role", "standby", "follows",
		slot != NULL, "lag_bytes",
		slot != NULL ? json_integer(slot_retained_bytes(&ex->server->probe.facts, slot))
			     : NULL);
}

static json_t *describe_primary(const struct remote_facts *remote)
{
	char lsn[20];
	if (remote == NULL)
		return NULL;
	str_from_lsn(remote->lsn, lsn);
	return json_pack("{s:s,s:i,s:I,s:s}", "system_id", remote->system_id, "major",
		(int)remote->major, "timeline", (json_int_t)remote->timeline, "lsn", lsn);
}

static json_t *describe_remote(const struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	const struct remote_facts *remote = remote_primary_peek(ex->server);
	AUTO(buf) why = BUF_INIT(FIELD_TEXT_BYTES);
	bool replaced = why_replaced(ex, &why), follows = f->valid && f->receiver_streaming;
	bool comparable = remote != NULL && f->valid && !replaced &&
			  (follows || remote->timeline == f->timeline);
	uint64_t own_lsn = pg_sql_position(f);
	int64_t lag_bytes =
		comparable && remote->lsn > own_lsn ? (int64_t)(remote->lsn - own_lsn) : 0;
	int64_t received_s = remote_primary_received_s(ex->server);
	bool rebuilt = ha_rebuild_is_done(ex->view, ex->g->mem);
	return json_pack("{s:s?,s:s,s:b,s:o?,s:o?,s:s?,s:o,s:o?,s:b,s:s?}", "name", site_name(ex),
		"role", "primary", "follows", follows && !replaced, "lag_bytes",
		comparable ? json_integer(lag_bytes) : NULL, "last_received",
		received_s != 0 ? status_time(received_s * 1000000) : NULL, "data_replaced",
		replaced ? buf_str(&why) : NULL, "logical_slots",
		slot_records_inherited(ex->server), "primary", describe_primary(remote), "rebuilt",
		rebuilt, "rebuild_obstacle", rebuild_failure(ex->server, rebuilt));
}

json_t *site_replication_describe(const struct explain *ex)
{
	return ex->g->set.standby_cluster ? describe_remote(ex)
	       : feeds_a_site(ex)	  ? describe_standby_site(ex)
					  : json_null();
}
