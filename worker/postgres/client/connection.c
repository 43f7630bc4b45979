/* One asynchronous libpq connection. Worker process; must not block: names are resolved by c-ares.
 */
#include "worker/postgres/client/connection.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/hash.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/dns.h"

#define READ_AGAIN_FIRST_MS 20
#define READ_AGAIN_LAST_MS  1000
#define WAL_MESSAGE_HEADER  25 /* the letter w, two LSNs and a time */

void pgc_init(struct pgc *c, struct loop *loop, const char *purpose)
{
	memset(c, 0, sizeof(*c));
	c->loop = loop;
	c->purpose = purpose;
	c->watched_fd = -1;
}

/* By our own note of it: libpq closes the socket of a broken connection itself and forgets its
 * number; one left with the loop would turn it for ever, or be somebody else's the next moment. */
static void unwatch_socket(struct pgc *c)
{
	if (c->watched_fd >= 0)
		loop_fd_remove(c->loop, c->watched_fd);
	c->watched_fd = -1;
}

/* The answer of a look-up may come when nobody waits for it any more. */
struct pgc_lookup {
	struct pgc *c; /* NULL = given up */
};

static void drop_connection(struct pgc *c)
{
	if (c->lookup != NULL)
		c->lookup->c = NULL;
	c->lookup = NULL;
	PQclear(c->res);
	c->res = NULL;
	loop_timer_stop(c->loop, &c->read_timer);
	unwatch_socket(c);
	if (c->conn != NULL) {
		PQfinish(c->conn);
		c->conn = NULL;
	}
	c->state = PGC_CLOSED;
	c->by_walsender = c->preparing = false;
	c->prepared_count = 0;
}

static void drop_statement(struct pgc *c)
{
	free(c->sql);
	c->sql = NULL;
	c->name = NULL;
	for (unsigned i = 0; i < c->arg_count; i++)
		free(c->args[i]);
	c->arg_count = 0;
	loop_timer_stop(c->loop, &c->timer);
	loop_timer_stop(c->loop, &c->read_timer);
	c->want_reply = false;
}

void pgc_done(struct pgc *c)
{
	if (c->loop == NULL)
		return;
	drop_statement(c);
	drop_connection(c);
	pgc_params_done(&c->params);
}

bool pgc_configure(struct pgc *c, const struct pgc_params *params)
{
	c->is_foreign = NULL;
	bool same = c->params.count == params->count;
	for (unsigned i = 0; same && i < params->count; i++)
		same = str_eq(pgc_params_get(&c->params, params->keys[i]), params->values[i]);
	if (same)
		return true;
	if (!pgc_params_copy(&c->params, params))
		return false;
	if (c->state == PGC_IDLE)
		drop_connection(c);
	else
		c->params_changed = c->state != PGC_CLOSED;
	return true;
}

bool pgc_busy(const struct pgc *c)
{
	return c->want_reply;
}

/* Hands the answer over; res is cleared here. */
static void finish(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text)
{
	if (c->want_reply) {
		pgc_fn fn = c->fn;
		void *arg = c->arg;
		drop_statement(c);
		if (c->state == PGC_BUSY)
			c->state = PGC_IDLE;
		if (c->state == PGC_IDLE && !c->by_walsender)
			c->full[0] = '\0';
		if ((c->params_changed || (c->by_walsender && !c->keeps_session)) &&
			c->state == PGC_IDLE) {
			c->params_changed = false;
			drop_connection(c);
		}
		fn(c, f, f == PGC_OK ? res : NULL, text, arg);
	}
	PQclear(res);
}

static void copy_line(char *out, size_t len, const char *m)
{
	size_t n = m != NULL ? strcspn(m, "\n") : 0;
	if (n >= len)
		n = len - 1;
	memcpy(out, m != NULL ? m : "", n);
	out[n] = '\0';
}

/* libpq has no call for the SQLSTATE of a login that failed, but its verbose text has it behind the
 * severity: "...: FATAL:  53300: sorry, too many clients already". The line of the first address
 * that a server answered at is taken, without the number; else the first line. */
static void read_refusal(const char *m, char sqlstate[static 6], char *out, size_t len)
{
	static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ";
	sqlstate[0] = '\0';
	for (const char *line = m; *line != '\0'; line += strcspn(line, "\n") + 1) {
		size_t n = strcspn(line, "\n");
		const char *at = memmem(line, n, ":  ", 3);
		if (at != NULL && strspn(at + 3, digits) == 5 && strncmp(at + 8, ": ", 2) == 0) {
			memcpy(sqlstate, at + 3, 5);
			sqlstate[5] = '\0';
			snprintf(out, len, "%.*s%.*s", (int)(at + 3 - line), line,
				(int)(line + n - (at + 10)), at + 10);
			return;
		}
		if (line[n] == '\0')
			break;
	}
	copy_line(out, len, m);
}

static void read_detail(struct pgc *c)
{
	static const char label[] = "\nDETAIL:  ";
	const char *at = c->conn != NULL ? strstr(PQerrorMessage(c->conn), label) : NULL;
	copy_line(c->detail, sizeof(c->detail), at != NULL ? at + sizeof(label) - 1 : NULL);
}

static enum pgc_failure refusal_kind(const char *sqlstate)
{
	return sqlstate[0] == '\0'		? PGC_CONNECT
	       : strcmp(sqlstate, "57P03") == 0 ? PGC_REJECTING
						: PGC_REFUSED;
}

static void on_socket(struct loop *l, int fd, short revents, void *arg);

static void watch_socket(struct pgc *c, short events)
{
	struct err err = ERR_INIT;
	int fd = PQsocket(c->conn);
	if (fd != c->watched_fd)
		unwatch_socket(c);
	if (fd < 0 || loop_fd_set(c->loop, fd, events, on_socket, c, &err) != ERR_OK)
		log_error("connection %s: %s", c->purpose, fd < 0 ? "no socket" : err.text);
	else
		c->watched_fd = fd;
}

static void start_connect(struct pgc *c);

static const char *name_peek(const struct pgc *c)
{
	const char *host = pgc_params_get(&c->params, "host");
	bool name = host != NULL && host[0] != '/' && host[0] != '@' && !dns_is_address(host) &&
		    pgc_params_get(&c->params, "hostaddr") == NULL;
	return name ? host : NULL;
}

/* From 12 on walsenders have places of their own, which clients cannot use up, and one that is
 * connected to a database answers plain statements. It is given back after the statement: a replica
 * may need it. */
static bool walsender_helps(const struct pgc *c)
{
	return strcmp(c->sqlstate, "53300") == 0 && !c->by_walsender && c->want_reply &&
	       c->arg_count == 0 && pgc_params_get(&c->params, "replication") == NULL;
}

static void fail_connect(struct pgc *c)
{
	char text[300];
	bool was_full = c->by_walsender;
	read_refusal(c->conn != NULL ? PQerrorMessage(c->conn) : "no memory", c->sqlstate, text,
		sizeof(text));
	read_detail(c);
	if (c->sqlstate[0] == '\0' && c->names != NULL && name_peek(c) != NULL)
		dns_doubt(c->names, name_peek(c));
	if (walsender_helps(c)) {
		memcpy(c->full, text, sizeof(c->full));
		drop_connection(c);
		c->by_walsender = true;
		start_connect(c);
		return;
	}
	c->lacked_password = c->conn != NULL && PQconnectionNeedsPassword(c->conn);
	drop_connection(c);
	enum pgc_failure f = refusal_kind(c->sqlstate);
	if (was_full && f == PGC_REFUSED) {
		/* What is to be mended is the first answer. */
		memcpy(c->sqlstate, "53300", 6);
		memcpy(text, c->full, sizeof(text));
	}
	finish(c, f, NULL, text);
}

/* Preparing takes a round trip, for which the first statement of a session should not wait. That
 * also covers a walsender, which cannot prepare and gets only one statement. */
static int send_prepared(struct pgc *c)
{
	char name[LIMIT_NAME];
	uint64_t hash = hash_add_str(hash_add_str(HASH_START, c->name), c->sql);
	unsigned i = 0;
	while (i < c->prepared_count && c->prepared[i] != hash)
		i++;
	if (c->is_retry || i == PGC_PREPARED_MAX)
		return PQsendQuery(c->conn, c->sql);
	snprintf(name, sizeof(name), "pgregent_%s_%u", c->name, i);
	c->prepared[i] = hash;
	c->preparing = i == c->prepared_count;
	return c->preparing ? PQsendPrepare(c->conn, name, c->sql, 0, NULL)
			    : PQsendQueryPrepared(c->conn, name, 0, NULL, NULL, NULL, 0);
}

static bool submit(struct pgc *c)
{
	const char *values[ARRAY_LEN(c->args)];
	for (unsigned i = 0; i < c->arg_count; i++)
		values[i] = c->args[i];
	c->state = PGC_BUSY;
	/* Statements with parameters go by the extended protocol; others may hold several commands.
	 */
	int ok = c->arg_count > 0  ? PQsendQueryParams(c->conn, c->sql, (int)c->arg_count, NULL,
					     values, NULL, NULL, 0)
		 : c->name != NULL ? send_prepared(c)
		 : str_starts(c->sql, "EXECUTE ") /* spares the server its parser */
			 ? PQsendQueryPrepared(c->conn, c->sql + 8, 0, NULL, NULL, NULL, 0)
			 : PQsendQuery(c->conn, c->sql);
	int left = ok ? PQflush(c->conn) : -1;
	if (left >= 0)
		watch_socket(c, left > 0 ? POLLIN | POLLOUT : POLLIN);
	return left >= 0;
}

static void send_statement(struct pgc *c)
{
	if (!submit(c))
		fail_connect(c);
}

/* addrs: of the name in host, which libpq wants once for each; NULL: there is nothing to resolve.
 */
static void open_connection(struct pgc *c, const struct dns_answer *addrs)
{
	const char *keys[PGC_PARAMS_MAX + 4], *values[PGC_PARAMS_MAX + 4];
	AUTO(buf) hosts = BUF_INIT(4096);
	AUTO(buf) numbers = BUF_INIT(1024);
	unsigned n = 0;
	for (; n < c->params.count; n++) {
		keys[n] = c->params.keys[n];
		values[n] = c->params.values[n];
	}
	for (unsigned i = 0; addrs != NULL && i < addrs->count; i++) {
		buf_addf(&hosts, "%s%s", i > 0 ? "," : "", name_peek(c));
		buf_addf(&numbers, "%s%s", i > 0 ? "," : "", addrs->addrs[i]);
	}
	if (addrs != NULL) {
		/* The last word of a name counts. */
		keys[n] = "host";
		values[n++] = buf_str(&hosts);
		keys[n] = "hostaddr";
		values[n++] = buf_str(&numbers);
	}
	if (c->by_walsender) {
		keys[n] = "replication";
		values[n++] = "database";
	}
	keys[n] = values[n] = NULL;
	c->conn = PQconnectStartParams(keys, values, 0);
	if (c->conn == NULL || PQstatus(c->conn) == CONNECTION_BAD) {
		fail_connect(c);
		return;
	}
	PQsetErrorVerbosity(c->conn, PQERRORS_VERBOSE); /* see read_refusal */
	watch_socket(c, POLLOUT);
}

static void on_addresses(const struct dns_answer *a, void *arg)
{
	struct pgc_lookup *lookup = arg;
	struct pgc *c = lookup->c;
	free(lookup);
	if (c == NULL)
		return;
	c->lookup = NULL;
	if (c->params_changed) {
		start_connect(c);
		return;
	}
	if (a->count > 0) {
		open_connection(c, a);
		return;
	}
	char text[300];
	snprintf(text, sizeof(text), "host name \"%.200s\" cannot be resolved", name_peek(c));
	drop_connection(c);
	c->sqlstate[0] = '\0';
	finish(c, PGC_CONNECT, NULL, text);
}

static void start_connect(struct pgc *c)
{
	static const struct dns_answer loopback = { .count = 2, .addrs = { "127.0.0.1", "::1" } };
	const char *name = name_peek(c);
	c->state = PGC_CONNECTING;
	c->params_changed = false;
	if (name == NULL) {
		open_connection(c, NULL);
	} else if (strcmp(name, "localhost") == 0) {
		open_connection(c, &loopback);
	} else {
		INVARIANT(c->names != NULL);
		c->lookup = malloc(sizeof(*c->lookup));
		if (c->lookup == NULL) {
			fail_connect(c);
			return;
		}
		c->lookup->c = c;
		dns_lookup(c->names, name, on_addresses, c->lookup);
	}
}

static void poll_connect(struct pgc *c)
{
	PostgresPollingStatusType s = PQconnectPoll(c->conn);
	/* libpq may have closed that socket and opened another one of the same number: register
	 * anew each time. */
	unwatch_socket(c);
	switch (s) {
	case PGRES_POLLING_READING:
	case PGRES_POLLING_WRITING:
		if (PQsocket(c->conn) >= 0)
			watch_socket(c, s == PGRES_POLLING_READING ? POLLIN : POLLOUT);
		return;
	case PGRES_POLLING_OK:
		if (c->is_foreign != NULL &&
			c->is_foreign(c->is_foreign_arg, PQbackendPID(c->conn))) {
			drop_connection(c);
			c->sqlstate[0] = '\0';
			finish(c, PGC_CONNECT, NULL, "another server responds at its address");
			return;
		}
		PQsetnonblocking(c->conn, 1);
		PQsetErrorVerbosity(c->conn, PQERRORS_DEFAULT);
		c->server_version = PQserverVersion(c->conn);
		c->state = PGC_IDLE;
		watch_socket(c, POLLIN);
		if (c->want_reply)
			send_statement(c);
		return;
	default: fail_connect(c); return;
	}
}

/* The connection broke. A statement on a connection that had been idle before may never have been
 * read: it is sent once more on a new one (all statements here are idempotent). */
static void on_broken(struct pgc *c)
{
	bool again = c->state == PGC_BUSY && c->want_reply && !c->is_retry && !c->in_transaction;
	char text[300];
	copy_line(text, sizeof(text), PQerrorMessage(c->conn));
	drop_connection(c);
	if (again) {
		c->is_retry = true;
		start_connect(c);
	} else {
		c->sqlstate[0] = '\0';
		finish(c, PGC_CONNECT, NULL, text);
	}
}

static void answer(struct pgc *c)
{
	PGresult *res = c->res;
	c->res = NULL;
	if (res == NULL) {
		on_broken(c);
		return;
	}
	ExecStatusType st = PQresultStatus(res);
	bool prepared = c->preparing && st == PGRES_COMMAND_OK;
	c->preparing = false;
	if (prepared) {
		PQclear(res);
		c->prepared_count++;
		if (!submit(c))
			on_broken(c);
		return;
	}
	if (st == PGRES_TUPLES_OK || st == PGRES_COMMAND_OK) {
		c->sqlstate[0] = '\0';
		finish(c, PGC_OK, res, "");
		return;
	}
	char text[300];
	const char *state = PQresultErrorField(res, PG_DIAG_SQLSTATE);
	const char *message = PQresultErrorField(res, PG_DIAG_MESSAGE_PRIMARY);
	copy_line(text, sizeof(text), message != NULL ? message : PQresultErrorMessage(res));
	str_copy_or_empty(c->sqlstate, sizeof(c->sqlstate), state);
	bool dead = PQstatus(c->conn) == CONNECTION_BAD;
	/* A proxy has changed the session, or a cancelled PREPARE has taken effect after all. */
	if (c->name != NULL && !c->is_retry && (str_eq(state, "26000") || str_eq(state, "42P05"))) {
		PQclear(res);
		on_broken(c);
		return;
	}
	if (dead)
		drop_connection(c);
	finish(c, dead ? PGC_CONNECT : PGC_STATEMENT, res, text);
}

/* Returns NULL if there is no memory. */
static PGresult *result_of_wal(const char *message, int length)
{
	char name[] = "wal", hex[2 * PGC_WAL_BYTES + 1] = "";
	int count = 0;
	for (; count < PGC_WAL_BYTES && WAL_MESSAGE_HEADER + count < length; count++)
		snprintf(hex + 2 * count, 3, "%02x",
			(unsigned char)message[WAL_MESSAGE_HEADER + count]);
	PGresult *res = PQmakeEmptyPGresult(NULL, PGRES_TUPLES_OK);
	if (res != NULL && PQsetResultAttrs(res, 1, &(PGresAttDesc){ .name = name }) &&
		PQsetvalue(res, 0, 0, hex, 2 * count))
		return res;
	PQclear(res);
	return NULL;
}

/* Returns true when the WAL stream has ended without WAL, and its result or error comes next. */
static bool stream_ended(struct pgc *c)
{
	char *message = NULL;
	int length;
	while ((length = PQgetCopyData(c->conn, &message, 1)) > 0) {
		bool wal = message[0] == 'w';
		PGresult *res = wal ? result_of_wal(message, length) : NULL;
		PQfreemem(message);
		if (wal) {
			drop_connection(c);
			c->sqlstate[0] = '\0';
			finish(c, PGC_OK, res, "");
			return false;
		}
	}
	if (length == 0)
		return false;
	if (length == -1)
		return true;
	on_broken(c);
	return false;
}

static void read_results(struct pgc *c)
{
	if (!PQconsumeInput(c->conn)) {
		on_broken(c);
		return;
	}
	if (PQflush(c->conn) == 0 && PQsocket(c->conn) >= 0)
		watch_socket(c, POLLIN);
	while (c->state == PGC_BUSY && !PQisBusy(c->conn)) {
		PGresult *res = PQgetResult(c->conn);
		if (res == NULL) {
			answer(c);
			return;
		}
		if (PQresultStatus(res) == PGRES_COPY_BOTH) {
			PQclear(res);
			if (!stream_ended(c))
				return;
			continue;
		}
		/* libpq would return this result for ever: the server has ended its stream. */
		if (PQresultStatus(res) == PGRES_COPY_IN) {
			PQclear(res);
			drop_connection(c);
			c->sqlstate[0] = '\0';
			finish(c, PGC_STATEMENT, NULL, "the stream ended without WAL");
			return;
		}
		/* The first error is the answer, else the last result. */
		ExecStatusType st = c->res != NULL ? PQresultStatus(c->res) : PGRES_COMMAND_OK;
		if (st == PGRES_TUPLES_OK || st == PGRES_COMMAND_OK) {
			PQclear(c->res);
			c->res = res;
		} else {
			PQclear(res);
		}
	}
	if (c->state == PGC_IDLE && PQstatus(c->conn) == CONNECTION_BAD)
		drop_connection(c);
}

static void on_read_due(struct loop *l, void *arg);

/* An older libpq can leave the end of a large TLS record in OpenSSL's buffer. That does not make
 * the socket readable, and libpq has no call that reports it. The timer is set before the read,
 * because the end of the statement stops it. */
static void read_now_and_after(struct pgc *c, int64_t after_ms)
{
	c->read_after_ms = after_ms < READ_AGAIN_LAST_MS ? after_ms : READ_AGAIN_LAST_MS;
	if (c->state == PGC_BUSY && PQsslInUse(c->conn))
		loop_timer_set(c->loop, &c->read_timer, clock_boot_ms() + c->read_after_ms,
			on_read_due, c);
	read_results(c);
}

static void on_read_due(struct loop *l, void *arg)
{
	struct pgc *c = arg;
	(void)l;
	read_now_and_after(c, 2 * c->read_after_ms);
}

static void on_socket(struct loop *l, int fd, short revents, void *arg)
{
	(void)l;
	(void)fd;
	(void)revents;
	struct pgc *c = arg;
	if (c->conn == NULL)
		return;
	bool was_idle = c->state == PGC_IDLE;
	if (c->state == PGC_CONNECTING)
		poll_connect(c);
	else
		read_now_and_after(c, READ_AGAIN_FIRST_MS);
	if (was_idle && c->state == PGC_CLOSED && c->on_idle_lost != NULL)
		c->on_idle_lost(c->on_idle_lost_arg);
}

static void on_deadline(struct loop *l, void *arg)
{
	(void)l;
	struct pgc *c = arg;
	bool connecting = c->state == PGC_CONNECTING;
	drop_connection(c);
	c->sqlstate[0] = '\0';
	finish(c, PGC_TIMEOUT, NULL,
		connecting ? "connection timed out" : "timed out waiting for the result");
}

static void on_start(struct loop *l, void *arg)
{
	struct pgc *c = arg;
	loop_timer_set(l, &c->timer, c->deadline_ms, on_deadline, c);
	if (c->state == PGC_CLOSED && c->in_transaction)
		finish(c, PGC_CONNECT, NULL, "the connection was lost within a transaction");
	else if (c->state == PGC_CLOSED)
		start_connect(c);
	else
		send_statement(c);
}

/* An open connection takes the statement at once: no other turn of the loop is needed for it.
 * False: there is none, or it broke, and a new one is opened from the loop. */
static bool sent_at_once(struct pgc *c)
{
	if (c->state != PGC_IDLE)
		return false;
	if (!submit(c)) {
		drop_connection(c);
		c->is_retry = true;
		return false;
	}
	loop_timer_set(c->loop, &c->timer, c->deadline_ms, on_deadline, c);
	return true;
}

enum err_code pgc_exec(struct pgc *c, const char *sql, const char *const *args, unsigned arg_count,
	int64_t deadline_ms, pgc_fn fn, void *arg, struct err *err)
{
	INVARIANT(arg_count <= ARRAY_LEN(c->args));
	if (c->want_reply)
		return err_set(err, ERR_STATE, 0, "connection %s is busy", c->purpose);
	c->sql = strdup(sql);
	bool ok = c->sql != NULL;
	c->arg_count = 0;
	while (ok && c->arg_count < arg_count) {
		const char *v = args[c->arg_count];
		c->args[c->arg_count] = v != NULL ? strdup(v) : NULL;
		ok = v == NULL || c->args[c->arg_count] != NULL;
		c->arg_count++;
	}
	if (!ok) {
		drop_statement(c);
		return err_set(err, ERR_NOMEM, 0, "statement");
	}
	c->fn = fn;
	c->arg = arg;
	c->deadline_ms = deadline_ms;
	c->want_reply = true;
	c->is_retry = c->state == PGC_CLOSED;
	/* From the loop, so that fn is never called from within this call. */
	if (!sent_at_once(c))
		loop_timer_set(c->loop, &c->timer, clock_boot_ms(), on_start, c);
	return ERR_OK;
}

enum err_code pgc_exec_prepared(struct pgc *c, const char *static_name, const char *sql,
	int64_t deadline_ms, pgc_fn fn, void *arg, struct err *err)
{
	if (!c->want_reply)
		c->name = static_name;
	return pgc_exec(c, sql, NULL, 0, deadline_ms, fn, arg, err);
}

static void on_closed(struct loop *l, void *arg)
{
	(void)l;
	finish(arg, PGC_CONNECT, NULL, "connection closed");
}

void pgc_close(struct pgc *c)
{
	drop_connection(c);
	if (c->want_reply)
		loop_timer_set(c->loop, &c->timer, clock_boot_ms(), on_closed, c);
}
