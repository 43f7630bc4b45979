/* See remote_primary.h. Worker process. */
#include "worker/server/remote_primary.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/task/task.h"

#define ASK_MS	       5000
#define REFUSED_MS     60000 /* each refused login is a line in the remote primary's log */
#define FRESH_MS       500
#define QUERY_MS       5000
#define RECEIVED_FIELD "wal_received_at"

struct remote_primary {
	struct server *srv;
	struct pgc conn;
	struct loop_timer timer;
	unsigned turn;	     /* selects the host */
	unsigned hosts_left; /* in this round */
	struct pg_target asked;
	int64_t asked_ms;
	bool valid, refused;
	struct remote_facts facts;
	char *slots; /* owned */
	void (*changed)(void *arg);
	void *arg;
};

/* A server in recovery returns no row. PostgreSQL keeps the consumer of a failover slot behind the
 * slots in synchronized_standby_slots, so such a slot survives the promotion of this cluster.
 * The last column says for each physical slot whether its client is no member there: a member's
 * slot is named after its application_name, see str_slot_name(). */
static const char query[] =
	"SELECT system_identifier, current_setting('server_version_num')::int / 10000,"
	" left(pg_walfile_name(pg_current_wal_lsn()), 8), pg_current_wal_flush_lsn(),"
	" (SELECT string_agg(slot_name, ' ') FROM pg_replication_slots s"
	" WHERE slot_type = 'logical' AND NOT temporary AND slot_name !~ '^pg_[0-9]+_sync_'"
	" AND (to_jsonb(s) @> '{\"failover\": true}' AND $1 = ANY (regexp_split_to_array("
	"current_setting('synchronized_standby_slots', true), '[ ,\"]+')) AND $1 <> '') IS NOT "
	"TRUE),"
	" (SELECT json_object_agg(slot_name, (translate(lower(application_name), '-.', '__')"
	" <> slot_name::text AND slot_name !~ 'u[0-9]{4}') IS TRUE) FROM pg_replication_slots"
	" LEFT JOIN pg_stat_replication ON pid = active_pid WHERE slot_type = 'physical'"
	" AND NOT temporary AND slot_name::text <> $1)"
	" FROM pg_control_system() WHERE NOT pg_is_in_recovery()";

struct remote_primary *remote_primary_new(struct server *srv)
{
	struct remote_primary *r = calloc(1, sizeof(*r));
	if (r != NULL) {
		r->srv = srv;
		pgc_init(&r->conn, &srv->g->loop, "remote primary");
	}
	return r;
}

static bool is_wanted(const struct server *srv)
{
	const struct settings *set = &srv->g->set;
	const struct cluster *c = srv->store->c;
	return set->standby_cluster && set->standby_host[0] != '\0' && srv->store->fresh &&
	       (cluster_unlocked(c) || str_eq(c->leader, srv->pg.name));
}

static bool take_row(struct remote_primary *r, const PGresult *res)
{
	struct remote_facts *f = &r->facts;
	int64_t major = 0;
	if (PQntuples(res) != 1 || PQnfields(res) != 6)
		return false;
	free(r->slots);
	f->logical_slots = r->slots = strdup(PQgetvalue(res, 0, 4));
	f->timeline = strtoll(PQgetvalue(res, 0, 2), NULL, 16);
	bool ok = r->slots != NULL && str_to_i64(PQgetvalue(res, 0, 1), &major) &&
		  str_copy(f->system_id, sizeof(f->system_id), PQgetvalue(res, 0, 0)) &&
		  str_to_lsn(PQgetvalue(res, 0, 3), &f->lsn);
	f->major = (int32_t)major;
	f->at = r->asked;
	return ok;
}

static void ask_host(struct remote_primary *r);

static void on_response(
	struct pgc *c, enum pgc_failure failure, PGresult *res, const char *text, void *arg)
{
	struct remote_primary *r = arg;
	r->valid = failure == PGC_OK && is_wanted(r->srv) && take_row(r, res);
	r->refused |= failure == PGC_REFUSED || failure == PGC_STATEMENT;
	if (failure != PGC_OK)
		log_debug("could not query the remote primary: %s", text);
	if (r->valid) {
		r->refused = false;
		json_auto_t *physical = json_read_str(PQgetvalue(res, 0, 5));
		slot_records_inherit(r->srv, r->slots, physical);
	} else {
		pgc_close(c);
		r->turn++;
	}
	if (!r->valid && --r->hosts_left > 0 && is_wanted(r->srv))
		ask_host(r);
	else if (r->changed != NULL)
		r->changed(r->arg);
}

static void ask_host(struct remote_primary *r)
{
	struct server *srv = r->srv;
	const char *args[] = { srv->g->set.standby_slot };
	struct err err = ERR_INIT;
	struct pg_target at;
	if (!task_target_of(srv, HA_TARGET_REMOTE, &at))
		return;
	pgctx_one_host(&at, r->turn);
	r->asked = at;
	bool same = r->conn.state == PGC_IDLE &&
		    str_eq(pgc_params_get(&r->conn.params, "host"), at.host) &&
		    str_eq(pgc_params_get(&r->conn.params, "port"), at.port);
	if ((!same && !pgctx_params_remote(&srv->pg, &r->conn, "rewind", "", at.host, at.port)) ||
		pgc_exec(&r->conn, query, args, 1, clock_boot_ms() + QUERY_MS, on_response, r,
			&err) != ERR_OK)
		r->valid = false;
}

static void begin_round(struct loop *l, void *arg)
{
	struct remote_primary *r = arg;
	(void)l;
	if (!is_wanted(r->srv) || pgc_busy(&r->conn))
		return;
	r->hosts_left = 1;
	for (const char *at = r->srv->g->set.standby_host; *at != '\0'; at++)
		r->hosts_left += *at == ',';
	r->asked_ms = clock_boot_ms();
	r->refused = false;
	ask_host(r);
}

void remote_primary_follow(struct server *srv, void (*changed)(void *arg), void *arg)
{
	struct remote_primary *r = srv->remote_primary;
	r->changed = changed;
	r->arg = arg;
	if (!is_wanted(srv)) {
		r->valid = false;
		loop_timer_stop(&srv->g->loop, &r->timer);
		if (r->conn.state == PGC_IDLE)
			pgc_close(&r->conn);
	} else if (r->timer.at_ms == 0 && !pgc_busy(&r->conn)) {
		loop_timer_set(&srv->g->loop, &r->timer,
			r->asked_ms == 0 ? clock_boot_ms()
					 : r->asked_ms + (r->refused ? REFUSED_MS : ASK_MS),
			begin_round, r);
	}
}

void remote_primary_refresh(struct server *srv)
{
	struct remote_primary *r = srv->remote_primary;
	if (clock_boot_ms() - r->asked_ms < (r->refused ? ASK_MS : FRESH_MS))
		return;
	loop_timer_stop(&srv->g->loop, &r->timer);
	begin_round(&srv->g->loop, r);
}

bool remote_primary_is_asked(const struct server *srv)
{
	return pgc_busy(&srv->remote_primary->conn);
}

const struct remote_facts *remote_primary_peek(const struct server *srv)
{
	return srv->remote_primary->valid ? &srv->remote_primary->facts : NULL;
}

/* ---- when WAL last arrived ---- */

int64_t remote_primary_received_s(const struct server *srv)
{
	json_auto_t *status = json_read_str(srv->store->c->status_json);
	return json_path_int(status, RECEIVED_FIELD);
}

/* The time changes only together with the LSN, so an idle cluster writes nothing. The LSN of a
 * server that does not stream also changes at a restart or a failover, when nothing arrives. */
void remote_primary_put_received(const struct server *srv, json_t *status, uint64_t lsn)
{
	uint64_t before = srv->store->c->last_lsn;
	bool arrived = srv->g->set.standby_host[0] == '\0'
			       ? lsn > before
			       : lsn != before && srv->probe.facts.receiver_streaming;
	int64_t at_s = remote_primary_received_s(srv);
	if (arrived || (at_s == 0 && srv->probe.facts.receiver_streaming))
		at_s = clock_wall_us() / 1000000;
	if (at_s != 0)
		json_object_set_new(status, RECEIVED_FIELD, json_integer(at_s));
}
