/* What others may see of this member: the shared page for api, and the member key in the store.
 * Worker process. */
#include "worker/publish/publish.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/load/dynamic.h"
#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/core/killtree.h"
#include "common/core/log.h"
#include "common/core/ipc/shm_layout.h"
#include "common/core/str.h"
#include "common/dcs/decode.h"
#include "common/dcs/forecast_key.h"
#include "common/dcs/forgotten_key.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/dcs/restore_key.h"
#include "common/ext/dns.h"
#include "common/ext/http.h"
#include "common/ext/json.h"
#include "common/model/may_lead.h"
#include "common/status/intent.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/ha/cluster_ops/restore.h"
#include "worker/server/backup/verification.h"
#include "worker/server/health/checksums.h"
#include "worker/server/health/database_check.h"
#include "worker/server/health/disk_watch.h"
#include "worker/server/health/hang.h"
#include "worker/server/installed.h"
#include "worker/server/observe.h"
#include "worker/server/task/progress.h"
#include "worker/server/recovering.h"
#include "worker/server/health/service_checks.h"
#include "worker/server/slots/reader_slots.h"
#include "worker/server/slots/slot_report.h"
#include "worker/server/watchdog_orders.h"
#include "worker/store/keeper.h"

/* The keys of LIMIT_MEMBERS members have to fit into one document in shared memory. */
#define KEY_CONDITIONS_BYTES 900

enum err_code publish_start(struct publish *pb, struct err *err)
{
	enum err_code rc =
		shm_create(&pb->g->page, "pgregent-worker", DOC_WORKER_COUNT, LIMIT_PAGE_DOC, err);
	if (rc != ERR_OK)
		return rc;
	struct msg_page m = { .role = ROLE_WORKER, .incarnation = pb->g->welcome.incarnation };
	link_send(pb->g, MSG_PAGE, 0, &m, NULL, 0, &pb->g->page.fd, 1);
	return ERR_OK;
}

static void set(struct publish *pb, enum shm_worker_scalar index, int64_t value)
{
	shm_scalar_set(&pb->g->page, index, value);
}

static void put_text(struct publish *pb, enum shm_worker_doc doc, const char *text)
{
	struct err err = ERR_INIT;
	if (shm_doc_write(&pb->g->page, doc, text != NULL ? text : "",
		    text != NULL ? strlen(text) : 0, clock_boot_ms(), &err) == ERR_OK)
		return;
	log_error("could not publish a document for the REST API index=%d: %s", doc, err.text);
	/* The previous document would be served as if it were current. */
	if (shm_doc_write(&pb->g->page, doc, "", 0, clock_boot_ms(), &err) != ERR_OK)
		log_error("could not withdraw the previous document index=%d: %s", doc, err.text);
}

static void put_doc(struct publish *pb, enum shm_worker_doc doc, json_t *take)
{
	AUTO_FREE char *text = take != NULL ? json_python(take) : NULL;
	json_decref(take);
	put_text(pb, doc, text);
}

static json_t *cluster_head(const struct cluster *c)
{
	json_t *o = json_object();
	json_object_set_new(
		o, "leader", cluster_unlocked(c) ? json_null() : json_string(c->leader));
	if (c->sync_leader[0] != '\0') {
		json_t *voters = json_array();
		for (unsigned i = 0; i < c->sync_voter_count; i++)
			json_array_append_new(voters, json_string(c->sync_voters[i]));
		json_object_set_new(o, "sync",
			json_pack("{s:s,s:o,s:i}", "leader", c->sync_leader, "voters", voters,
				"quorum", c->sync_quorum));
	} else {
		json_object_set_new(o, "sync", json_null());
	}
	if (c->failover_present) {
		AUTO_FREE char *text = encode_failover(c->failover_leader, c->failover_candidate,
			c->failover_scheduled && !c->failover_schedule_bad ? c->failover_at_wall_us
									   : 0,
			failover_options(c->failover_allow_slot_loss, c->failover_terminates),
			c->failover_cause);
		json_object_set_new(
			o, "failover", text != NULL ? json_read_str(text) : json_null());
	} else {
		json_object_set_new(o, "failover", json_null());
	}
	json_object_set_new(o, "last_lsn", json_integer((json_int_t)c->last_lsn));
	return o;
}

/* With thousands of logical slots, a few members' reports on them would fill the document. Returns
 * the member's key without that report, or NULL if it can stay. The caller frees it. */
static char *without_slot_report(const struct cluster *c, const struct member *m)
{
	if (m->json == NULL || m->slot_count == 0 ||
		strlen(m->json) <= LIMIT_PAGE_DOC * 3 / 4 / c->member_count)
		return NULL;
	json_auto_t *key = json_read_str(m->json);
	json_object_del(key, "logical_slots");
	json_object_del(key, "slot_copies");
	return key != NULL ? json_compact(key) : NULL;
}

/* Each key of a member changes in each cycle while WAL is written. Its value was read as a JSON
 * object when it came, so it goes into the document as the text that it is. */
static void put_cluster(struct publish *pb)
{
	const struct cluster *c = pb->store->c;
	json_auto_t *head = cluster_head(c);
	json_object_set_new(
		head, "initialize", c->init_present ? json_string(c->init) : json_null());
	struct operations ops;
	operations_of(c, pb->g->set.pause, 0, &ops);
	json_object_set_new(head, "operations", operations_encode(&ops));
	if (c->config_unreadable)
		json_object_set_new(head, "config_unreadable", json_true());
	if (pb->server->citus != NULL) {
		json_object_set_new(head, "citus_group", json_integer(pb->g->set.citus_group));
		json_object_set_new(head, "other_api_urls", citus_api_urls(pb->server->citus));
	}
	AUTO_FREE char *begin = json_compact(head);
	unsigned omitted = c->members_omitted;
	AUTO(buf) doc = BUF_INIT(LIMIT_PAGE_DOC);
	const char *comma = "";
	if (begin != NULL)
		buf_addf(&doc, "%.*s,\"members\":[", (int)strlen(begin) - 1, begin);
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		json_auto_t *name = json_string(m->name);
		AUTO_FREE char *quoted = name != NULL ? json_compact(name) : NULL;
		if (quoted == NULL)
			continue; /* not UTF-8 */
		AUTO_FREE char *shorter = without_slot_report(c, m);
		const char *data = shorter != NULL ? shorter : m->json != NULL ? m->json : "{}";
		size_t frame_bytes = 64; /* around this member, and at the end of the document */
		if (doc.len + strlen(quoted) + strlen(data) + frame_bytes > LIMIT_PAGE_DOC) {
			omitted++;
			continue;
		}
		buf_addf(&doc, "%s{\"name\":%s,\"data\":%s}", comma, quoted, data);
		comma = ",";
	}
	buf_addf(&doc, "],\"members_omitted\":%u}", omitted);
	if (begin == NULL || doc.failed)
		log_error("could not publish the members for the REST API: out of memory");
	put_text(pb, DOC_CLUSTER, begin == NULL || doc.failed ? NULL : buf_str(&doc));
}

/* A node at rest shows the same snapshot for hours. How fresh it is, scalars tell. */
static void put_snapshot(struct publish *pb)
{
	uint64_t serial = pb->store->serial + citus_serial(pb->server->citus);
	if (pb->page_serial == serial)
		return;
	put_cluster(pb);
	put_text(pb, DOC_CONFIG, pb->store->c->config_valid ? pb->store->c->config_json : NULL);
	put_text(pb, DOC_HISTORY, pb->store->c->history_valid ? pb->store->c->history_json : NULL);
	put_text(pb, DOC_FAILSAFE,
		pb->store->c->failsafe_present ? pb->store->c->failsafe_json : NULL);
	pb->page_serial = serial;
}

/* Effective tags, with what this node says of itself while it must not be picked. */
static json_t *tags_of(const struct publish *pb)
{
	json_t *tags = dynamic_tags(json_object_get(pb->g->tree, "tags"));
	if (pb->view->set == NULL)
		return tags;
	if (ha_effective_nofailover(pb->view, pb->g->mem) && !pb->g->set.tags.nofailover)
		json_object_set_new(tags, "nofailover", json_true());
	/* The other members then keep no replication slot for it. */
	if (pgu_part_of(pb->view) == PGU_PART_KEPT)
		json_object_set_new(tags, "nostream", json_true());
	if ((ha_effective_nosync(pb->view, pb->g->mem) || pb->requests->rolling.nosync) &&
		!pb->g->set.tags.nosync) {
		json_object_set_new(tags, "nosync", json_true());
		json_object_set_new(tags, "sync_priority", json_integer(0));
	}
	return tags;
}

static json_t *scheduled_json(const struct publish *pb, bool with_start)
{
	const struct scheduled_restart *s = &pb->requests->scheduled;
	json_t *o = json_pack("{s:s}", "schedule", s->schedule);
	if (s->role[0] != '\0')
		json_object_set_new(o, "role", json_string(s->role));
	if (s->postgres_version[0] != '\0')
		json_object_set_new(o, "postgres_version", json_string(s->postgres_version));
	if (s->timeout_ms != 0)
		json_object_set_new(o, "timeout", json_integer(s->timeout_ms / 1000));
	if (s->restart_pending[0] != '\0')
		json_object_set_new(o, "restart_pending",
			json_loads(s->restart_pending, JSON_DECODE_ANY, NULL));
	if (with_start) {
		char text[40];
		clock_iso8601(s->postmaster_start_us, text, sizeof(text));
		json_object_set_new(o, "postmaster_start_time", json_string(text));
	}
	return o;
}

static void describe_conditions(const struct publish *pb, enum conditions_use use, json_t *out)
{
	AUTO(buf) problem = BUF_INIT(ENTRY_TEXT_BYTES);
	if (pb->conditions->count == 0)
		return;
	json_auto_t *list = conditions_stored(pb->conditions, use,
		use == CONDITIONS_MEMBER_KEY ? KEY_CONDITIONS_BYTES : SIZE_MAX);
	if (json_array_size(list) > 0)
		json_object_set(out, "conditions", list);
	if (conditions_problem(pb->conditions, &problem))
		json_object_set_new(out, "problem", json_string(buf_str(&problem)));
}

static json_t *member_doc(const struct publish *pb)
{
	json_t *o = json_pack("{s:s*}", "kubernetes_namespace", peers_namespace(pb->g->tree));
	json_auto_t *tags = tags_of(pb);
	if (json_object_size(tags) > 0)
		json_object_set(o, "tags", tags);
	json_object_set_new(o, "filter_tags", dynamic_tags(json_object_get(pb->g->tree, "tags")));
	if (pb->server->system_id[0] != '\0')
		json_object_set_new(
			o, "database_system_identifier", json_string(pb->server->system_id));
	if (pb->store->words[0] != '\0') {
		json_object_set_new(o, "store_trouble", json_string(pb->store->words));
		json_object_set_new(o, "store_trouble_code",
			json_string(reply_code_name(
				pb->store->silent ? REPLY_DCS_SILENT : REPLY_OTHER)));
	}
	if (pb->server->pg.pending_restart != NULL)
		json_object_set(o, "pending_restart_reason", pb->server->pg.pending_restart);
	if (pb->requests->scheduled.set)
		json_object_set_new(o, "scheduled_restart", scheduled_json(pb, false));
	if (pb->g->mem->timeline.diverged)
		json_object_set_new(o, "diverged", json_true());
	if (pb->server->probe.facts.valid && pb->server->probe.facts.refuses_clients)
		json_object_set_new(o, "refuses_clients", json_true());
	if (ha_repair_needed(pb->g->mem))
		json_object_set_new(o, "broken", json_true());
	requests_lasting_facts(pb->requests, o);
	disk_watch_describe(pb->server, o);
	backup_describe(pb->server, false, o);
	if (pb->server->pooler->set.section != NULL)
		json_object_set_new(o, "pooler", pooler_describe(pb->server->pooler));
	if (pb->etcd_nodes->count > 0)
		json_object_set_new(o, "etcd_nodes", etcd_nodes_describe(pb->etcd_nodes));
	hang_describe(pb->server, o);
	if (*pb->subscriptions != NULL)
		json_object_set(o, "subscriptions", *pb->subscriptions);
	if (*pb->verdict != NULL)
		json_object_set(o, "health", *pb->verdict);
	describe_conditions(pb, CONDITIONS_ALL, o);
	return o;
}

/* The last good addresses of names, for the next worker: a name server may be silent when it
 * starts. */
static void publish_names(struct publish *pb)
{
	const struct dns *d = http_dns(pb->g->http);
	uint64_t generation = dns_known_generation(d);
	struct err err = ERR_INIT;
	if (generation == pb->names_generation)
		return;
	AUTO(buf) text = BUF_INIT(LIMIT_PAGE_DOC);
	dns_known_write(d, &text);
	if (text.failed || shm_doc_write(&pb->g->page, DOC_NAMES, buf_str(&text), text.len,
				   clock_boot_ms(), &err) != ERR_OK)
		log_warning(
			"addresses of names are not kept: %s", text.failed ? "too many" : err.text);
	pb->names_generation = generation;
}

void publish_take_over(struct publish *pb, struct ha_failsafe_memory *m, int fd)
{
	struct shm old = SHM_INIT;
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(LIMIT_PAGE_DOC);
	if (shm_map(&old, fd, &err) == ERR_OK) {
		heir_take(pb->store, m, &old);
		if (shm_doc_read(&old, DOC_NAMES, &text, NULL, NULL, &err) == ERR_OK)
			dns_known_read(http_dns(pb->g->http), buf_str(&text));
	}
	if (err.code != ERR_OK && err.code != ERR_NOTFOUND)
		log_warning("page of the worker before: %s", err.text);
	shm_done(&old);
	if (pb->g->page.region != NULL)
		publish_names(pb);
}

/* A supervisor that is frozen does not tell that its postmaster has ended, and the dead-man may
 * have fenced it. The rules wait for the supervisor; what is shown need not. */
static bool ended_unseen(const struct publish *pb)
{
	struct killtree_stat st;
	if (!pb->store->sup_silent || pb->server->host.pg.pid <= 1 ||
		pb->server->host.pg.state == PG_PROC_NONE)
		return false;
	if (killtree_stat((pid_t)pb->server->host.pg.pid, &st) != 0)
		return errno == ESRCH;
	return st.state == 'Z' || st.state == 'X';
}

static enum pg_state shown_state(const struct publish *pb)
{
	bool up = pb->server->pg.state == PG_STATE_RUNNING ||
		  pb->server->pg.state == PG_STATE_STARTING;
	return up && ended_unseen(pb) ? PG_STATE_CRASHED : pb->server->pg.state;
}

static bool is_bootstrapping(const struct publish *pb)
{
	return pb->g->mem->bootstrap.running && !pb->g->mem->bootstrap.publish_tried;
}

/* During a bootstrap the server still lacks its roles, and may be restarted. */
static enum pg_state listed_state(const struct publish *pb)
{
	enum pg_state state = shown_state(pb);
	return state == PG_STATE_RUNNING && is_bootstrapping(pb) ? PG_STATE_STARTING : state;
}

void publish_scalars(struct publish *pb)
{
	if (pb->g->page.region == NULL)
		return;
	const struct msg_pg_event *e = &pb->server->host.pg;
	bool failing = store_failing(pb->store, clock_boot_ms());
	set(pb, WRK_PID, getpid());
	set(pb, WRK_ROLE, pb->server->pg.role);
	set(pb, WRK_STATE, recovering_now(pb->server) ? PG_STATE_STARTING : shown_state(pb));
	set(pb, WRK_BOOTSTRAPPING, is_bootstrapping(pb));
	set(pb, WRK_PAUSED, pb->g->set.pause);
	set(pb, WRK_TTL_MS, settings_dcs_lease_ms(&pb->g->set));
	set(pb, WRK_LOOP_WAIT_MS, pb->g->set.loop_wait_ms);
	set(pb, WRK_NEXT_CYCLE_MS, pb->g->wake.next_run_ms);
	set(pb, WRK_DCS_LAST_SEEN_S, store_seen_s(pb->store));
	set(pb, WRK_CLUSTER_READ_MS,
		!pb->store->fresh || failing ? 0
		: pb->store->watch_current   ? clock_boot_ms()
					     : pb->store->ok_ms);
	set(pb, WRK_POSTMASTER_ALIVE,
		(e->state == PG_PROC_RUNNING || e->state == PG_PROC_STOPPING) && !ended_unseen(pb));
	int64_t failsafe_ms = pb->store->word_ms != 0 ? pb->store->word_ms + pb->g->set.ttl_ms : 0;
	if (pb->g->mem->failsafe.active_until_ms > failsafe_ms)
		failsafe_ms = pb->g->mem->failsafe.active_until_ms;
	set(pb, WRK_FAILSAFE_UNTIL_MS, failsafe_ms);
	set(pb, WRK_FAILSAFE_MODE, pb->g->set.failsafe_mode);
	set(pb, WRK_SYNC_MODE, pb->g->set.sync_mode);
	set(pb, WRK_STANDBY_CLUSTER, pb->g->set.standby_cluster);
	set(pb, WRK_WATCHDOG_FAILED, watchdog_failed(pb->server));
	set(pb, WRK_PENDING_RESTART, pb->server->pg.pending_restart != NULL);
	set(pb, WRK_MAX_LAG_ON_FAILOVER, pb->g->set.maximum_lag_on_failover);
	set(pb, WRK_PRIMARY_START_TIMEOUT_MS, pb->g->set.primary_start_timeout_ms);
	set(pb, WRK_LAST_LSN, (int64_t)pb->store->c->last_lsn);
	set(pb, WRK_LOGS_LOST, (int64_t)log_lost());
	set(pb, WRK_STREAM_DUE_MS, pb->settling->stream_due_ms);
	set(pb, WRK_SETTLED, pb->settling->settled && pb->settling->generation == e->generation);
	keeper_show(pb->store);
}

void publish_page(struct publish *pb)
{
	if (pb->g->page.region == NULL)
		return;
	publish_names(pb);
	publish_scalars(pb);
	/* The REST API uses the previous worker's page until this one is complete. That page is
	 * wrong once a task changes PostgreSQL, which a demotion does without the DCS. */
	pb->has_run_task |= pb->server->task != TASK_NONE;
	if (pb->store->fresh)
		put_snapshot(pb);
	else if (!heir_stands(pb->store) && !pb->has_run_task)
		return;
	put_doc(pb, DOC_MEMBER, member_doc(pb));
	set(pb, WRK_COMPLETE, 1);
}

/* "streaming" and the like, or what keeps this member apart; "" = nothing to say. */
static const char *replication_state(const struct publish *pb, char out[static HA_NOTE_LEN])
{
	const struct pg_sql *f = &pb->server->probe.facts;
	ha_replication_note(pb->g->mem, out);
	if (out[0] == '\0' && (f->receiver_streaming || f->has_restore_command))
		snprintf(out, HA_NOTE_LEN, "%s",
			f->receiver_streaming ? "streaming" : "in archive recovery");
	return out;
}

/* ---- member key ---- */

static void add_positions(const struct publish *pb, json_t *o)
{
	const struct pg_sql *f = &pb->server->probe.facts;
	bool busy = pb->server->task != TASK_NONE && pb->server->task != TASK_PROMOTE;
	bool shown = pb->server->pg.state == PG_STATE_RUNNING ||
		     pb->server->pg.state == PG_STATE_RESTARTING ||
		     pb->server->pg.state == PG_STATE_STARTING;
	if (busy || !shown || !f->valid || f->wal_end_unknown)
		return;
	json_object_set_new(o, "xlog_location", json_integer((json_int_t)pg_sql_position(f)));
	if (f->in_recovery) {
		uint64_t received =
			f->written_lsn > f->receive_lsn ? f->written_lsn : f->receive_lsn;
		if (f->replay_lsn != 0)
			json_object_set_new(
				o, "replay_lsn", json_integer((json_int_t)f->replay_lsn));
		if (received != 0)
			json_object_set_new(o, "receive_lsn", json_integer((json_int_t)received));
		char note[HA_NOTE_LEN];
		if (replication_state(pb, note)[0] != '\0')
			json_object_set_new(o, "replication_state", json_string(note));
	}
	if (observe_timeline(pb->server) != 0)
		json_object_set_new(o, "timeline", json_integer(f->timeline));
}

/* A tag that nobody has set wants a word. */
static void explain_nofailover(struct publish *pb)
{
	const char *why = pb->view->set == NULL || pb->g->set.tags.nofailover
				  ? NULL
				  : ha_nofailover_reason(pb->view, pb->g->mem);
	if (why != pb->nofailover_told)
		log_info("%s%s", why != NULL ? "this member shows the tag nofailover: " : "",
			why != NULL ? why : "this member shows the tag nofailover no longer");
	pb->nofailover_told = why;
}

/* The field "stopped" is always there: by it pgregentctl stop knows that this agent obeys. */
static void add_modes(const struct publish *pb, json_t *o)
{
	if (pb->g->set.pause)
		json_object_set_new(o, "pause", json_true());
	json_object_set_new(o, "stopped", json_boolean(pb->g->mem->stop.done));
	/* An agent that stops sends no notification, so another member must take that over. */
	if (*pb->told != NULL && !pb->view->request.shutdown)
		json_object_set(o, "notify", *pb->told);
}

/* By these fields the others decide for whom to wait in the leader race (X290, X291, X360). */
static void add_return(const struct publish *pb, json_t *o)
{
	const struct ha_timeline *t = &pb->g->mem->timeline;
	const struct member *stored = cluster_member_peek(pb->store->c, pb->g->welcome.name);
	/* A new worker may write the key before its first HA cycle has read this field from it. */
	enum returning returning =
		!t->returning_known && stored != NULL ? stored->returning : t->returning;
	if (returning != RETURNING_NO)
		json_object_set_new(o, "returning_from",
			json_string(returning == RETURNING_FROM_STOP ? "stop" : "crash"));
	if (t->streamed_from[0] != '\0')
		json_object_set_new(o, "streamed_from", json_string(t->streamed_from));
	forgotten_encode(&pb->g->mem->seen.forgotten, o);
}

static void add_vip_offer(const struct publish *pb, json_t *o)
{
	if (*pb->vip_offer != VIP_OFFER_UNKNOWN)
		json_object_set_new(o, "vip",
			json_string(*pb->vip_offer == VIP_OFFER_READY ? "ready" : "fails"));
}

static void add_software(const struct publish *pb, json_t *o)
{
	installed_describe(pb->server, o);
	if (*pb->has_commit_module)
		json_object_set_new(o, "commit_module", json_true());
	if (*pb->would_start)
		json_object_set_new(o, "would_start", json_true());
}

/* A key that is unchanged, and under this worker's lease, is written only to learn whether the DCS
 * takes writes, or takes them again. */
static bool key_is_due(const struct publish *pb, const char *text)
{
	const struct store *st = pb->store;
	const struct member *m = cluster_member_peek(st->c, pb->g->welcome.name);
	const char *session = dcs_session(st->dcs);
	return st->write_test_due || (st->refused & (1u << DCS_TOUCH_MEMBER)) != 0 || m == NULL ||
	       session[0] == '\0' || !str_eq(m->session, session) || !decode_same(m->json, text);
}

/* A member confirms a switchover only when it knows that it sorts text as the leader does. */
static void add_candidacy(const struct publish *pb, json_t *o)
{
	enum collation_fitness collation = collations_fitness(pb->server);
	json_object_set_new(o, "switchover_seen",
		json_boolean(ha_switchover_seen(pb->store->c, pb->g->welcome.name) &&
			     collation == COLLATION_FITS));
	if (collation == COLLATION_DIFFERS)
		json_object_set_new(o, "collation_differs", json_true());
	if (checksums_have_failed(pb->server))
		json_object_set_new(o, "checksum_failures", json_true());
	if (database_check_finds_lack(pb->server))
		json_object_set_new(o, "lacks_software", json_true());
	if (pb->g->mem->race.wal_damaged)
		json_object_set_new(o, "wal_damaged", json_true());
	const struct stray_timeline *stray = &pb->g->mem->stray.seen;
	if (stray->lsn != 0)
		json_object_set_new(o, "promoted_by_hand",
			json_pack("{s:I,s:I,s:I}", "timeline", (json_int_t)stray->timeline,
				"parent", (json_int_t)stray->parent, "lsn",
				(json_int_t)stray->lsn));
}

/* `pgregentctl list` prints the field "problem". Its table shows the other obstacles already. */
static void add_forecast(const struct publish *pb, json_t *o)
{
	const struct forecast *f = pb->forecast;
	bool lags = f->obstacles == LEAD_LAG;
	json_object_set_new(o, "forecast", forecast_encode(f));
	if (f->answer == FORECAST_NO && (lags || f->holds_back) &&
		json_object_get(o, "problem") == NULL)
		json_object_set_new(o, "problem",
			json_sprintf("cannot be promoted: %s",
				lags ? "it lags by more than maximum_lag_on_failover" : f->reason));
}

void publish_member(struct publish *pb)
{
	if (!pb->store->fresh || pb->store->dcs == NULL || !pb->server->peers->name_checked)
		return;
	explain_nofailover(pb);
	json_auto_t *o = json_pack("{s:s,s:s,s:s,s:s,s:s,s:s}", "conn_url", pb->server->pg.conn_url,
		"api_url", pb->g->api_url, "state", pg_state_word(listed_state(pb)), "role",
		pg_role_word(pb->server->pg.role), "version", "4.1.4", "pgregent",
		PGREGENT_VERSION);
	if (pb->server->pg.proxy_url[0] != '\0')
		json_object_set_new(o, "proxy_url", json_string(pb->server->pg.proxy_url));
	bool leads = keeper_lock(&pb->store->keeper, clock_boot_ms()) == LOCK_HELD;
	if (leads && pb->g->mem->rewind.state != REWIND_CHECKPOINT && !pb->g->set.standby_cluster)
		json_object_set_new(o, "checkpoint_after_promote", json_false());
	json_t *tags = tags_of(pb);
	if (json_object_size(tags) > 0)
		json_object_set(o, "tags", tags);
	json_decref(tags);
	if (pb->server->pg.pending_restart != NULL) {
		json_object_set_new(o, "pending_restart", json_true());
		json_object_set(o, "pending_restart_reason", pb->server->pg.pending_restart);
	}
	add_software(pb, o);
	fast_failover_describe_in_key(pb->fast_failover, o);
	add_vip_offer(pb, o);
	add_positions(pb, o);
	if (pb->g->mem->space.published_room > 0)
		json_object_set_new(o, "wal_room", json_integer(pb->g->mem->space.published_room));
	add_candidacy(pb, o);
	if (pooler_runs(pb->server->pooler))
		json_object_set_new(o, "pooler", json_true());
	if (pooler_public_port(pb->server->pooler) != 0)
		json_object_set_new(
			o, "pooler_port", json_integer(pooler_public_port(pb->server->pooler)));
	slot_report_describe(pb->server, o);
	reader_slots_describe(pb->server, o);
	if (pb->view->set != NULL && pgu_part_of(pb->view) != PGU_PART_NONE)
		json_object_set_new(o, "pg_upgrade",
			pgu_encode_part(pb->store->c->pg_upgrade.id, pgu_part_of(pb->view)));
	if (pb->view->set != NULL && restore_part_of(pb->view) != RESTORE_PART_NONE)
		json_object_set_new(o, "restore",
			restore_encode_part(pb->store->c->restore.id, restore_part_of(pb->view)));
	backup_describe(pb->server, true, o);
	verification_describe_in_key(pb->server, o);
	hang_describe(pb->server, o);
	service_checks_describe_in_key(pb->server, o);
	describe_conditions(pb, CONDITIONS_MEMBER_KEY, o);
	add_forecast(pb, o);
	progress_describe_in_key(pb->server, o);
	/* For the successor, who writes it into /history. */
	if (pb->server->stepped_down[0] != '\0' && shown_state(pb) != PG_STATE_RUNNING)
		json_object_set_new(o, "stepped_down", json_string(pb->server->stepped_down));
	if (pb->requests->scheduled.set)
		json_object_set_new(o, "scheduled_restart", scheduled_json(pb, true));
	add_modes(pb, o);
	add_return(pb, o);
	AUTO_FREE char *text = json_compact(o);
	if (text != NULL && key_is_due(pb, text))
		store_touch(pb->store, text);
}
