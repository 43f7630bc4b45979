/* query: SQL at one member. Part of pgregentctl. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"
#include "ctl/access/groups.h"
#include "ctl/access/login.h"
#include "ctl/access/shield.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/table.h"
#include "ctl/terminal/watch.h"
#include "ctl/terminal/when.h"

#define SQL_MAX	    1048576
#define COLUMNS_MAX 1664 /* PostgreSQL's own bound for a target list */

enum { OID_BOOL = 16, OID_INT8 = 20, OID_INT2 = 21, OID_INT4 = 23, OID_OID = 26 };
enum { OID_FLOAT4 = 700, OID_FLOAT8 = 701, OID_TIMESTAMPTZ = 1184 };

struct query {
	struct view v;
	const char *member, *role, *user, *database, *password;
	char *sql;
	struct login node;
	struct login *login; /* NULL = the options and libpq's environment decide */
};

static char *read_sql(const char *path)
{
	AUTO_ROOT root = root_for_path(ROOT_READS_INPUT, path);
	FILE *f = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
	if (f == NULL)
		fail_usage("Invalid value for '-f' / '--file': '%s': %s", path, strerror(errno));
	AUTO(buf) text = BUF_INIT(SQL_MAX);
	struct err err = ERR_INIT;
	const char *name = f == stdin ? "standard input" : path;
	if (text_input_read(f, &text, &err) != ERR_OK)
		fail("%s: %s", name, err.text);
	if (strlen(buf_str(&text)) != text.len)
		fail("%s is not text: it has a zero byte", name);
	if (f != stdin)
		(void)fclose(f);
	return strdup(buf_str(&text));
}

static bool format_known(const char *format)
{
	return strcmp(format, "tsv") == 0 || strcmp(format, "pretty") == 0 ||
	       strcmp(format, "json") == 0 || strcmp(format, "yaml") == 0 ||
	       strcmp(format, "yml") == 0;
}

/* One row without header: when, and what. */
static void print_note(const char *note, const char *format, const char *delimiter)
{
	static const struct table_column fields[] = { { "Field 1", "Field 1", false },
		{ "Field 2", "Field 2", false } };
	char stamp[48];
	when_stamp(stamp, sizeof(stamp), 0);
	if (strcmp(format, "tsv") == 0) {
		printf("%s%s%s\n", stamp, delimiter, note);
		return;
	}
	if (!format_known(format))
		return;
	json_t *rows = json_pack("[[s,s]]", stamp, note);
	AUTO(buf) out = BUF_INIT(LIMIT_DCS_TREE);
	/* json and yaml have no titles to put the values under: one empty object. */
	bool pretty = strcmp(format, "pretty") == 0;
	struct table t = { .columns = fields, .column_count = pretty ? 2 : 0, .rows = rows };
	if (!table_write(&t, table_format_of(format), &out))
		fail("The note is too long");
	(void)fputs(buf_str(&out), stdout);
	json_decref(rows);
}

/* As Patroni's driver gives it: numbers, booleans, None, and an offset with minutes. */
static json_t *cell(const PGresult *r, int row, int col)
{
	if (PQgetisnull(r, row, col))
		return json_null();
	const char *text = PQgetvalue(r, row, col);
	size_t len = strlen(text);
	int64_t n = 0;
	char *end = NULL, longer[80];
	switch (PQftype(r, col)) {
	case OID_BOOL: return json_boolean(text[0] == 't');
	case OID_INT2:
	case OID_INT4:
	case OID_INT8:
	case OID_OID: return str_to_i64(text, &n) ? json_integer(n) : json_string(text);
	case OID_FLOAT4:
	case OID_FLOAT8: {
		double d = strtod(text, &end);
		json_t *v = end != text && *end == '\0' ? json_real(d) : NULL;
		return v != NULL ? v : json_string(text); /* NaN, Infinity: text */
	}
	case OID_TIMESTAMPTZ:
		if (len > 3 && (text[len - 3] == '+' || text[len - 3] == '-') &&
			str_format(longer, sizeof(longer), "%s:00", text))
			return json_string(longer);
		return json_string(text);
	default: return json_string(text);
	}
}

static void print_delimited(const struct table *t, const char *delimiter)
{
	char text[64];
	size_t index, col;
	json_t *row, *v;
	for (unsigned i = 0; i < t->column_count; i++)
		printf("%s%s", i > 0 ? delimiter : "", t->columns[i].title);
	printf("\n");
	json_array_foreach(t->rows, index, row)
	{
		json_array_foreach(row, col, v)
		{
			const char *s = json_string_value(v);
			if (s == NULL && json_text(v, text, sizeof(text)))
				s = text;
			printf("%s%s", col > 0 ? delimiter : "", s != NULL ? s : "");
		}
		printf("\n");
	}
}

static void print_rows(const PGresult *r, const char *format, const char *delimiter)
{
	static struct table_column columns[COLUMNS_MAX];
	if (!format_known(format))
		return;
	int count = PQnfields(r);
	if (count > COLUMNS_MAX)
		fail("The result has more than %d columns", COLUMNS_MAX);
	for (int i = 0; i < count; i++)
		columns[i] = (struct table_column){ PQfname(r, i), PQfname(r, i), false };
	json_t *rows = json_array();
	for (int i = 0; i < PQntuples(r); i++) {
		json_t *row = json_array();
		for (int k = 0; k < count; k++)
			if (json_array_append_new(row, cell(r, i, k)) != 0)
				fail("The result has a value that is not valid UTF-8");
		(void)json_array_append_new(rows, row);
	}
	struct table t = { .columns = columns, .column_count = (unsigned)count, .rows = rows };
	AUTO(buf) out = BUF_INIT(LIMIT_DCS_TREE);
	if (strcmp(format, "tsv") == 0)
		print_delimited(&t, delimiter);
	else if (!table_write(&t, table_format_of(format), &out))
		fail("The result is too large for format %s", format);
	else
		(void)fputs(buf_str(&out), stdout);
	json_decref(rows);
}

static const json_t *target(const struct query *q)
{
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(q->v.doc, "members"), index,
		m) if (member_str(m, "host")[0] != '\0' &&
		       (q->member != NULL
				       ? strcmp(member_str(m, "name"), q->member) == 0
				       : member_has_role(m,
						 q->role != NULL ? q->role : "leader"))) return m;
	return NULL;
}

static PGconn *open_with(const struct query *q, const json_t *m, const char *options)
{
	char port[16];
	if (q->login != NULL) {
		bool named = q->database != NULL || getenv("PGDATABASE") != NULL;
		return login_open(q->login, m, named ? q->database : login_database(q->login),
			"Patroni ctl", options);
	}
	put_format(port, sizeof(port), "%lld",
		(long long)json_integer_value(json_object_get(m, "port")));
	/* What is NULL is left to libpq: its environment and ~/.pgpass. */
	const struct sql_word words[] = { { "host", member_str(m, "host") }, { "port", port },
		{ "user", q->user }, { "password", q->password }, { "dbname", q->database },
		{ "fallback_application_name", "Patroni ctl" }, { "connect_timeout", "5" },
		{ "options", options }, { 0 } };
	AUTO_ROOT root = root_for_path(ROOT_LOGS_IN, getenv("HOME") != NULL ? getenv("HOME") : "/");
	return sql_open(NULL, words);
}

/* With a login of the caller's own, patronictl leaves the session as Patroni's program does. */
static PGconn *connect_to(const struct ctl *c, const struct query *q, const json_t *m)
{
	AUTO(buf) options = BUF_INIT(SHIELD_OPTIONS_BYTES);
	PGconn *conn = open_with(q, m, NULL);
	if (PQstatus(conn) == CONNECTION_OK && q->login == NULL && !c->as_patronictl)
		login_check_server(&q->node, m, conn);
	if (PQstatus(conn) != CONNECTION_OK || (c->as_patronictl && q->login == NULL) ||
		!shield_options(conn, NULL, &options))
		return conn;
	PQfinish(conn);
	return open_with(q, m, buf_str(&options));
}

/* Only these roles are asked of the server itself; the leader is whoever holds the key. */
static bool role_agrees(const struct query *q, PGconn *conn)
{
	if (q->role == NULL || strcmp(q->role, "any") == 0 || strcmp(q->role, "leader") == 0)
		return true;
	PGresult *r = sql_run(conn, "SELECT pg_catalog.pg_is_in_recovery()", SQL_SHORT_MS);
	bool known = PQresultStatus(r) == PGRES_TUPLES_OK && PQntuples(r) == 1;
	bool recovers = known && PQgetvalue(r, 0, 0)[0] == 't';
	PQclear(r);
	return known && recovers == (strcmp(q->role, "primary") != 0);
}

static void note_error(const char *what, const char *format, const char *delimiter)
{
	AUTO(buf) text = BUF_INIT(LIMIT_DCS_TREE);
	buf_addf(&text, "ERROR, SQLSTATE: %s", what);
	for (size_t i = 0; i < text.len; i++)
		if (text.data[i] == '\n')
			text.data[i] = ' ';
	print_note(buf_str(&text), format, delimiter);
}

/* patronictl reports a statement without rows as an error, and shows no error's message. */
static bool run_sql(const struct ctl *c, const struct query *q, PGconn *conn, const char *format,
	const char *delimiter)
{
	PGresult *r = sql_run(conn, q->sql, WAIT_FOREVER);
	const char *state = PQresultErrorField(r, PG_DIAG_SQLSTATE);
	ExecStatusType status = PQresultStatus(r);
	if (status == PGRES_TUPLES_OK)
		print_rows(r, format, delimiter);
	else if (status == PGRES_EMPTY_QUERY)
		note_error("the SQL has no statement", format, delimiter);
	else if (status != PGRES_COMMAND_OK)
		note_error(state != NULL ? state : sql_error(conn), format, delimiter);
	else if (c->as_patronictl)
		note_error("no results to fetch", format, delimiter);
	else
		print_note(PQcmdStatus(r), format, delimiter);
	if (state != NULL && !c->as_patronictl)
		(void)fputs(sql_error(conn), stderr);
	PQclear(r);
	return status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK;
}

static bool query_once(
	const struct ctl *c, const struct query *q, const char *format, const char *delimiter)
{
	char note[LIMIT_NAME + 64] = "No connection is available";
	if (q->member != NULL)
		put_format(
			note, sizeof(note), "No connection to member %s is available", q->member);
	else if (q->role != NULL)
		put_format(note, sizeof(note), "No connection to role %s is available", q->role);
	const json_t *m = target(q);
	PGconn *conn = m != NULL ? connect_to(c, q, m) : NULL;
	if (conn == NULL) {
		print_note(note, format, delimiter);
		return false;
	}
	bool succeeded = false;
	if (PQstatus(conn) != CONNECTION_OK)
		note_error(PQerrorMessage(conn), format, delimiter);
	else if (!role_agrees(q, conn))
		print_note(note, format, delimiter);
	else
		succeeded = run_sql(c, q, conn, format, delimiter);
	PQfinish(conn);
	return succeeded;
}

/* The superuser of a cluster of init has no password, but the node's certificate. */
static void choose_login(const struct ctl *c, struct query *q)
{
	const char *user = q->user != NULL ? q->user : getenv("PGUSER");
	login_read(c, &q->v, &q->node);
	if (!login_is_of_init(&q->node) || q->password != NULL ||
		(user != NULL && !str_eq(user, login_superuser(&q->node))))
		return;
	q->login = &q->node;
}

void cmd_query(struct ctl *c, const struct args *a)
{
	static struct query q;
	char password[256];
	const char *file = args_value(a, "file"), *command = args_value(a, "command");
	const char *format = args_value(a, "format"), *delimiter = args_value(a, "delimiter");
	if (file != NULL && command != NULL)
		fail("--file and --command are mutually exclusive options");
	if (file == NULL && command == NULL)
		fail("You need to specify either --command or --file");
	q.sql = file != NULL ? read_sql(file) : strdup(command);
	q.member = args_value(a, "member");
	q.role = args_value(a, "role");
	q.user = args_value(a, "username");
	q.database = args_value(a, "dbname");
	if (q.member != NULL && q.role != NULL)
		fail("--role and --member are mutually exclusive options");
	if (args_has(a, "password")) {
		/* The statements have used standard input up. */
		if (file != NULL && str_eq(file, "-") && freopen("/dev/tty", "r", stdin) == NULL)
			fail("--password needs a terminal when the statements come from standard "
			     "input");
		prompt_hidden("Password", password, sizeof(password));
		q.password = password;
	}
	format = format != NULL ? format : "tsv";
	delimiter = delimiter != NULL ? delimiter : "\t";
	/* As Patroni does: any format is taken, one that nobody knows prints nothing. */
	if (!format_known(format))
		(void)fprintf(stderr,
			"Warning: format %s is not one of pretty, tsv, json, yaml, yml: "
			"nothing will be shown\n",
			format);
	groups_read(c, source_scope_of(c, a), &q.v);
	choose_login(c, &q);
	double seconds = watch_interval(a);
	int64_t at_us = clock_monotonic_us();
	for (;;) {
		if (!query_once(c, &q, format, delimiter))
			fail_at_exit(c);
		if (fflush(stdout) != 0 || seconds <= 0)
			break;
		watch_sleep(seconds, &at_us);
	}
	free(q.sql);
	source_done(&q.v);
}
