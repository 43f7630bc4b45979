/* The fact query. Worker process. See state_query.h. */
#include "worker/postgres/client/state_query.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/hash.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/model/by_name.h"

/* It answers from memory; a proof of recovery waits for it. */
#define IDENTIFY_MS	  500
#define IDENTIFY_LATE_MS  10000 /* nothing waits for it then */
#define IDENTIFY_AGAIN_MS 2000	/* after a failure */
#define START_QUIET_MS	  10000 /* a server that starts or stops is no news for so long */
#define SAY_AGAIN_MS	  60000
#define SQL_BYTES	  (8192 + LIMIT_SLOTS * (LIMIT_SLOT_NAME + 2))

void probe_init(struct probe *p, struct loop *loop, probe_fn fn, void *arg)
{
	memset(p, 0, sizeof(*p));
	pgc_init(&p->conn, loop, "heartbeat");
	pgc_init(&p->repl, loop, "replication");
	p->timeout_ms = 3000;
	p->fn = fn;
	p->arg = arg;
}

static void forget_wal_end(struct probe *p)
{
	p->wal_end.known = p->wal_end.wanted = false;
	p->wal_end.epoch++;
}

bool probe_needs_wal_end(const struct probe *p)
{
	return p->facts.valid && p->wal_end.wanted;
}

void probe_set_wal_end(struct probe *p, uint64_t lsn, int64_t timeline)
{
	p->wal_end.known = true;
	p->wal_end.wanted = false;
	p->wal_end.lsn = lsn;
	p->wal_end.timeline = timeline;
}

void probe_set_generation(struct probe *p, uint64_t generation)
{
	if (p->generation == generation)
		return;
	p->generation = generation;
	p->known_tli = 0;
	p->backend_pid = 0;
	forget_wal_end(p);
	p->identified = false;
	p->confirmed_lsn = 0;
	p->identify_failed_ms = 0;
	probe_facts_done(&p->facts);
	memset(&p->facts, 0, sizeof(p->facts));
	p->trouble[0] = '\0';
	p->said_ms = 0;
	/* An answer of the old server must not be taken for one of the new. */
	if (p->asked_generation != generation) {
		pgc_close(&p->conn);
		pgc_close(&p->repl);
	}
}

/* Everything of one question is in. */
static void finish(struct probe *p)
{
	bool stale = p->asked_generation != p->generation;
	p->pending = false;
	if (stale)
		p->ask_again = p->generation != 0;
	if (p->ask_again) {
		p->ask_again = false;
		probe_ask(p);
	}
	if (!stale)
		p->fn(p, p->arg);
}

static void know_timeline(struct probe *p, int64_t tli)
{
	if (tli > p->known_tli)
		p->known_tli = tli;
	if (p->facts.timeline < p->known_tli)
		p->facts.timeline = p->known_tli;
}

/* A crash recovery keeps the postmaster, so only a new connection shows that one may have run. */
static void notice_new_connection(struct probe *p)
{
	int backend_pid = PQbackendPID(p->conn.conn);
	if (backend_pid == p->backend_pid)
		return;
	p->backend_pid = backend_pid;
	p->facts.connected_at_ms = p->asked_at_ms;
	forget_wal_end(p);
}

static void add_wal_end(struct probe *p)
{
	struct pg_sql *f = &p->facts;
	bool never_streamed = f->in_recovery && f->receive_lsn == 0;
	if (!never_streamed)
		forget_wal_end(p);
	p->replay_timeline = f->timeline;
	f->wal_end_unknown = never_streamed && !p->wal_end.known;
	/* Replay passes the end when restore_command delivers WAL, or when a restart point removed
	 * a segment ahead of the scan. */
	p->wal_end.wanted = never_streamed && (!p->wal_end.known || p->wal_end.lsn < f->replay_lsn);
	if (p->wal_end.known && p->wal_end.lsn > f->replay_lsn) {
		f->receive_lsn = p->wal_end.lsn;
		know_timeline(p, p->wal_end.timeline);
	}
}

/* The receiver's row is read apart from the replay LSN. It covers only what its sender had. */
static void judge_timeline(struct probe *p)
{
	struct pg_sql *f = &p->facts;
	if (f->receiver_streaming && f->latest_end_lsn >= f->replay_lsn)
		p->confirmed_lsn = f->replay_lsn;
	f->timeline_unconfirmed = f->in_recovery && f->replay_lsn != p->confirmed_lsn;
}

static void on_identity(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct probe *p = arg;
	int64_t tli = 0;
	if (p->identity.generation == p->generation) {
		p->identified = f == PGC_OK && PQntuples(res) == 1 && PQnfields(res) >= 2 &&
				str_to_i64(PQgetvalue(res, 0, 1), &tli);
		p->identified_lsn = p->identity.lsn;
		if (!p->identified && p->identify_failed_ms == 0)
			log_warning("timeline of the standby: IDENTIFY_SYSTEM: %s", text);
		p->identify_failed_ms = p->identified ? 0 : clock_boot_ms();
		know_timeline(p, tli);
		if (p->identified && p->identity.lsn > p->confirmed_lsn)
			p->confirmed_lsn = p->identity.lsn;
		judge_timeline(p);
	}
	pgc_close(c); /* a walsender of its own */
	if (p->identity.patience.at_ms != 0) {
		loop_timer_stop(c->loop, &p->identity.patience);
		finish(p);
	}
}

static void on_identity_late(struct loop *l, void *arg)
{
	(void)l;
	finish(arg);
}

static void on_prepared(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	(void)res;
	(void)text;
	if (f != PGC_OK)
		pgc_close(c);
	finish(arg);
}

/* One attempt for each switchover. If it fails, identify() connects when it has to. */
static bool prepare_identity(struct probe *p)
{
	struct err err = ERR_INIT;
	bool wanted = p->in_switchover && p->facts.in_recovery;
	if (!wanted && p->identity_prepared) {
		p->identity_prepared = false;
		pgc_close(&p->repl);
	}
	if (!wanted || p->identity_prepared || !p->facts.receiver_streaming ||
		p->repl.params.count == 0)
		return false;
	p->identity_prepared = true;
	return pgc_exec(&p->repl, "IDENTIFY_SYSTEM", NULL, 0, clock_boot_ms() + IDENTIFY_MS,
		       on_prepared, p, &err) == ERR_OK;
}

/* pg_control learns of a new timeline at the next restart point or write of a page only, a
 * walreceiver that ended takes its knowledge with it, and what a standby finds in pg_wal or the
 * archive it replays without one. */
static bool identify(struct probe *p)
{
	struct err err = ERR_INIT;
	if (!p->facts.in_recovery)
		return false;
	know_timeline(p, p->facts.receiver_streaming ? p->facts.timeline : 0);
	if (p->facts.receiver_streaming || p->repl.params.count == 0 ||
		(p->identified && p->identified_lsn == p->facts.replay_lsn) ||
		(p->identify_failed_ms != 0 &&
			clock_boot_ms() - p->identify_failed_ms < IDENTIFY_AGAIN_MS))
		return false;
	if (pgc_exec(&p->repl, "IDENTIFY_SYSTEM", NULL, 0, clock_boot_ms() + IDENTIFY_LATE_MS,
		    on_identity, p, &err) != ERR_OK)
		return false; /* The last one is still out. */
	p->identity.generation = p->generation;
	p->identity.lsn = p->facts.replay_lsn;
	loop_timer_set(p->repl.loop, &p->identity.patience, clock_boot_ms() + IDENTIFY_MS,
		on_identity_late, p);
	return true;
}

void probe_disconnect(struct probe *p)
{
	if (!p->pending)
		pgc_close(&p->conn);
}

bool probe_runs(const struct probe *p)
{
	return p->facts.valid || p->facts.refused;
}

static const char *trouble_words(const struct pgc *c, enum pgc_failure f)
{
	if (strcmp(c->sqlstate, "53300") == 0)
		return "PostgreSQL runs, but has no free connection for the agent";
	switch (f) {
	case PGC_REFUSED: return "PostgreSQL runs, but does not let the agent log in";
	case PGC_STATEMENT: return "PostgreSQL runs, but refuses what the agent asks";
	case PGC_REJECTING: return "PostgreSQL takes no connections yet";
	case PGC_TIMEOUT: return "PostgreSQL does not answer";
	case PGC_OK:
	case PGC_CONNECT: break;
	}
	return "no connection to PostgreSQL";
}

/* Once for each reason, then once a minute: the question itself is repeated all the time. */
static void complain(struct probe *p, const struct pgc *c, enum pgc_failure f, const char *text)
{
	int64_t now_ms = clock_boot_ms();
	/* pg_is_wal_replay_paused() fails if a promotion ends in the middle of the query. */
	bool promoted = f == PGC_STATEMENT && strcmp(c->sqlstate, "55000") == 0;
	bool expected = (f == PGC_CONNECT || f == PGC_REJECTING || promoted) &&
			now_ms - p->facts.failed_since_ms < START_QUIET_MS;
	if (expected)
		return;
	snprintf(p->trouble, sizeof(p->trouble), "%s: %s", trouble_words(c, f), text);
	if (p->said_ms != 0 && now_ms - p->said_ms < SAY_AGAIN_MS &&
		strcmp(p->said_state, c->sqlstate) == 0)
		return;
	log_warning("%s", p->trouble);
	p->said_ms = now_ms;
	memcpy(p->said_state, c->sqlstate, sizeof(p->said_state));
}

static void trouble_over(struct probe *p)
{
	if (p->said_ms != 0)
		log_info("PostgreSQL answers the agent again");
	p->said_ms = 0;
	p->trouble[0] = '\0';
}

static void on_answer(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct probe *p = arg;
	struct err err = ERR_INIT;
	bool stale = p->asked_generation != p->generation;
	if (!stale && f == PGC_OK && probe_take_row(res, &p->facts, &err) != ERR_OK) {
		f = PGC_STATEMENT;
		text = err.text;
	}
	if (!stale && f == PGC_OK) {
		p->facts.server_version =
			c->server_version != 0 ? c->server_version : p->facts.server_version;
		p->facts.asked_at_ms = p->asked_at_ms;
		p->facts.slots_first_id = p->sql.slots_first_id;
		p->facts.failed_since_ms = 0;
		p->facts.rejecting = p->facts.refused = false;
		trouble_over(p);
		notice_new_connection(p);
		add_wal_end(p);
		judge_timeline(p);
		if (identify(p) || prepare_identity(p))
			return;
	} else if (!stale) {
		p->facts.valid = false;
		p->facts.rejecting = f == PGC_REJECTING;
		p->facts.refused = f == PGC_REFUSED || f == PGC_STATEMENT;
		if (p->facts.failed_since_ms == 0)
			p->facts.failed_since_ms = clock_boot_ms();
		complain(p, c, f, text);
	}
	finish(p);
}

/* Three thousand characters that change with a major version or a setting, not from cycle to cycle.
 */
static bool make_sql(struct probe *p)
{
	uint64_t first_id = hash_add_str(HASH_START, p->slots_first);
	if (p->sql.text != NULL && p->sql.major == p->major && p->sql.want_slots == p->want_slots &&
		p->sql.slots_first_id == first_id)
		return true;
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	probe_sql(&sql, p->major, p->want_slots, p->slots_first);
	p->sql.slots_first_id = first_id;
	free(p->sql.text);
	p->sql.text = sql.failed ? NULL : strdup(buf_str(&sql));
	p->sql.major = p->major;
	p->sql.want_slots = p->want_slots;
	return p->sql.text != NULL;
}

void probe_slot_moved(struct probe *p, const char *slot, uint64_t restart_lsn)
{
	struct pg_slot *s = BY_NAME_FIND(p->facts.slots, p->facts.slot_count, slot);
	if (s != NULL && s->restart_lsn < restart_lsn)
		s->restart_lsn = restart_lsn;
}

uint64_t probe_slots_first(struct probe *p, const char *names)
{
	free(p->slots_first);
	p->slots_first = names != NULL ? strdup(names) : NULL;
	return hash_add_str(HASH_START, names);
}

void probe_ask(struct probe *p)
{
	if (p->generation == 0 || p->conn.params.count == 0)
		return;
	if (p->pending) {
		p->ask_again = true;
		return;
	}
	if (!make_sql(p)) {
		log_error("fact query: no memory");
		return;
	}
	struct err err = ERR_INIT;
	int64_t now_ms = clock_boot_ms();
	if (pgc_exec_prepared(&p->conn, "facts", p->sql.text, now_ms + p->timeout_ms, on_answer, p,
		    &err) != ERR_OK) {
		log_error("fact query: %s", err.text);
		return;
	}
	p->pending = true;
	p->asked_at_ms = now_ms;
	p->asked_generation = p->generation;
}
