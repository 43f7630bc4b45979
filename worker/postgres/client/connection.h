/* One asynchronous libpq connection on the worker's loop: connect, one statement at a time,
 * deadlines. libpq never resolves a name, which could take seconds: the parameters have hostaddr or
 * a socket directory, or the name goes to `names` and each of its addresses is tried. A statement
 * that passes its deadline costs the connection; the next statement opens a new one. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <libpq-fe.h>

#include "common/core/err.h"
#include "common/core/limits.h"
#include "common/core/loop.h"

#define PGC_PARAMS_MAX	 56
#define PGC_PREPARED_MAX 8 /* further statements of a session are planned each time */

/* Connection parameters; owned by its holder, values copied in. */
struct pgc_params {
	const char *keys[PGC_PARAMS_MAX + 1]; /* static strings */
	char *values[PGC_PARAMS_MAX + 1];     /* owned */
	unsigned count;
};
/* Set or replace; value NULL or "" removes. false: no memory or too many. */
MUST_USE bool pgc_params_set(struct pgc_params *p, const char *static_key, const char *value);
const char *pgc_params_get(const struct pgc_params *p, const char *key); /* NULL = absent */
MUST_USE bool pgc_params_copy(struct pgc_params *to, const struct pgc_params *from);
void pgc_params_done(struct pgc_params *p);
bool pgc_knows(const char *key); /* the libpq that runs here has this word */

#define PGC_WAL_BYTES 512

enum pgc_failure {
	PGC_OK = 0,
	PGC_CONNECT,   /* no connection: nobody there, lost */
	PGC_REJECTING, /* 57P03: the server is starting up or shutting down */
	PGC_REFUSED,   /* any other error answer to the login: the server runs, but not for us */
	PGC_STATEMENT, /* the server answered with an error */
	PGC_TIMEOUT,   /* no answer before the deadline; the connection was dropped */
};

struct pgc;
/* res: the result (PGRES_TUPLES_OK or PGRES_COMMAND_OK) on PGC_OK, borrowed; else NULL and text
 * says why (c->sqlstate,
 * "" = none). Called exactly once per pgc_exec, never from within it. */
typedef void (*pgc_fn)(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg);

struct pgc {
	struct loop *loop;
	struct dns *names;	   /* borrowed; NULL: no look-ups */
	struct pgc_lookup *lookup; /* under way; owned by it, not by us */
	const char *purpose;	   /* for logs; static */
	struct pgc_params params;
	/* Optional: such a backend gets no statement. pgc_configure() resets it. */
	bool (*is_foreign)(const void *arg, int backend_pid);
	const void *is_foreign_arg;
	PGconn *conn;	/* NULL = closed */
	int watched_fd; /* with the loop; -1 = none */
	enum { PGC_CLOSED, PGC_CONNECTING, PGC_IDLE, PGC_BUSY } state;
	bool params_changed; /* reconnect before the next statement */
	bool by_walsender;   /* this connection has a place of those kept for replication */
	/* Even a walsender stays after a statement, until the owner closes the connection. */
	bool keeps_session;
	/* Set by the owner while a transaction is open: a statement then fails with the
	 * connection, and is not sent on a new one. */
	bool in_transaction;
	/* Optional: the server has closed the connection while no statement was under way. */
	void (*on_idle_lost)(void *arg);
	void *on_idle_lost_arg;
	uint64_t prepared[PGC_PREPARED_MAX]; /* hashes of the statements that this session has */
	unsigned prepared_count;
	bool preparing;
	/* the one statement */
	const char *name; /* static; NULL = it is not to be prepared */
	char *sql;
	char *args[8];
	unsigned arg_count;
	PGresult *res;	 /* what came so far */
	bool want_reply; /* a callback is owed */
	bool is_retry;
	pgc_fn fn;
	void *arg;
	int64_t deadline_ms;
	struct loop_timer timer, read_timer;
	int64_t read_after_ms; /* the present interval of read_timer */
	char sqlstate[6];
	bool lacked_password; /* the last login that failed was asked for one, and had none */
	char detail[160];     /* the DETAIL line of the last login that failed */
	int server_version;   /* of the last connection, 0 = none */
	char full[300];	      /* what the server said when it had no free connection */
};

void pgc_init(struct pgc *c, struct loop *loop, const char *purpose);
void pgc_done(struct pgc *c); /* a pending callback is dropped */
/* Replace the parameters (copied); an open connection is closed when idle. */
MUST_USE bool pgc_configure(struct pgc *c, const struct pgc_params *params);
bool pgc_busy(const struct pgc *c);
/* Connect if needed, run sql with arg_count text parameters, answer by fn before deadline_ms (boot
 * time). A connection that turns out to be dead when the statement is sent is opened again once.
 * Where all connections are used, a statement without parameters goes through a walsender.
 * START_REPLICATION succeeds when the first WAL arrives, and closes the connection. Its result is
 * one value: up to PGC_WAL_BYTES of that WAL, in hexadecimal. ERR_STATE: busy. */
MUST_USE enum err_code pgc_exec(struct pgc *c, const char *sql, const char *const *args,
	unsigned arg_count, int64_t deadline_ms, pgc_fn fn, void *arg, struct err *err);
/* The same for a single statement without parameters that is repeated all the time. PostgreSQL
 * plans it once for each session. */
MUST_USE enum err_code pgc_exec_prepared(struct pgc *c, const char *static_name, const char *sql,
	int64_t deadline_ms, pgc_fn fn, void *arg, struct err *err);
/* Close now; a pending statement fails with PGC_CONNECT from the next loop turn. */
void pgc_close(struct pgc *c);
