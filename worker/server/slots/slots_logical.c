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
#include "common/model/by_name.h"
#include "worker/postgres/operations/clone/slot_copy.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slots.h"
#include "worker/server/task/task.h"

#define CREATE_MS    30000  /* timeout; creating a slot waits for all running transactions */
#define ADVANCE_MS   600000 /* timeout; advancing a slot decodes all WAL up to the new LSN */
#define LEADER_MS    2000
#define MANY_SLOTS   16
#define CREATE_BATCH 32 /* slots of one statement */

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

/* A round over the plan. It begins where the last one stopped, so a failing slot starves no other.
 */
struct round {
	unsigned next, left;
	bool changed;
};

struct failure {
	char name[LIMIT_SLOT_NAME];
	char text[200];
	bool needs_copy; /* it cannot be advanced, so it is copied again */
};

struct slots_logical {
	struct pgc create, advance, leader;
	char advancing[LIMIT_SLOT_NAME];
	char creating[LIMIT_SLOT_NAME];
	struct round create_round, advance_round;
	char leader_error[200];
	/* The slots whose last creation or advance failed. These arrays are those of by_name.h. */
	struct failure *failures;
	unsigned failure_count;
	/* The slots that TASK_COPY_SLOTS is to copy from the primary, and those that it is copying.
	 */
	struct slot_to_copy *copy, *copying;
	unsigned copy_count;
	int64_t copy_after_ms;
	unsigned uncreated; /* logical slots that the primary lacked at the last check */
	struct invalid *invalid;
	unsigned invalid_count;
	/* The slots that are not yet known to be safe after a promotion. */
	struct unproven *queue;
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

static void slot_failed(struct server *srv, const char *what, const char *name, const char *text)
{
	struct failure *f = BY_NAME_PUT(srv->logical->failures, srv->logical->failure_count, name);
	if (f != NULL)
		complain(f->text, what, name, text);
}

static struct failure *failure_of(const struct server *srv, const char *name)
{
	return BY_NAME_FIND(srv->logical->failures, srv->logical->failure_count, name);
}

static void forget_failures(struct server *srv, const struct slots_plan *plan)
{
	struct slots_logical *l = srv->logical;
	unsigned kept = 0;
	for (unsigned i = 0; i < l->failure_count; i++) {
		if (l->failures[i].text[0] != '\0' &&
			slots_plan_find(plan, l->failures[i].name) != NULL)
			l->failures[kept++] = l->failures[i];
	}
	l->failure_count = kept;
}

static void slot_succeeded(struct server *srv, const char *name)
{
	struct failure *f = failure_of(srv, name);
	if (f != NULL)
		f->text[0] = '\0';
}

/* Returns the next logical slot of the round, or NULL at its end or if the plan is outdated. */
static const struct slot_wanted *round_next(const struct server *srv, struct round *r)
{
	const struct slots_plan *plan = slots_plan_peek(srv);
	while (plan != NULL && plan->count > 0 && r->left > 0) {
		r->left--;
		r->next = (r->next + 1) % plan->count;
		if (plan->slot[r->next].logical)
			return &plan->slot[r->next];
	}
	return NULL;
}

/* Returns whether the round has changed a slot. The slots are then queried again. */
static bool round_end(struct server *srv, struct round *r)
{
	if (!r->changed)
		return false;
	r->changed = false;
	slots_look_again(srv);
	probe_ask(&srv->probe);
	return true;
}

/* ---- invalidated slots ---- */

static bool is_invalid(const struct server *srv, const char *name)
{
	const struct pg_slot *s = pg_sql_slot_peek(&srv->probe.facts, name);
	return s != NULL && s->logical && s->invalidated && !s->synced;
}

static bool invalid_known(const struct server *srv, const char *name, uint64_t lsn)
{
	const struct invalid *known =
		BY_NAME_FIND(srv->logical->invalid, srv->logical->invalid_count, name);
	return known != NULL && known->lsn == lsn;
}

static void invalid_remember(struct server *srv, const char *name, uint64_t lsn)
{
	struct invalid *known =
		BY_NAME_PUT(srv->logical->invalid, srv->logical->invalid_count, name);
	if (known == NULL)
		return;
	known->lsn = lsn;
	known->on_standby = srv->probe.facts.in_recovery;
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
			"logical replication slot %s was invalidated: its consumer cannot get the changes after %s. The slot is kept so that the consumer fails. "
			"Run SELECT pg_drop_replication_slot('%s') to have it recreated, and give the consumer a new snapshot",
			name, lsn, name);
	}
}

/* ---- on the primary ---- */

static bool create_next(struct server *srv);

static void on_created(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	struct slots_logical *l = srv->logical;
	(void)c;
	if (f == PGC_OK)
		slot_succeeded(srv, l->creating);
	else
		slot_failed(srv, "Failed to create logical replication slot", l->creating, text);
	/* No row means that the slot already existed. The next HA cycle will see it. */
	l->create_round.changed |= f == PGC_OK && PQntuples(res) > 0;
	/* A failure ends the round, or each HA cycle could open a connection for every slot. */
	if ((f != PGC_OK || !create_next(srv)) && round_end(srv, &l->create_round))
		turn_want(srv->g, "slot created"); /* standbys need the slot's LSN in /status */
}

static bool is_missing(const struct server *srv, const struct slot_wanted *want)
{
	return pg_sql_slot_peek(&srv->probe.facts, want->name) == NULL &&
	       slot_records_lost_peek(srv, want->name) == NULL;
}

/* Lists `first` and the like slots that follow it. A round ends at each new list of the slots, so
 * with one slot for each statement most of the time would go into those lists. A slot that has
 * failed is tried alone. */
static void list_batch(struct server *srv, const struct slot_wanted *first, struct buf *names)
{
	struct round *round = &srv->logical->create_round, ahead = *round;
	const struct slot_wanted *want = first;
	for (unsigned count = 1;; count++) {
		log_line(failure_of(srv, want->name) == NULL ? LOG_INFO : LOG_DEBUG,
			"creating logical replication slot %s in %s", want->name, want->database);
		buf_addf(names, "%s%s", count > 1 ? "," : "", want->name);
		*round = ahead;
		want = round_next(srv, &ahead);
		if (count == CREATE_BATCH || want == NULL || !is_missing(srv, want) ||
			failure_of(srv, first->name) != NULL ||
			failure_of(srv, want->name) != NULL ||
			!str_eq(want->database, first->database) ||
			!str_eq(want->plugin, first->plugin))
			return;
	}
}

/* Creates the next missing logical slots, and returns true if a statement was sent. A slot that the
 * cluster once had and has lost is not recreated, so that its consumer fails instead of silently
 * skipping changes. */
static bool create_next(struct server *srv)
{
	struct slots_logical *l = srv->logical;
	struct err err = ERR_INIT;
	const struct slot_wanted *want;
	while (slot_records_current(srv) && (want = round_next(srv, &l->create_round)) != NULL) {
		AUTO(buf) names = BUF_INIT(CREATE_BATCH * LIMIT_SLOT_NAME + 1);
		if (!is_missing(srv, want))
			continue;
		list_batch(srv, want, &names);
		const char *args[] = { buf_str(&names), want->plugin };
		memcpy(l->creating, want->name, sizeof(l->creating));
		if (pgctx_params_local_in(&srv->pg, &l->create, want->database) &&
			pgc_exec(&l->create,
				"SELECT pg_catalog.pg_create_logical_replication_slot(n::name, $2)"
				" FROM pg_catalog.unnest(pg_catalog.string_to_array($1, ',')) n"
				" WHERE n NOT IN (SELECT slot_name::text FROM "
				"pg_catalog.pg_replication_slots)",
				args, 2, clock_boot_ms() + CREATE_MS, on_created, srv,
				&err) == ERR_OK)
			return true;
		slot_failed(srv, "logical slot", want->name, err.text);
	}
	return false;
}

/* ---- on a standby: advance ---- */

static bool advance_next(struct server *srv);

static void on_advanced(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct server *srv = arg;
	(void)res;
	srv->logical->advance_round.changed |= f == PGC_OK;
	if (f == PGC_OK) {
		slot_succeeded(srv, srv->logical->advancing);
		if (!advance_next(srv))
			round_end(srv, &srv->logical->advance_round);
		return;
	}
	slot_failed(
		srv, "Failed to advance logical replication slot", srv->logical->advancing, text);
	/* If a WAL file is missing (58P01) or the slot is invalidated (55000), the slot must be
	 * copied from the primary again. */
	struct failure *failure = failure_of(srv, srv->logical->advancing);
	bool copy = str_eq(c->sqlstate, "58P01") || str_eq(c->sqlstate, "55000");
	if (failure != NULL)
		failure->needs_copy = copy;
	/* The round then goes on, so that one restart copies all such slots. */
	if (!copy || !advance_next(srv))
		round_end(srv, &srv->logical->advance_round);
}

/* A standby's slot is never advanced past the LSN that the consumer confirmed on the primary, nor
 * past the local replay LSN (S19). */
static uint64_t advance_to(const struct server *srv, const struct slot_wanted *want)
{
	uint64_t replayed = srv->probe.facts.replay_lsn;
	return want->lsn < replayed ? want->lsn : replayed;
}

/* Returns true if a statement was sent. */
static bool advance_next(struct server *srv)
{
	struct slots_logical *l = srv->logical;
	struct err err = ERR_INIT;
	const struct slot_wanted *want;
	char lsn[20];
	while (srv->task != TASK_PROMOTE && (want = round_next(srv, &l->advance_round)) != NULL) {
		const struct pg_slot *s = pg_sql_slot_peek(&srv->probe.facts, want->name);
		if (s == NULL || !s->logical || s->synced || s->failover || s->active ||
			s->invalidated || s->confirmed_flush_lsn >= advance_to(srv, want))
			continue;
		str_from_lsn(advance_to(srv, want), lsn);
		const char *args[] = { want->name, lsn };
		memcpy(l->advancing, want->name, sizeof(l->advancing));
		if (pgctx_params_local_in(&srv->pg, &l->advance, want->database) &&
			pgc_exec(&l->advance,
				"SELECT pg_catalog.pg_replication_slot_advance($1, $2::pg_lsn)",
				args, 2, clock_boot_ms() + ADVANCE_MS, on_advanced, srv,
				&err) == ERR_OK)
			return true;
		slot_failed(srv, "logical slot", want->name, err.text);
	}
	return false;
}

/* ---- on a standby: choosing the slots to copy ---- */

/* Each copy restarts this standby. While the primary is creating many slots, it waits for all. */
static void wait_for_creations(struct server *srv, const struct slots_plan *plan)
{
	struct slots_logical *l = srv->logical;
	unsigned uncreated = 0;
	for (unsigned i = 0; i < plan->count; i++)
		uncreated += plan->slot[i].logical && plan->slot[i].lsn == 0;
	if (uncreated >= MANY_SLOTS && uncreated < l->uncreated)
		l->copy_after_ms = clock_boot_ms() + srv->g->set.ttl_ms;
	else if (uncreated < MANY_SLOTS && l->uncreated >= MANY_SLOTS)
		l->copy_after_ms = 0;
	l->uncreated = uncreated;
}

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
		const struct failure *failure = failure_of(srv, want->name);
		bool again = invalid ? !invalid_known(srv, want->name, want->lsn)
				     : failure != NULL && failure->needs_copy;
		/* If want->lsn is 0, the primary does not have the slot, so there is nothing to
		 * copy. */
		if (!want->logical || want->lsn == 0 ||
			(pg_sql_slot_peek(&srv->probe.facts, want->name) != NULL && !again))
			continue;
		struct slot_to_copy *c =
			BY_NAME_PUT(srv->logical->copy, srv->logical->copy_count, want->name);
		if (c == NULL)
			continue;
		c->invalid_here = invalid;
		c->lsn = want->lsn;
		str_copy_or_empty(c->database, sizeof(c->database), want->database);
		str_copy_or_empty(c->plugin, sizeof(c->plugin), want->plugin);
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
	struct slots_logical *l = srv->logical;
	free(l->copying);
	s->want = l->copying = l->copy;
	s->count = l->copy_count;
	l->copy = NULL;
	l->copy_count = 0;
	for (unsigned i = 0; i < s->count; i++)
		invalid_remember(srv, s->want[i].name, s->want[i].lsn);
}

/* Even a failed copy may restart PostgreSQL, so the next attempt waits for loop_wait, as in
 * Patroni. */
void slots_copy_ended(struct server *srv)
{
	srv->logical->copy_count = 0;
	for (unsigned i = 0; i < srv->logical->failure_count; i++)
		srv->logical->failures[i].needs_copy = false;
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
	for (unsigned i = 0; i < f->slot_count; i++) {
		const struct pg_slot *s = &f->slots[i];
		if (!s->logical || s->failover || s->invalidated || slots_ignored(&srv->g->set, s))
			continue;
		(void)BY_NAME_PUT(srv->logical->queue, srv->logical->queue_count, s->name);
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
	return BY_NAME_FIND(srv->logical->queue, srv->logical->queue_count, name);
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
			"holds no catalog_xmin on the primary: not streaming, or hot_standby_feedback is off (postgresql.auto.conf?)");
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
	AUTO(buf) names = BUF_INIT((LIMIT_SLOTS + 1) * (LIMIT_SLOT_NAME + 2) + 16);
	srv->logical->asking = false;
	if (a->count == 0 || pgc_busy(&srv->logical->leader))
		return;
	buf_addf(&names, "{\"%s\"", srv->logical->own_slot);
	for (unsigned i = 0; i < srv->logical->queue_count; i++)
		buf_addf(&names, ",\"%s\"", srv->logical->queue[i].name);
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
			" AND slot_name IN (SELECT pg_catalog.unnest($1::pg_catalog.name[]))",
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
		log_warning(
			"Logical replication slots that might be unsafe to use after promote: %s",
			names.failed ? "(many)" : buf_str(&names));
	srv->logical->queue_count = srv->logical->copy_count = 0;
	pgc_close(&srv->logical->advance);
}

void slots_logical_sync(
	struct server *srv, const struct slots_in *in, const struct slots_plan *plan)
{
	struct slots_logical *l = srv->logical;
	invalid_forget(srv);
	forget_failures(srv, plan);
	if (!srv->probe.facts.in_recovery) {
		invalid_report(srv, plan);
		l->queue_count = l->copy_count = l->advance_round.left = 0;
		l->create_round.left = plan->count;
		/* An idle session would keep its database from being renamed or copied. */
		if (!pgc_busy(&l->create) && !create_next(srv))
			pgc_close(&l->create);
		return;
	}
	check_readiness(srv, in);
	l->advance_round.left = plan->count;
	if (!pgc_busy(&l->advance))
		advance_next(srv);
	wait_for_creations(srv, plan);
	list_copies(srv, plan);
}
