/* See check_subscription.h. */
#include "worker/oneshot/check_subscription.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "common/config/secrets.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"
#include "worker/oneshot/subscription_log.h"

#define CONNECT_S   "3"
#define SQL_MS	    3000
#define JOURNAL_MS  5000
#define TAIL_BYTES  (2 * 1024 * 1024)
#define ERROR_BYTES 2048
/* The agent's user may not read systemd's journal. pgregent-journal.socket sends it the last lines
 * of the agent's own units. */
#define JOURNAL_SOCKET "/run/pgregent-journal.socket"

/* A publisher may be a standby from version 16 on, and wal_status exists from version 13 on. */
static const char slot_sql[] =
	"SELECT greatest(0, CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn()"
	" ELSE pg_current_wal_flush_lsn() END - confirmed_flush_lsn)::bigint,"
	" to_jsonb(s)->>'wal_status' FROM pg_replication_slots s"
	" WHERE slot_name = $1 AND confirmed_flush_lsn IS NOT NULL";

/* libpq quotes a part of a connection string that it cannot parse, which may be the password. */
static json_t *error_result(const json_t *request, const char *error)
{
	PQconninfoOption *words =
		PQconninfoParse(json_path_or_empty(request, SUBSCRIPTION_REQUEST_CONNINFO), NULL);
	AUTO(buf) text = BUF_INIT(4 * ERROR_BYTES);
	if (words == NULL)
		return json_pack(
			"{s:s}", SUBSCRIPTION_FIELD_ERROR, "its connection string is not valid");
	while (*error != '\0' && *error != '\n' && text.len < ERROR_BYTES) {
		size_t secret = 0;
		for (const PQconninfoOption *w = words; w->keyword != NULL; w++) {
			if (str_eq(w->dispchar, "*") && w->val != NULL &&
				str_starts(error, w->val) && strlen(w->val) > secret)
				secret = strlen(w->val);
		}
		buf_add(&text, secret > 0 ? SECRET_MASK : error,
			secret > 0 ? strlen(SECRET_MASK) : 1);
		error += secret > 0 ? secret : 1;
	}
	PQconninfoFree(words);
	if (text.len > 0)
		utf8_repair(text.data, '?');
	return json_pack("{s:s}", SUBSCRIPTION_FIELD_ERROR, buf_str(&text));
}

static json_t *read_slot(const json_t *request, PGconn *conn)
{
	const char *slot = json_path_or_empty(request, SUBSCRIPTION_REQUEST_SLOT);
	char error[ERROR_BYTES] = "";
	/* With the path of the database's owner, the query would call that owner's functions. */
	PGresult *res = sql_run(conn, "SET search_path = pg_catalog", SQL_MS);
	if (PQresultStatus(res) == PGRES_COMMAND_OK) {
		PQclear(res);
		res = sql_run_params(
			conn, slot_sql, (struct sql_params){ .values = &slot, .count = 1 }, SQL_MS);
	}
	if (PQresultStatus(res) != PGRES_TUPLES_OK || PQnfields(res) != 2)
		snprintf(
			error, sizeof(error), "could not query the publisher: %s", sql_error(conn));
	else if (PQntuples(res) == 0)
		snprintf(error, sizeof(error), "the publisher has no replication slot %s", slot);
	else if (str_eq(PQgetvalue(res, 0, 1), "lost"))
		snprintf(error, sizeof(error),
			"the publisher has invalidated the replication slot %s", slot);
	json_t *result = error[0] != '\0'
				 ? error_result(request, error)
				 : json_pack("{s:I}", SUBSCRIPTION_FIELD_LAG_BYTES,
					   (json_int_t)strtoll(PQgetvalue(res, 0, 0), NULL, 10));
	PQclear(res);
	return result;
}

/* An ordinary session passes the same rules of pg_hba.conf as the subscription, and takes no WAL
 * sender away from it. PostgreSQL lets only a superuser's subscription log in without a password.
 */
static json_t *ask_publisher(const json_t *request)
{
	const struct sql_word words[] = { { "connect_timeout", CONNECT_S },
		{ "application_name", "pgregent" }, { "replication", "false" }, { NULL, NULL } };
	char error[ERROR_BYTES] = "";
	PGconn *conn = sql_open(json_path_or_empty(request, SUBSCRIPTION_REQUEST_CONNINFO), words);
	if (PQstatus(conn) != CONNECTION_OK)
		snprintf(error, sizeof(error), "could not connect to the publisher: %s",
			sql_error(conn));
	else if (json_is_true(json_object_get(request, SUBSCRIPTION_REQUEST_NEEDS_PASSWORD)) &&
		 !PQconnectionUsedPassword(conn))
		snprintf(error, sizeof(error),
			"its owner is no superuser, and the publisher asks for no password");
	json_t *result = error[0] != '\0' ? error_result(request, error) : read_slot(request, conn);
	PQfinish(conn);
	return result;
}

/* The path may be the server's standard error. Reading a pipe would take lines away from its
 * reader. */
static int open_log(const char *path)
{
	struct sockaddr_un journal = { .sun_family = AF_UNIX, .sun_path = JOURNAL_SOCKET };
	struct stat st;
	if (stat(path, &st) < 0 || (!S_ISREG(st.st_mode) && !S_ISSOCK(st.st_mode)))
		return -1;
	int fd = S_ISREG(st.st_mode) ? open(path, O_RDONLY | O_CLOEXEC)
				     : socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0 ||
		(S_ISREG(st.st_mode)
				? st.st_size < TAIL_BYTES || lseek(fd, -TAIL_BYTES, SEEK_END) >= 0
				: connect(fd, (struct sockaddr *)&journal, sizeof(journal)) == 0))
		return fd;
	close(fd);
	return -1;
}

static json_t *search_log(const json_t *request)
{
	AUTO(buf) log = BUF_INIT(2 * TAIL_BYTES);
	AUTO_FD fd = open_log(json_path_or_empty(request, SUBSCRIPTION_REQUEST_LOG_FILE));
	char chunk[64 * 1024], error[ERROR_BYTES];
	ssize_t n;
	for (struct wait w = wait_begin(JOURNAL_MS, 0); fd >= 0 && wait_more(&w) &&
							wait_readable(&w, fd) &&
							(n = read(fd, chunk, sizeof(chunk))) > 0;) {
		/* A crash can leave zero bytes in a log. */
		for (ssize_t i = 0; i < n; i++)
			chunk[i] = chunk[i] == '\0' ? '?' : chunk[i];
		if (log.len > TAIL_BYTES)
			buf_consume(&log, log.len - TAIL_BYTES);
		buf_add(&log, chunk, (size_t)n);
	}
	bool found = subscription_log_error(buf_str(&log),
		json_path_or_empty(request, SUBSCRIPTION_REQUEST_NAME),
		json_is_true(json_object_get(request, SUBSCRIPTION_REQUEST_COPIES))
			? WORKER_COPIES
			: WORKER_APPLIES,
		error, sizeof(error));
	return found ? error_result(request, error) : json_object();
}

int oneshot_check_subscription(void)
{
	json_auto_t *request = json_read_str(getenv(CHECK_SUBSCRIPTION_REQUEST));
	if (request == NULL || unsetenv(CHECK_SUBSCRIPTION_REQUEST) < 0)
		return 2;
	json_auto_t *result = json_object_get(request, SUBSCRIPTION_REQUEST_LOG_FILE) != NULL
				      ? search_log(request)
				      : ask_publisher(request);
	return json_dumpf(result, stdout, JSON_COMPACT) < 0 || fflush(stdout) != 0;
}
