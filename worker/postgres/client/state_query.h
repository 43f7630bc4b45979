/* The fact query: everything the decisions need to know of the running server, in one statement,
 * over the heartbeat connection, and IDENTIFY_SYSTEM where SQL cannot tell the timeline.
 * Asynchronous; the newest answer is kept in `facts`. PostgreSQL 10 and later. Worker process. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"
#include "common/model/pgstate.h"
#include "worker/postgres/client/connection.h"

struct probe;
typedef void (*probe_fn)(struct probe *p, void *arg); /* after every answer or failure */

struct probe {
	struct pgc conn, repl;
	struct pg_sql facts; /* arrays owned here */
	int32_t major;	     /* of the data directory; decides the text of the statement */
	bool want_slots;
	char *slots_first; /* see probe_slots_first(); owned */
	/* A switchover is under way, so clients wait for each query. The connection for
	 * IDENTIFY_SYSTEM is opened before the stream ends. */
	bool in_switchover, identity_prepared;
	/* The statement that was sent last, and what it was made for. */
	struct {
		char *text;
		int32_t major;
		bool want_slots;
		uint64_t slots_first_id;
	} sql;
	bool pending;	     /* a query is out */
	bool ask_again;	     /* asked while one was out: its answer would be too old */
	int64_t timeout_ms;  /* of one query */
	uint64_t generation; /* postmaster that the facts are about */
	uint64_t asked_generation;
	/* The end of the WAL in pg_wal (worker/server/wal_end.h). The epoch changes whenever the
	 * standby may have streamed since it was found. */
	struct {
		bool known;
		uint64_t lsn;
		int64_t timeline;
		uint32_t epoch;
		bool wanted;
	} wal_end;
	int backend_pid;	 /* that answered the last query */
	int64_t replay_timeline; /* a timeline that the replay has reached */
	int64_t known_tli; /* highest timeline that this standby was seen to stream or replay */
	/* IDENTIFY_SYSTEM was asked of this postmaster when it had replayed up to there. */
	bool identified;
	uint64_t identified_lsn;
	uint64_t confirmed_lsn; /* a replay LSN that is known not to be past known_tli */
	/* The IDENTIFY_SYSTEM that is out. It outlasts the query if the login is slow. */
	struct {
		uint64_t generation, lsn;
		struct loop_timer patience; /* runs while the query waits for it */
	} identity;
	int64_t identify_failed_ms; /* 0 = it did not */
	int64_t asked_at_ms;	    /* just before the query that is out was sent */
	char trouble[360];	    /* why it cannot be asked, for people; "" = it can */
	int64_t said_ms;	    /* when the log was told of it; 0 = not yet */
	char said_state[6];	    /* the SQLSTATE that it was about */
	probe_fn fn;
	void *arg;
};

void probe_init(struct probe *p, struct loop *loop, probe_fn fn, void *arg);
/* The postmaster changed (or ended: 0): what was known is void. */
void probe_set_generation(struct probe *p, uint64_t generation);
/* It takes connections: it answered, also when that was a refusal of ours. */
bool probe_runs(const struct probe *p);
/* Ask now; while a query is out, ask again when it ends. */
void probe_ask(struct probe *p);
void probe_disconnect(struct probe *p); /* if idle; the next query connects again */
/* The standby has not streamed since its start, and the end of its WAL is unknown or passed. */
bool probe_needs_wal_end(const struct probe *p);
/* The next query adds it to its result. */
void probe_set_wal_end(struct probe *p, uint64_t lsn, int64_t timeline);
/* A slot was advanced by us: the facts know it without another query. */
void probe_slot_moved(struct probe *p, const char *slot, uint64_t restart_lsn);
/* For a server with more than LIMIT_SLOTS slots: the queries from now on list these slots first.
 * names are valid slot names, each in double quotes, with commas between them; NULL = none. Returns
 * the slots_first_id of those queries' facts. */
uint64_t probe_slots_first(struct probe *p, const char *names);
/* The statement for a major version. */
void probe_sql(struct buf *out, int32_t major, bool want_slots, const char *slots_first);
/* One row of it into *f (arrays allocated); ERR_PARSE: not the expected shape. */
MUST_USE enum err_code probe_take_row(const PGresult *res, struct pg_sql *f, struct err *err);
void probe_facts_done(struct pg_sql *f);
