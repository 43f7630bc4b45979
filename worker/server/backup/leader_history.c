/* See leader_history.h. */
#include "worker/server/backup/leader_history.h"

#include <string.h>
#include <sys/param.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/postgres/operations/wal/archive.h"
#include "worker/server/backup/backup.h"

#define FILES_MS       30000
#define LOOK_EVERY_MS  10000
#define ROW_BYTES      40
#define WRITE_AGAIN_MS 1000

static bool is_primary_of_cluster(const struct member *m)
{
	return member_reports_leading(m) && !str_eq(m->role, "standby_leader");
}

/* The snapshot alone is no proof of the key, because it may be older than the lease. */
static enum archive_role role_of(const struct server *srv)
{
	const struct cluster *c = srv->store->c;
	const struct pg_sql *f = &srv->probe.facts;
	if (cluster_unlocked(c))
		return ARCHIVE_NO_PRIMARY;
	if (!str_eq(c->leader, srv->pg.name))
		return is_primary_of_cluster(cluster_leader_peek(c)) ? ARCHIVE_ANOTHER_LEADS
								     : ARCHIVE_NO_PRIMARY;
	enum ha_lock lock = keeper_lock(&srv->store->keeper, clock_boot_ms());
	if (lock != LOCK_HELD && lock != LOCK_UNCERTAIN)
		return ARCHIVE_NO_PRIMARY;
	return f->valid && !f->in_recovery && f->timeline > 0 && !srv->g->set.standby_cluster
		       ? ARCHIVE_LEADS
		       : ARCHIVE_HOLDS_KEY;
}

/* What the last leader has reported stays in effect until the next one has read the archive. */
static void find_false_segment(const struct server *srv, struct history_summary *out)
{
	const struct backup *b = srv->backup;
	const struct member *leader = cluster_leader_peek(srv->store->c);
	const char *name = b->history.written.false_from;
	bool reported = out->role == ARCHIVE_ANOTHER_LEADS && leader->json != NULL &&
			strstr(leader->json, FALSE_SEGMENT_FIELD) != NULL;
	json_auto_t *key = reported ? json_read_str(leader->json) : NULL;
	if (reported || (out->role == ARCHIVE_ANOTHER_LEADS && leader->last_backup_s != 0))
		name = json_path_or_empty(key, "backup." FALSE_SEGMENT_FIELD);
	else if (out->role == ARCHIVE_LEADS && b->seen.as_primary && b->seen.known)
		name = b->seen.false_segment;
	utf8_copy(out->false_from, sizeof(out->false_from), name);
}

/* After pgregentctl stop, the leader continues its timeline at its shutdown checkpoint (X203). The
 * archive has that segment already only if the machines have returned to snapshots. So standbys do
 * not fetch it or a later one, until the leader has read the archive and reported what is false. */
static void find_unwritten_segment(const struct server *srv, struct history_summary *out)
{
	const struct cluster *c = srv->store->c;
	const struct pg_control *k = &srv->files.control;
	if (out->role == ARCHIVE_ANOTHER_LEADS && cluster_leader_peek(c)->last_backup_s != 0)
		return;
	if (out->role != ARCHIVE_ANOTHER_LEADS && srv->g->mem->stop.leader[0] != '\0' &&
		c->last_leader_stopped && k->valid)
		archive_segment_name(out->unwritten_from, (uint32_t)out->timeline, c->last_lsn,
			k->wal_segment_size);
	else
		memcpy(out->unwritten_from, srv->backup->history.written.unwritten_from,
			sizeof(out->unwritten_from));
}

/* The leader's member key is ahead of /history just after a promotion. Other members' keys do not
 * count, because a server that was promoted by hand reports its timeline there. */
static void summarize(const struct server *srv, struct history_summary *out)
{
	const struct cluster *c = srv->store->c;
	const struct member *leader = cluster_leader_peek(c);
	memset(out, 0, sizeof(*out));
	out->role = role_of(srv);
	find_false_segment(srv, out);
	if (out->role == ARCHIVE_LEADS) {
		out->timeline = srv->probe.facts.timeline;
		memcpy(out->system_id, srv->system_id, sizeof(out->system_id));
		return;
	}
	if (cluster_init_valid(c))
		memcpy(out->system_id, c->init, sizeof(out->system_id));
	out->timeline = cluster_timeline(c) > 1 ? cluster_timeline(c) : 1;
	if (out->role == ARCHIVE_ANOTHER_LEADS && leader->timeline > out->timeline)
		out->timeline = leader->timeline;
	find_unwritten_segment(srv, out);
	out->reserved = cluster_status_timeline(c);
	out->row_count = c->history_valid ? c->history_count : 0;
	for (unsigned i = 0; i < out->row_count; i++)
		out->row_digest = out->row_digest * 31 + c->history[i].lsn;
}

static bool write_summary(struct server *srv, const struct history_summary *s)
{
	AUTO(buf) rows = BUF_INIT(LIMIT_HISTORY * ROW_BYTES);
	struct err err = ERR_INIT;
	for (unsigned i = 0; i < s->row_count; i++) {
		char lsn[20];
		str_from_lsn(srv->store->c->history[i].lsn, lsn);
		buf_addf(&rows, "%lld\t%s\n", (long long)srv->store->c->history[i].timeline, lsn);
	}
	json_auto_t *doc = json_pack("{s:s,s:I,s:I,s:i,s:s,s:s,s:s}", GATE_FIELD_SYSTEM_ID,
		s->system_id, GATE_FIELD_TIMELINE, (json_int_t)s->timeline, GATE_FIELD_RESERVED,
		(json_int_t)s->reserved, GATE_FIELD_ROLE, (int)s->role, GATE_FIELD_ROWS,
		buf_str(&rows), GATE_FIELD_FALSE_FROM, s->false_from, GATE_FIELD_UNWRITTEN_FROM,
		s->unwritten_from);
	AUTO_FREE char *text = doc != NULL && !rows.failed ? json_compact(doc) : NULL;
	if (text != NULL && runfile_write(srv->g->welcome.runtime_dir, LEADER_HISTORY_FILE, text,
				    strlen(text), &err) == ERR_OK)
		return true;
	turn_note(srv->g, LOG_ERROR, "could not write " LEADER_HISTORY_FILE ": %s",
		text != NULL ? err.text : "out of memory");
	return false;
}

static void on_local_history(struct host *h, const struct host_reply *r, void *arg)
{
	struct backup *b = arg;
	(void)h;
	b->history.asking = false;
	b->history.local_foreign =
		r->code == ANSWER_OK && r->data_len > 0 ? b->history.asked_timeline : 0;
}

/* PostgreSQL keeps the history file of the latest timeline that any restore_command gives it, also
 * if it cannot follow that timeline. Without a leader, the DCS may be older than the data. */
static void look_for_local_history(struct server *srv, const struct history_summary *s)
{
	struct backup *b = srv->backup;
	const struct pg_control *k = &srv->files.control;
	int64_t next = MAX(s->timeline, s->reserved) + 1;
	bool applies = s->role == ARCHIVE_ANOTHER_LEADS ||
		       (s->role != ARCHIVE_LEADS && k->valid && pg_control_timeline(k) < next);
	applies &= !srv->g->set.standby_cluster && str_eq(s->system_id, srv->system_id) &&
		   !store_failing(srv->store, clock_boot_ms()) &&
		   (!srv->probe.facts.valid || srv->probe.facts.has_restore_command ||
			   b->history.local_foreign != 0);
	if (!applies || b->history.local_foreign != next)
		b->history.local_foreign = 0;
	if (!applies || b->history.asking || clock_boot_ms() < b->history.ask_ms ||
		!srv->host.told || srv->task == TASK_PROMOTE)
		return;
	b->history.asking = true;
	b->history.asked_timeline = next;
	b->history.ask_ms = clock_boot_ms() + LOOK_EVERY_MS;
	host_files(&srv->host, FILES_HISTORY, 0, 0, 0, (uint64_t)next, NULL, 0, FILES_MS,
		on_local_history, b);
}

/* A worker that knows nothing leaves the file of the previous one. */
void leader_history_follow(struct server *srv)
{
	struct backup *b = srv->backup;
	struct history_summary now;
	if (!srv->store->fresh)
		return;
	summarize(srv, &now);
	if (now.system_id[0] == '\0')
		return;
	look_for_local_history(srv, &now);
	if (!backup_configured(srv) || clock_boot_ms() < b->history.retry_ms ||
		memcmp(&now, &b->history.written, sizeof(now)) == 0)
		return;
	if (write_summary(srv, &now))
		memcpy(&b->history.written, &now, sizeof(now));
	else
		b->history.retry_ms = clock_boot_ms() + WRITE_AGAIN_MS;
}

int64_t leader_history_unknown_timeline(const struct server *srv)
{
	AUTO(buf) text = BUF_INIT(LIMIT_PATH);
	struct err err = ERR_INIT;
	if (!backup_configured(srv) || runfile_read(srv->g->welcome.runtime_dir,
					       UNKNOWN_TIMELINES_FILE, &text, &err) != ERR_OK)
		return 0;
	json_auto_t *doc = json_read_str(buf_str(&text));
	return str_eq(json_path_str(doc, GATE_FIELD_SYSTEM_ID), srv->system_id)
		       ? json_path_int(doc, GATE_FIELD_LAST)
		       : 0;
}
