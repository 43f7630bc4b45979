/* See keys.h. Worker process. */
#include "worker/server/keys.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/core/str.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "common/model/history.h"
#include "worker/server/slots/slot_positions.h"
#include "worker/server/health/collation.h"
#include "worker/server/remote_primary.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slots.h"
#include "worker/server/task/task_timeline.h"

/* Returns the timeline ID of the LSN that is written to /status, or 0 if it is unknown. A nonzero
 * release_lsn is the shutdown checkpoint, so its timeline comes from pg_control. */
static int64_t position_timeline(
	const struct pg_sql *f, uint64_t release_lsn, const struct pg_control *c)
{
	if (release_lsn != 0)
		return c->valid && c->checkpoint_lsn == release_lsn ? c->checkpoint_tli : 0;
	return f->valid && !f->in_recovery ? f->timeline : 0;
}

/* Returns a new reference to the field `part` of /status in the cluster snapshot, or NULL. */
static json_t *stored(const struct server *srv, const char *part)
{
	const char *text = srv->store->c->status_json;
	json_auto_t *status = json_read_str(text);
	return json_incref(json_object_get(status, part));
}

/* A standby that holds the leader key has written nothing, so it keeps the name that is there. */
static void put_last_leader(const struct server *srv, json_t *status, uint64_t release_lsn)
{
	bool wrote = release_lsn != 0 || !srv->probe.facts.in_recovery;
	bool exits = srv->g->mem->demote.mode == DEMOTE_SHUTDOWN;
	if (!srv->g->set.standby_cluster)
		timeline_put_leader(status,
			wrote ? srv->g->welcome.name : srv->store->c->last_leader,
			release_lsn == 0 ? "running"
			: exits		 ? "stopped"
					 : "demoted");
}

char *keys_new_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control)
{
	const struct pg_sql *f = &srv->probe.facts;
	uint64_t lsn = release_lsn != 0 ? release_lsn : f->valid ? pg_sql_position(f) : 0;
	if (lsn == 0)
		return NULL;
	json_auto_t *o = json_pack("{s:I}", "optime", (json_int_t)lsn);
	json_t *slots = release_lsn == 0 ? slots_positions(srv) : NULL;
	/* If the slots' current LSNs are unknown, keep those that /status already has. */
	if (slots == NULL)
		slots = stored(srv, "slots");
	if (json_object_size(slots) > 0)
		json_object_set(o, "slots", slots);
	json_decref(slots);
	slot_records_put(srv, o);
	json_t *retain = slots_retain(srv);
	if (retain == NULL)
		retain = stored(srv, "retain_slots");
	if (json_array_size(retain) > 0)
		json_object_set(o, "retain_slots", retain);
	json_decref(retain);
	/* Publish this primary's ttl. In failsafe mode, the primary keeps running for that long
	 * after the other members acknowledge it, so they must not lead meanwhile. Their own ttl
	 * may be too short: a primary that is cut off from the DCS does not learn that the setting
	 * was lowered (X13). */
	if (srv->g->set.failsafe_mode)
		json_object_set_new(o, "failsafe_ttl", json_integer(srv->g->set.ttl_ms / 1000));
	collations_put(srv, o);
	put_last_leader(srv, o, release_lsn);
	timeline_put(srv, o);
	if (release_lsn == 0 && f->in_recovery && srv->g->set.standby_cluster)
		timeline_put_standby_position(srv, o);
	else
		timeline_put_position(o, position_timeline(f, release_lsn, control), lsn);
	if (f->in_recovery && srv->g->set.standby_cluster)
		remote_primary_put_received(srv, o, lsn);
	char *text = json_compact(o);
	if (text != NULL && !decode_same(srv->store->c->status_json, text))
		return text;
	free(text);
	return NULL;
}

char *keys_status_of_new_data(struct server *srv, int64_t timeline)
{
	json_auto_t *o = json_object();
	if (timeline != 0)
		json_object_set_new(o, "timeline", json_integer(timeline));
	slot_records_put(srv, o);
	return json_compact(o);
}

bool keys_status(struct server *srv, uint64_t release_lsn, const struct pg_control *control)
{
	AUTO_FREE char *text = keys_new_status(srv, release_lsn, control);
	if (text == NULL)
		return false;
	if (release_lsn != 0)
		store_position(srv->store, text);
	else
		store_status(srv->store, text);
	return true;
}

void keys_failsafe(struct server *srv, bool equal_too)
{
	json_auto_t *o = json_object();
	for (unsigned i = 0; i < srv->store->c->member_count; i++) {
		if (srv->store->c->members[i].api_url[0] != '\0')
			json_object_set_new(o, srv->store->c->members[i].name,
				json_string(srv->store->c->members[i].api_url));
	}
	json_object_set_new(o, srv->g->welcome.name, json_string(srv->g->api_url));
	AUTO_FREE char *text = json_compact(o);
	if (text == NULL || (!equal_too && decode_same(text, srv->store->c->failsafe_json)))
		return;
	struct dcs_op op = { .kind = DCS_SET_FAILSAFE, .value = text, .leader_only = true };
	store_submit(srv->store, &op);
}

/* Returns the column "reason" for a row of /history. If the row already has a reason in the DCS,
 * that reason is kept. Otherwise the reason starts with the text from PostgreSQL's history file,
 * because other tools search for that text. In the newest row, a primary appends why the leader
 * changed. */
static const char *history_reason(const struct server *srv, const struct history_row *r,
	bool newest, char out[static REASON_BYTES])
{
	for (unsigned i = 0; i < srv->store->c->history_count; i++) {
		const struct history_row *k = &srv->store->c->history[i];
		if (k->timeline == r->timeline && k->lsn == r->lsn && k->reason[0] != '\0')
			return k->reason;
	}
	const char *why = srv->g->mem->timeline.reason;
	/* A promotion can skip timeline IDs. The history file has no reason for a skipped ID, so
	 * use PostgreSQL's usual text. */
	const char *file = r->reason[0] != '\0' ? r->reason : "no recovery target specified";
	if (newest && why[0] != '\0' && !srv->probe.facts.in_recovery &&
		str_format(out, REASON_BYTES, "%s; %s", file, why))
		return out;
	return file;
}

static json_t *history_row_json(const struct server *srv, const struct history_row *r, bool newest)
{
	char reason[REASON_BYTES];
	json_t *row = json_pack("[I,I,s]", (json_int_t)r->timeline, (json_int_t)r->lsn,
		history_reason(srv, r, newest, reason));
	for (unsigned i = 0; i < srv->store->c->history_count; i++) {
		const struct history_row *k = &srv->store->c->history[i];
		if (k->timeline == r->timeline && k->lsn == r->lsn && k->time[0] != '\0') {
			json_array_append_new(row, json_string(k->time));
			json_array_append_new(row, json_string(k->new_leader));
			return row;
		}
	}
	if (newest) {
		char text[40];
		clock_iso8601(clock_wall_us(), text, sizeof(text));
		json_array_append_new(row, json_string(r->time[0] != '\0' ? r->time : text));
		/* A standby leader leaves the new leader's name empty, because the promotion
		 * happened in the remote cluster. */
		json_array_append_new(
			row, json_string(srv->probe.facts.in_recovery ? "" : srv->g->welcome.name));
	}
	return row;
}

void keys_history(struct server *srv)
{
	int64_t tli = srv->probe.facts.valid ? srv->probe.facts.timeline : 0;
	json_auto_t *list = json_array();
	if (tli > 1 && srv->history_tli != tli)
		return; /* the history file has not been read yet; a later HA cycle retries */
	static struct history_row rows[LIMIT_HISTORY];
	unsigned count = tli > 1 ? history_fill(srv->history, srv->history_count, tli,
					   srv->store->c->history, srv->store->c->history_count,
					   rows, LIMIT_HISTORY)
				 : 0;
	for (unsigned i = 0; i < count; i++)
		json_array_append_new(
			list, history_row_json(srv, &rows[i], rows[i].timeline == tli - 1));
	while (srv->g->set.max_timelines_history > 0 &&
		json_array_size(list) > (size_t)srv->g->set.max_timelines_history)
		json_array_remove(list, 0);
	AUTO_FREE char *text = json_compact(list);
	if (text == NULL || decode_same(text, srv->store->c->history_json))
		return;
	struct dcs_op op = { .kind = DCS_SET_HISTORY, .value = text, .leader_only = true };
	store_submit(srv->store, &op);
}
