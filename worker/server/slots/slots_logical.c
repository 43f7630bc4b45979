/* Maintains the permanent logical slots. The primary creates them. A standby copies them from the
 * primary, advances them, and checks when they become safe to use after a promotion. Creating a
 * slot waits for running transactions, and advancing it reads WAL, so each has its own connection
 * and does not delay the work on physical slots. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/postgres/operations/slot_copy.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slots.h"
#include "worker/server/task/task.h"

#define CREATE_MS  30000  /* timeout; creating a slot waits for all running transactions */
#define ADVANCE_MS 600000 /* timeout; advancing a slot decodes all WAL up to the new LSN */
#define LEADER_MS  2000

/* A logical slot on this standby that is not yet known to be safe after a promotion: the primary
 * may have removed catalog rows that the slot needs. */
struct unproven {
	char name[LIMIT_SLOT_NAME];
	/* primary_xmin is this logical slot's catalog_xmin on the primary, from the first query
	 * that showed this standby's hot_standby_feedback in effect there. `seen` is false until
	 * then. */
	bool seen;
	uint32_t primary_xmin;
};

/* An invalidated slot that has been handled: a primary has logged a warning, or a standby has tried
 * to copy the slot again. */
struct invalid {
	char name[LIMIT_SLOT_NAME];
	/* The confirmed_flush_lsn of the primary's slot at the time of the warning or the copy. */
	uint64_t lsn;
	bool on_standby;
};

struct slots_logical {
	struct pgc create, advance, leader;
	char advancing[LIMIT_SLOT_NAME];
	/* Round-robin index of the next slot to advance, so that a failing slot starves no
	 * other. */
	unsigned advance_next;
	char create_error[200], advance_error[200], leader_error[200];
	/* The slots that TASK_COPY_SLOTS is to copy from the primary. */
	struct slot_to_copy copy[LIMIT_SLOTS];
	uint64_t copy_lsn[LIMIT_SLOTS]; /* LSN of each of these slots on the primary */
	unsigned copy_count;
	char again[LIMIT_SLOT_NAME]; /* slot to copy again, because it cannot be advanced */
	int64_t copy_after_ms;
	struct invalid invalid[LIMIT_SLOTS];
	unsigned invalid_count;
	/* The slots that are not yet known to be safe after a promotion. */
	struct unproven queue[LIMIT_SLOTS];
	unsigned queue_count;
	uint64_t generation; /* generation of the postmaster for which queue was filled */
	int64_t asked_ms;
	bool asking;
	/* The physical slot on the primary that receives this standby's hot_standby_feedback. */
	char own_slot[LIMIT_SLOT_NAME];
	struct pg_target target;
};

struct slots_logical *slots_logical_new(struct server *srv)
{
	struct slots_logical *l = calloc(1, sizeof(*l));
	if (l == NULL)
		return NULL;
	pgc_init(&l->create, &srv->g->loop, "slot creation");
	pgc_init(&l->advance, &srv->g->loop, "slot advance");
	pgc_init(&l->leader, &srv->g->loop, "slot readiness");
	return l;
}

/* Logs an error unless it equals the previous one in last, so that retries do not flood the log. */
static void complain(char last[static 200], const char *what, const char *name, const char *text)
{
	char line[200];
	snprintf(line, sizeof(line), "%s %s: %s", what, name, text);
	if (strcmp(line, last) == 0)
		return;
	memcpy(last, line, sizeof(line));
	log_error("%s", line);
}

/* ---- invalidated slots ---- */

static bool is_invalid(const struct server *srv, const char *name)
{
	const struct pg_slot *s = pg_sql_slot_peek(&srv->probe.facts, name);
	return s != NULL && s->logical && s->invalidated && !s->synced;
}

static bool invalid_known(const struct server *srv, const char *name, uint64_t lsn)
{
	for (unsigned i = 0; i < srv->logical->invalid_count; i++) {
		const struct invalid *known = &srv->logical->invalid[i];
		if (str_eq(known->name, name) && known->lsn == lsn)
			return true;
	}
	return false;
}

static void invalid_remember(struct server *srv, const char *name, uint64_t lsn)
{
	struct slots_logical *l = srv->logical;
	unsigned i = 0;
	while (i < l->invalid_count && !str_eq(l->invalid[i].name, name))
		i++;
	if (i == LIMIT_SLOTS || !str_copy(l->invalid[i].name, LIMIT_SLOT_NAME, name))
		return;
	l->invalid[i].lsn = lsn;
	l->invalid[i].on_standby = srv->probe.facts.in_recovery;
	l->invalid_count += i == l->invalid_count;
}

/* Removes the entries of slots that are no longer invalidated, and all entries after a promotion or
 * demotion. */
static void invalid_forget(struct server *srv)
{
	struct slots_logical *l = srv->logical;
	unsigned kept = 0;
	for (unsigned i = 0; i < l->invalid_count; i++) {
		if (is_invalid(srv, l->invalid[i].name) &&
			l->invalid[i].on_standby == srv->probe.facts.in_recovery)
			l->invalid[kept++] = l->invalid[i];
	}
	l->invalid_count = kept;
}

static void invalid_report(struct server *srv, const struct slots_plan *plan)
{
	char lsn[20];
	for (unsigned i = 0; i < plan->count; i++) {
		const char *name = plan->slot[i].name;
		const struct pg_slot *s = pg_sql_slot_peek(&srv->probe.facts, name);
		if (s == NULL || !is_invalid(srv, name) ||
			invalid_known(srv, name, s->confirmed_flush_lsn))
			continue;
		invalid_remember(srv, name, s->confirmed_flush_lsn);
		str_from_lsn(s->confirmed_flush_lsn, lsn);
		log_warning(
			"logical replication slot %s was invalidated: its consumer cannot get the "
			"changes after %s. The slot is kept so that the consumer fails. Run "
			"SELECT pg_drop_replication_slot('%s') to have it recreated, and give the "
			"consumer a new snapshot",
			name, lsn, name);
	}
}

/* ---- on the primary ---- */

static void on_created(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)c;
	if (f != PGC_OK) {
		complain(srv->logical->create_error, "Failed to create logical replication", "slot",
			text);
		return;
	}
	srv->logical->create_error[0] = '\0';
	/* No row means that the slot already existed. The next HA cycle will see it. */
	if (PQntuples(res) == 0)
		return;
	slots_look_again(srv);
	probe_ask(&srv->probe);
	turn_want(srv->g, "slot created"); /* standbys need the slot's LSN in /status */
}

/* Creates one missing logical slot. A slot that the cluster once had and has lost is not recreated,
 * so that its consumer fails instead of silently skipping changes. */
static void create_one(struct server *srv, const struct slots_plan *plan)
{
	struct err err = ERR_INIT;
	for (unsigned i = 0; i < plan->count && !pgc_busy(&srv->logical->create); i++) {
		const struct slot_wanted *want = &plan->slot[i];
		if (!want->logical || pg_sql_slot_peek(&srv->probe.facts, want->name) != NULL ||
			slot_records_lost_peek(srv, want->name) != NULL)
			continue;
		const char *args[] = { want->name, want->plugin };
		log_line(srv->logical->create_error[0] == '\0' ? LOG_INFO : LOG_DEBUG,
			"creating logical replication slot %s in %s", want->name, want->database);
		if (!pgctx_params_local_in(&srv->pg, &srv->logical->create, want->database) ||
			pgc_exec(&srv->logical->create,
				"SELECT pg_catalog.pg_create_logical_replication_slot($1, $2)"
				" WHERE NOT EXISTS (SELECT 1 FROM pg_catalog.pg_replication_slots"
				" WHERE slot_name = $1)",
				args, 2, clock_boot_ms() + CREATE_MS, on_created, srv,
				&err) != ERR_OK)
			complain(srv->logical->create_error, "logical slot", want->name, err.text);
	}
}

/* ---- on a standby: advance ---- */

static void on_advanced(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)res;
	if (f == PGC_OK) {
		srv->logical->advance_error[0] = '\0';
		slots_look_again(srv);
		probe_ask(&srv->probe);
		return;
	}
	complain(srv->logical->advance_error, "Failed to advance logical replication slot",
		srv->logical->advancing, text);
	/* If a WAL file is missing (58P01) or the slot is invalidated (55000), the slot must be
	 * copied from the primary again. */
	if (strcmp(c->sqlstate, "58P01") == 0 || strcmp(c->sqlstate, "55000") == 0)
		memcpy(srv->logical->again, srv->logical->advancing, sizeof(srv->logical->again));
}

/* A standby's slot is never advanced past the LSN that the consumer confirmed on the primary, nor
 * past the local replay LSN (S19). */
static uint64_t advance_to(const struct server *srv, const struct slot_wanted *want)
{
	uint64_t replayed = srv->probe.facts.replay_lsn;
	return want->lsn < replayed ? want->lsn : replayed;
}

static void advance_one(struct server *srv, const struct slots_plan *plan)
{
	struct err err = ERR_INIT;
	char lsn[20];
	for (unsigned n = 0; n < plan->count && !pgc_busy(&srv->logical->advance); n++) {
		const struct slot_wanted *want =
			&plan->slot[srv->logical->advance_next++ % plan->count];
		const struct pg_slot *s =
			want->logical ? pg_sql_slot_peek(&srv->probe.facts, want->name) : NULL;
		if (s == NULL || !s->logical || s->synced || s->failover || s->active ||
			s->invalidated || s->confirmed_flush_lsn >= advance_to(srv, want))
			continue;
		str_from_lsn(advance_to(srv, want), lsn);
		const char *args[] = { want->name, lsn };
		memcpy(srv->logical->advancing, want->name, sizeof(srv->logical->advancing));
		if (!pgctx_params_local_in(&srv->pg, &srv->logical->advance, want->database) ||
			pgc_exec(&srv->logical->advance,
				"SELECT pg_catalog.pg_replication_slot_advance($1, $2::pg_lsn)",
				args, 2, clock_boot_ms() + ADVANCE_MS, on_advanced, srv,
				&err) != ERR_OK)
			complain(srv->logical->advance_error, "logical slot", want->name, err.text);
	}
}

/* ---- on a standby: choosing the slots to copy ---- */

static void list_copies(struct server *srv, const struct slots_plan *plan)
{
	unsigned before = srv->logical->copy_count;
	srv->logical->copy_count = 0;
	for (unsigned i = 0; i < plan->count; i++) {
		const struct slot_wanted *want = &plan->slot[i];
		/* Replace an invalidated slot by a new copy from the primary, but try only once for
		 * each LSN of the primary's slot. If that slot is invalidated too, its LSN stays
		 * the same, and further attempts would be useless. */
		bool invalid = is_invalid(srv, want->name);
		bool again = invalid ? !invalid_known(srv, want->name, want->lsn)
				     : str_eq(srv->logical->again, want->name);
		/* If want->lsn is 0, the primary does not have the slot, so there is nothing to
		 * copy. */
		if (!want->logical || want->lsn == 0 ||
			(pg_sql_slot_peek(&srv->probe.facts, want->name) != NULL && !again))
			continue;
		struct slot_to_copy *c = &srv->logical->copy[srv->logical->copy_count];
		c->invalid_here = invalid;
		srv->logical->copy_lsn[srv->logical->copy_count] = want->lsn;
		if (str_copy(c->name, sizeof(c->name), want->name) &&
			str_copy(c->database, sizeof(c->database), want->database) &&
			str_copy(c->plugin, sizeof(c->plugin), want->plugin))
			srv->logical->copy_count++;
	}
	if (before == 0 && srv->logical->copy_count > 0)
		turn_want(srv->g, "logical slots to copy");
}

unsigned slots_to_copy(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	return f->valid && f->in_recovery && clock_boot_ms() >= srv->logical->copy_after_ms
		       ? srv->logical->copy_count
		       : 0;
}

void slots_copy_begin(struct server *srv, struct seq_copy_slots *s)
{
	memcpy(s->want, srv->logical->copy, sizeof(s->want));
	s->count = srv->logical->copy_count;
	for (unsigned i = 0; i < s->count; i++)
		invalid_remember(srv, s->want[i].name, srv->logical->copy_lsn[i]);
}

/* Even a failed copy may restart PostgreSQL, so the next attempt waits for loop_wait, as in
 * Patroni. */
void slots_copy_ended(struct server *srv)
{
	srv->logical->copy_count = 0;
	srv->logical->again[0] = '\0';
	srv->logical->copy_after_ms = clock_boot_ms() + srv->g->set.loop_wait_ms;
}

/* ---- on a standby: checking that slots are safe after a promotion ---- */

/* Compares transaction IDs modulo 2^32, because they wrap around. */
static bool xid_at_or_before(uint32_t a, uint32_t b)
{
	return (int32_t)(a - b) <= 0;
}

static void queue_new(struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	if (srv->logical->generation == srv->host.pg.generation)
		return;
	srv->logical->generation = srv->host.pg.generation;
	srv->logical->queue_count = 0;
	for (unsigned i = 0; i < f->slot_count && srv->logical->queue_count < LIMIT_SLOTS; i++) {
		const struct pg_slot *s = &f->slots[i];
		if (!s->logical || s->failover || s->invalidated || slots_ignored(&srv->g->set, s))
			continue;
		struct unproven *u = &srv->logical->queue[srv->logical->queue_count++];
		*u = (struct unproven){ .seen = false };
		memcpy(u->name, s->name, sizeof(u->name));
	}
}

/* Dequeues each unproven slot that is now safe to use after a promotion. The primary keeps catalog
 * rows for this standby from held_xmin on, as hot_standby_feedback has requested. primary_xmin is
 * the slot's catalog_xmin on the primary when that feedback was first seen in effect, so older rows
 * may be gone. A slot is safe if primary_xmin <= held_xmin <= the local copy's catalog_xmin. */
static void prove(struct server *srv, uint32_t held_xmin)
{
	unsigned left = 0;
	for (unsigned i = 0; i < srv->logical->queue_count; i++) {
		const struct unproven *u = &srv->logical->queue[i];
		const struct pg_slot *s = pg_sql_slot_peek(&srv->probe.facts, u->name);
		if (s == NULL || !s->logical)
			continue;
		if (u->seen && xid_at_or_before(u->primary_xmin, held_xmin) &&
			xid_at_or_before(held_xmin, (uint32_t)s->catalog_xmin))
			log_info("Logical slot %s is safe to be used after a failover", u->name);
		else
			srv->logical->queue[left++] = *u;
	}
	srv->logical->queue_count = left;
}

static struct unproven *queued(struct server *srv, const char *name)
{
	for (unsigned i = 0; i < srv->logical->queue_count; i++) {
		if (strcmp(srv->logical->queue[i].name, name) == 0)
			return &srv->logical->queue[i];
	}
	return NULL;
}

static void on_xmins(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)c;
	srv->logical->asking = false;
	if (f != PGC_OK) {
		complain(srv->logical->leader_error, "Failed to check physical slot on the primary",
			srv->logical->own_slot, text);
		return;
	}
	bool there = false;
	uint64_t held = 0, xmin;
	for (int i = 0; i < PQntuples(res); i++) {
		if (strcmp(PQgetvalue(res, i, 0), srv->logical->own_slot) != 0)
			continue;
		there = true;
		if (!PQgetisnull(res, i, 1) && !str_to_u64(PQgetvalue(res, i, 1), &held))
			held = 0;
	}
	if (!there) {
		complain(srv->logical->leader_error, "Physical slot", srv->logical->own_slot,
			"does not exist on the primary");
		return;
	}
	if (held == 0) {
		complain(srv->logical->leader_error, "Physical slot", srv->logical->own_slot,
			"holds no catalog_xmin on the primary: not streaming, or "
			"hot_standby_feedback is off (postgresql.auto.conf?)");
		return;
	}
	srv->logical->leader_error[0] = '\0';
	for (int i = 0; i < PQntuples(res); i++) {
		struct unproven *u = queued(srv, PQgetvalue(res, i, 0));
		if (u == NULL || u->seen || PQgetisnull(res, i, 1) ||
			!str_to_u64(PQgetvalue(res, i, 1), &xmin))
			continue;
		u->seen = true;
		u->primary_xmin = (uint32_t)xmin;
	}
	prove(srv, (uint32_t)held);
}

static void on_leader_found(const struct dns_answer *a, void *arg)
{
	struct server *srv = arg;
	struct err err = ERR_INIT;
	AUTO(buf) names = BUF_INIT(LIMIT_SLOTS * (LIMIT_SLOT_NAME + 1) + LIMIT_SLOT_NAME + 16);
	srv->logical->asking = false;
	if (a->count == 0 || pgc_busy(&srv->logical->leader))
		return;
	buf_addf(&names, "{%s", srv->logical->own_slot);
	for (unsigned i = 0; i < srv->logical->queue_count; i++)
		buf_addf(&names, ",%s", srv->logical->queue[i].name);
	buf_adds(&names, "}");
	const char *args[] = { buf_str(&names) };
	char hostaddr[DNS_LIST_LEN];
	dns_list(a, hostaddr);
	if (names.failed || !pgctx_params_remote(&srv->pg, &srv->logical->leader, "rewind",
				    hostaddr, srv->logical->target.host, srv->logical->target.port))
		return;
	srv->logical->asking =
		pgc_exec(&srv->logical->leader,
			"SELECT slot_name, catalog_xmin::text::bigint"
			" FROM pg_catalog.pg_get_replication_slots()"
			" WHERE NOT pg_catalog.pg_is_in_recovery()"
			" AND slot_name = ANY($1::pg_catalog.name[])",
			args, 1, clock_boot_ms() + LEADER_MS, on_xmins, srv, &err) == ERR_OK;
}

static void check_readiness(struct server *srv, const struct slots_in *in)
{
	int64_t now_ms = clock_boot_ms();
	queue_new(srv);
	if (srv->logical->queue_count == 0 || srv->logical->asking || in->leader[0] == '\0' ||
		now_ms - srv->logical->asked_ms < srv->g->set.loop_wait_ms)
		return;
	if (!slots_name_on_primary(in, in->me, srv->logical->own_slot) ||
		!task_target_of(srv, in->leader, &srv->logical->target) ||
		srv->logical->target.kind != TARGET_MEMBER)
		return;
	srv->logical->asked_ms = now_ms;
	srv->logical->asking = true;
	dns_lookup(http_dns(srv->g->http), srv->logical->target.host, on_leader_found, srv);
}

void slots_promoting(struct server *srv)
{
	AUTO(buf) names = BUF_INIT(2000);
	for (unsigned i = 0; i < srv->logical->queue_count; i++)
		buf_addf(&names, "%s%s", i > 0 ? ", " : "", srv->logical->queue[i].name);
	if (srv->logical->queue_count > 0)
		log_warning("Logical replication slots that might be unsafe to use after promote: "
			    "%s",
			names.failed ? "(many)" : buf_str(&names));
	srv->logical->queue_count = srv->logical->copy_count = 0;
	pgc_close(&srv->logical->advance);
}

void slots_logical_sync(
	struct server *srv, const struct slots_in *in, const struct slots_plan *plan)
{
	invalid_forget(srv);
	if (!srv->probe.facts.in_recovery) {
		invalid_report(srv, plan);
		srv->logical->queue_count = srv->logical->copy_count = 0;
		if (slot_records_current(srv))
			create_one(srv, plan);
		return;
	}
	check_readiness(srv, in);
	advance_one(srv, plan);
	list_copies(srv, plan);
}
