/* restore --copy-back: one table from the temporary copy into the cluster. Loading a table runs its
 * constraints and index expressions, which are its owner's code, and that code can undo a SET ROLE.
 * So the session itself has only the owner's rights. Nobody here knows the owner's password, so a
 * short-lived member of that role logs in. That role also creates the table, because the owner's
 * default privileges would grant again what was revoked. The dump is an archive and never passes
 * through psql, whose commands could open another session or a shell. Part of pgregentctl. */
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/core/child.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/temporary_copy.h"
#include "ctl/access/login.h"
#include "ctl/access/root.h"
#include "ctl/access/source.h"
#include "ctl/commands/restore/restore.h"
#include "ctl/shared/backup.h"
#include "ctl/shared/copy_login.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/detached.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"

#define STAND_IN       "pgregent_copy_back_"
#define SQL_BYTES      2048
#define MESSAGES_BYTES 8192
#define POLL_MS	       100

/* The table $1 and its partitions. */
#define WITH_TREE                                                                                  \
	"WITH RECURSIVE tree (oid) AS (SELECT $1::oid UNION SELECT inhrelid FROM tree"             \
	" JOIN pg_inherits ON inhparent = tree.oid"                                                \
	" JOIN pg_class c ON c.oid = inhrelid AND relispartition)"

static const char table_sql[] =
	"SELECT c.oid, c.oid::regclass, rolname, rolsuper FROM pg_class c"
	" JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_roles r ON r.oid = relowner,"
	" parse_ident($1) AS part WHERE relkind IN ('r', 'p', 'm', 'v', 'f', 'S')"
	" AND nspname !~ '^(pg_|information_schema$)' AND relname = part[cardinality(part)]::name"
	" AND (cardinality(part) = 1 OR cardinality(part) = 2 AND nspname = part[1]::name)"
	" ORDER BY nspname";
/* pg_dump takes a partitioned table without its partitions, and so without its rows. */
static const char patterns_sql[] =
	WITH_TREE " SELECT format('--table=\"%s\".\"%s\"', replace(nspname, '\"', '\"\"'),"
		  " replace(relname, '\"', '\"\"')) FROM tree JOIN pg_class c USING (oid)"
		  " JOIN pg_namespace n ON n.oid = relnamespace";
/* What the load would give to a role that did not have it. The owner of a partition has its code
 * run with the rights of the table's owner. A publication forgets the exception for a dropped
 * table, and would send all its rows. The column prexcept exists from PostgreSQL 19 on. */
static const char exposed_sql[] = WITH_TREE
	" SELECT format('The partition %s belongs to %s, whose code could run with the rights of %s',"
	" c.oid::regclass, c.relowner::regrole, t.relowner::regrole),"
	" format('ALTER TABLE %s OWNER TO %s, if you trust its constraints and indexes',"
	" c.oid::regclass, t.relowner::regrole) FROM tree JOIN pg_class c USING (oid), pg_class t"
	" WHERE t.oid = $1::oid AND NOT pg_has_role(c.relowner, t.relowner, 'MEMBER')"
	" UNION ALL SELECT format('The publication %I excludes %s, but would send all its rows once it is"
	" created again', pubname, prrelid::regclass), format('DROP PUBLICATION %I, if its consumers"
	" may get those rows', pubname) FROM tree JOIN pg_publication_rel r ON prrelid = tree.oid"
	" JOIN pg_publication p ON p.oid = prpubid WHERE (to_jsonb(r)->>'prexcept')::bool LIMIT 1";
/* What pg_restore cannot load as it was. It attaches a partition before it loads the rows, so the
 * parent's triggers would change them, and its indexes would exist twice. Only a superuser can
 * grant a privilege in the name of another role. */
static const char unloadable_sql[] = WITH_TREE
	" SELECT format('%s is a partition of %s, and can be loaded only as a table of its own',"
	" inhrelid::regclass, inhparent::regclass), format('ALTER TABLE %s DETACH PARTITION %s, and after"
	" the load run in the cluster: ALTER TABLE %1$s ATTACH PARTITION %2$s %s', inhparent::regclass,"
	" inhrelid::regclass, pg_get_expr(relpartbound, c.oid)) FROM pg_inherits"
	" JOIN pg_class c ON c.oid = inhrelid WHERE inhrelid = $1::oid AND relispartition"
	" UNION ALL SELECT format('%s has passed on a privilege on %s, which the owner cannot do in its"
	" name', grantor::regrole, c.oid::regclass), format('REVOKE GRANT OPTION FOR ALL ON %s FROM %s"
	" CASCADE, and grant those privileges again after the load', c.oid::regclass, grantor::regrole)"
	" FROM tree JOIN pg_class c USING (oid) JOIN pg_roles r ON r.oid = relowner AND NOT rolsuper,"
	" LATERAL (SELECT relacl UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = c.oid"
	" AND NOT attisdropped) AS acls (acl), aclexplode(acl) WHERE grantor <> relowner LIMIT 1";
/* What DROP TABLE removes without an error, and a dump of the table does not have. The applications
 * notice none of it. A publication of all tables or of a schema takes the table by itself. */
static const char left_out_sql[] = WITH_TREE
	" SELECT format('%s is no longer in the publication %I. Run ALTER PUBLICATION %2$I ADD TABLE"
	" %1$s, with any column list and row filter, and give its consumers a new copy of the table.',"
	" prrelid::regclass, pubname) FROM tree JOIN pg_publication_rel ON prrelid = tree.oid"
	" JOIN pg_publication p ON p.oid = prpubid"
	" UNION ALL SELECT format('%s gets no more rows from the subscription %I. To copy it again,"
	" TRUNCATE it, and run ALTER SUBSCRIPTION %2$I REFRESH PUBLICATION.', srrelid::regclass, subname)"
	" FROM tree JOIN pg_subscription_rel ON srrelid = tree.oid"
	" JOIN pg_subscription s ON s.oid = srsubid"
	" UNION ALL SELECT format('%s inherited from it, and was not copied. Copy it back too.',"
	" inhrelid::regclass) FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid"
	" WHERE inhparent = $1::oid AND NOT relispartition"
	" UNION ALL SELECT format('%s has lost a statistics object. Run as its owner: %s',"
	" stxrelid::regclass, pg_get_statisticsobjdef(s.oid)) FROM tree"
	" JOIN pg_statistic_ext s ON stxrelid = tree.oid";
/* The extension that keeps the table's rows in tables of its own, as TimescaleDB does. A dump has
 * neither those rows nor the extension's record of the table. Only catalogs are read, because the
 * database's owner could have put code behind any other name. */
static const char keeper_sql[] =
	"SELECT extname FROM pg_extension e WHERE EXISTS (SELECT FROM pg_inherits"
	" JOIN pg_class c ON c.oid = inhrelid AND NOT relispartition"
	" JOIN pg_depend ON classid = 'pg_namespace'::regclass AND objid = relnamespace"
	" WHERE inhparent = $1::oid AND deptype = 'e' AND refobjid = e.oid)"
	" OR extname = 'timescaledb' AND EXISTS (SELECT FROM pg_trigger"
	" WHERE tgrelid = $1::oid AND tgname = 'ts_insert_blocker')";
static const char cluster_sql[] =
	"SELECT (SELECT rolsuper FROM pg_roles WHERE rolname = $1), rolsuper, pg_is_in_recovery(),"
	" host(inet_client_addr()), now() + interval '5 min',"
	" (SELECT pg_has_role(datdba, oid, 'MEMBER') FROM pg_roles WHERE rolname = $1)"
	" FROM pg_database JOIN pg_roles r ON r.oid = datdba WHERE datname = current_database()";
/* Those of runs that were killed. Their passwords have expired. */
static const char leftovers_sql[] =
	"SELECT rolname FROM pg_roles r WHERE rolname ~ '^" STAND_IN "' AND rolvaliduntil < now()"
	" AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE usesysid = r.oid)";

struct run {
	struct copy_login copy;
	struct login login;
	const json_t *leader;
	PGconn *admin;		   /* the superuser's session in the cluster's database */
	PGresult *table, *cluster; /* of table_sql and cluster_sql */
	const char *name, *owner;  /* of the table; borrowed */
	char stand_in[LIMIT_NAME]; /* the role that loads the table; "" = not created */
	char password[PASSWORD_CHARS + 1];
};

static bool is_true(const PGresult *r, int column)
{
	return str_eq(PQgetvalue(r, 0, column), "t");
}

/* The names of a database's objects must not move the cursor of a terminal. */
static const char *shown(const char *name, struct buf *out)
{
	buf_add_shown(out, name);
	return buf_str(out);
}

/* The session converts no text, so a name that was typed in UTF-8 is converted here. The result is
 * NULL or has no row if the name needs no conversion. */
static PGresult *convert_name(const struct run *r, const char *given)
{
	AUTO(buf) hex = BUF_INIT(MESSAGES_BYTES);
	AUTO_FREE char *repaired = strdup(given);
	bool ascii = true;
	if (repaired == NULL)
		fail("out of memory");
	utf8_repair(repaired, '?');
	for (const unsigned char *p = (const unsigned char *)given; *p != '\0'; p++) {
		buf_addf(&hex, "%02x", *p);
		ascii = ascii && *p < 0x80;
	}
	if (ascii || hex.failed || !str_eq(repaired, given))
		return NULL;
	return copy_login_query(r->copy.admin,
		"SELECT convert_from(decode($1, 'hex'), 'UTF8')"
		" WHERE getdatabaseencoding() NOT IN ('UTF8', 'SQL_ASCII')",
		buf_str(&hex), "convert the name to the database's encoding");
}

static void find_table(struct run *r, const char *given)
{
	AUTO(buf) names = BUF_INIT(MESSAGES_BYTES);
	PGresult *converted = convert_name(r, given);
	bool differs = converted != NULL && PQntuples(converted) > 0;
	r->table = copy_login_query(r->copy.admin, table_sql,
		differs ? PQgetvalue(converted, 0, 0) : given, "look up the table");
	for (int i = 0; i < PQntuples(r->table); i++) {
		buf_adds(&names, i > 0 ? ", " : "");
		buf_add_shown(&names, PQgetvalue(r->table, i, 1));
	}
	if (PQntuples(r->table) == 0)
		fail("The database %s of the copy has no table %s", r->copy.database, given);
	if (PQntuples(r->table) > 1)
		fail("Give the table with its schema: %s", buf_str(&names));
	r->name = differs ? given : PQgetvalue(r->table, 0, 1);
	r->owner = PQgetvalue(r->table, 0, 2);
	PQclear(converted);
}

static void check_keeper(const struct run *r)
{
	AUTO(buf) name = BUF_INIT(MESSAGES_BYTES);
	AUTO(buf) extension = BUF_INIT(MESSAGES_BYTES);
	PGresult *keeper = copy_login_query(
		r->copy.admin, keeper_sql, PQgetvalue(r->table, 0, 0), "look up the extensions");
	if (PQntuples(keeper) > 0)
		fail("The extension %s manages this table, so it would come back empty. Nothing was changed.\n"
		     "Run CREATE TABLE old_rows AS TABLE %s in the copy, and copy old_rows back. Then create the table as you first did, and insert those rows",
			shown(PQgetvalue(keeper, 0, 0), &extension), shown(r->name, &name));
	PQclear(keeper);
}

/* A row of that query has the cause of a refusal, and the statement that removes it. */
static void refuse_if_found(const struct run *r, const char *sql)
{
	AUTO(buf) cause = BUF_INIT(MESSAGES_BYTES);
	AUTO(buf) statement = BUF_INIT(MESSAGES_BYTES);
	PGresult *found = copy_login_query(
		r->copy.admin, sql, PQgetvalue(r->table, 0, 0), "check the table in the copy");
	if (PQntuples(found) > 0)
		fail("%s. Nothing was changed.\n"
		     "To copy it back anyway, open the copy with pgregentctl psql --copy -- -U %s, and run there: %s",
			shown(PQgetvalue(found, 0, 0), &cause),
			member_str(r->copy.document, COPY_USER),
			shown(PQgetvalue(found, 0, 1), &statement));
	PQclear(found);
}

/* The owner of a database can replace the functions and types that another role's table uses. */
static void check_owner(struct run *r)
{
	AUTO(buf) owner = BUF_INIT(MESSAGES_BYTES);
	r->cluster = copy_login_query(r->admin, cluster_sql, r->owner, "look up the owner");
	if (is_true(r->cluster, 2))
		fail("The leader is in recovery, so nothing was changed");
	if (PQgetisnull(r->cluster, 0, 0))
		fail("The table's owner %s no longer exists in the cluster: create that role first",
			shown(r->owner, &owner));
	if ((is_true(r->table, 3) || is_true(r->cluster, 0)) &&
		!(r->copy.owner_is_superuser && is_true(r->cluster, 1)))
		fail("The table belongs to the superuser %s, but its database to an ordinary role, whose code could run while the table is loaded. "
		     "Nothing was changed.\nOpen the copy with pgregentctl psql --copy -- -U %s, give the table to an ordinary role with ALTER TABLE ... OWNER TO, and repeat this command",
			shown(r->owner, &owner), member_str(r->copy.document, COPY_USER));
	if (!is_true(r->cluster, 5))
		fail("The database and the table have different owners. Code of the database's owner could run with the rights of %s while the table is loaded. "
		     "Nothing was changed.\nOpen the copy with pgregentctl psql --copy -- -U %s, give the table to the database's owner with ALTER TABLE ... OWNER TO, and repeat this command",
			shown(r->owner, &owner), member_str(r->copy.document, COPY_USER));
}

/* ---- the role that logs in ---- */

/* The owner's code may have created something as that role. */
static bool drop_role(PGconn *conn, const char *role)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	buf_adds(&sql, "DROP OWNED BY ");
	buf_add_quoted(&sql, '"', role);
	buf_adds(&sql, "; DROP ROLE ");
	buf_add_quoted(&sql, '"', role);
	PGresult *result = sql_run(conn, buf_str(&sql), SQL_SHORT_MS);
	bool dropped = PQresultStatus(result) == PGRES_COMMAND_OK;
	PQclear(result);
	return dropped;
}

static void drop_stand_in(struct run *r)
{
	if (r->stand_in[0] == '\0')
		return;
	/* The session of an interrupted load may still hold its locks. One that is just ending
	 * would cause a warning. */
	const char *role = r->stand_in;
	PQclear(sql_run_params(r->admin, "SET client_min_messages = error",
		(struct sql_params){ .count = 0 }, SQL_SHORT_MS));
	PQclear(sql_run_params(r->admin,
		"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1",
		(struct sql_params){ .values = &role, .count = 1 }, SQL_SHORT_MS));
	if (!drop_role(r->admin, role))
		(void)fprintf(stderr,
			"Warning: could not drop the temporary role %s, whose password expires within 5 min: run DROP ROLE\n",
			role);
}

static void create_stand_in(struct run *r)
{
	AUTO(buf) sql = BUF_INIT(SQL_BYTES);
	PGresult *old = copy_login_query(r->admin, leftovers_sql, NULL, "list the roles");
	for (int i = 0; i < PQntuples(old); i++)
		(void)drop_role(r->admin, PQgetvalue(old, i, 0));
	PQclear(old);
	login_make_password(r->password);
	put_format(r->stand_in, sizeof(r->stand_in), STAND_IN "%.8s", r->password);
	login_make_password(r->password);
	AUTO_FREE char *verifier =
		PQencryptPasswordConn(r->admin, r->password, r->stand_in, "scram-sha-256");
	if (verifier == NULL)
		fail("Could not hash the password: %s", sql_error(r->admin));
	/* For a superuser's table the agent's superuser logs in, and only switches to this role. */
	buf_addf(&sql, "CREATE ROLE %s %s PASSWORD '%s' VALID UNTIL '%s' IN ROLE ", r->stand_in,
		is_true(r->cluster, 0) ? "SUPERUSER" : "LOGIN", verifier,
		PQgetvalue(r->cluster, 0, 4));
	buf_add_quoted(&sql, '"', r->owner);
	PQclear(copy_login_query(r->admin, buf_str(&sql), NULL, "create a temporary role"));
}

/* In pg_hba, +NAME stands for the members of a role. */
static void log_in_as_stand_in(struct run *r)
{
	AUTO(buf) owner = BUF_INIT(MESSAGES_BYTES);
	AUTO(buf) error = BUF_INIT(MESSAGES_BYTES);
	const char *address = PQgetvalue(r->cluster, 0, 3);
	r->login.role = r->stand_in;
	r->login.password = r->password;
	PGconn *conn = login_open(&r->login, r->leader, r->copy.database, "pgregentctl", NULL);
	bool logged_in = PQstatus(conn) == CONNECTION_OK;
	buf_adds(&error, sql_error(conn));
	PQfinish(conn);
	if (logged_in)
		return;
	const char *why = buf_str(&error);
	drop_stand_in(r);
	fail("Could not log in as a member of the table's owner, so nothing was changed: %.*s\n"
	     "If pg_hba has refused that, add this rule with pgregentctl edit-config --add-hba:\n"
	     "  %s %s +%s %s%s scram-sha-256",
		(int)strcspn(why, "\n"), why, login_is_of_init(&r->login) ? "hostssl" : "host",
		r->copy.database, shown(r->owner, &owner),
		address[0] != '\0' ? address : "samehost",
		address[0] == '\0'	       ? ""
		: strchr(address, ':') != NULL ? "/128"
					       : "/32");
}

/* ---- pg_dump and pg_restore ---- */

/* The agent's user has named these programs, so they get no part of root's terminal. */
static bool detach(const void *unused)
{
	(void)unused;
	return detached_leave_session();
}

static bool start(const struct run *r, struct child *c, const char **argv, struct buf *out_why)
{
	struct err err = ERR_INIT;
	char path[LIMIT_PATH];
	put_format(
		path, sizeof(path), "%s/%s", member_str(r->copy.document, COPY_BIN_DIR), argv[0]);
	argv[0] = path;
	c->argv = argv;
	c->prepare = detach;
	c->death_signal = SIGKILL;
	bool started = child_start(c, &err) == ERR_OK;
	c->argv = NULL;
	buf_adds(out_why, started ? "" : err.text);
	return started;
}

/* A table may be of any size, so only an interrupt ends the wait. */
static bool succeeds(struct child *c)
{
	while (!child_wait(c, POLL_MS)) {
		if (interrupt_pending())
			(void)kill(c->pid, SIGKILL);
	}
	return c->status == 0;
}

static void add_messages(int fd, struct buf *out)
{
	char text[MESSAGES_BYTES] = "", *rest = text;
	(void)!pread(fd, text, sizeof(text) - 1, 0);
	for (const char *line; (line = strsep(&rest, "\n")) != NULL;) {
		buf_adds(out, line[0] != '\0' ? "\n  " : "");
		buf_add_shown(out, line);
	}
}

/* pg_restore commits only after it has read a complete archive. */
static bool transfer(struct run *r, const char **dump_argv, struct buf *out_why)
{
	char role[LIMIT_NAME + 8];
	int ends[2];
	put_format(role, sizeof(role), "--role=%s", r->stand_in);
	/* The name of the database is in PGDATABASE, where it cannot pass for a connection string.
	 */
	const char *load_argv[] = { "pg_restore", "--dbname=connect_timeout=10", "--no-password",
		"--single-transaction", role, NULL };
	AUTO_FD messages = memfd_create("messages", MFD_CLOEXEC);
	AUTO_FD nothing = open("/dev/null", O_RDONLY | O_CLOEXEC);
	if (messages < 0 || nothing < 0 || pipe2(ends, O_CLOEXEC) < 0) {
		buf_addf(out_why, "%m");
		return false;
	}
	struct child dump = { .input = nothing, .output = ends[1], .errors = messages };
	struct child load = { .input = ends[0], .output = messages, .errors = messages };
	copy_login_export(&r->copy, r->owner);
	bool dumps = start(r, &dump, dump_argv, out_why);
	login_export(r->login.words);
	bool loads = dumps && start(r, &load, load_argv, out_why);
	fd_close(&ends[0]);
	fd_close(&ends[1]);
	bool loaded = loads && succeeds(&load);
	if (dumps)
		(void)succeeds(&dump);
	add_messages(messages, out_why);
	return loaded;
}

/* The result borrows from patterns. */
static const char **dump_arguments(const PGresult *patterns)
{
	static const char *const fixed[] = { "pg_dump", "--format=custom", "--compress=0",
		"--no-password", "--strict-names", "--no-subscriptions" };
	const char **argv =
		calloc(ARRAY_LEN(fixed) + (size_t)PQntuples(patterns) + 1, sizeof(*argv));
	if (argv == NULL)
		fail("out of memory");
	memcpy(argv, fixed, sizeof(fixed));
	for (int i = 0; i < PQntuples(patterns); i++)
		argv[ARRAY_LEN(fixed) + (size_t)i] = PQgetvalue(patterns, i, 0);
	return argv;
}

static void print_left_out(const PGresult *rows)
{
	for (int i = 0; i < PQntuples(rows); i++) {
		AUTO(buf) text = BUF_INIT(MESSAGES_BYTES);
		printf("Warning: %s\n", shown(PQgetvalue(rows, i, 0), &text));
	}
}

void restore_copy_back(struct ctl *c, const struct args *a, struct view *v)
{
	AUTO(buf) why = BUF_INIT(8 * MESSAGES_BYTES);
	AUTO(buf) name = BUF_INIT(MESSAGES_BYTES);
	AUTO(buf) owner = BUF_INIT(MESSAGES_BYTES);
	struct run r = { .leader = NULL };
	operations_ask(v, CMD_CREATE_APP, NULL);
	r.leader = login_await_leader(c, source_scope_of(c, a), v);
	login_read(c, v, &r.login);
	r.copy = copy_login_open(c, v, args_value(a, "member"), args_value(a, "database"));
	root_forget_environment();
	find_table(&r, args_value(a, "copy-back"));
	check_keeper(&r);
	refuse_if_found(&r, exposed_sql);
	refuse_if_found(&r, unloadable_sql);
	PGresult *patterns = copy_login_query(
		r.copy.admin, patterns_sql, PQgetvalue(r.table, 0, 0), "list the partitions");
	PGresult *left_out = copy_login_query(r.copy.admin, left_out_sql, PQgetvalue(r.table, 0, 0),
		"list the publications and subscriptions");
	const char **argv = dump_arguments(patterns);
	r.admin = login_require(&r.login, r.leader, r.copy.database, "pgregentctl",
		COPY_ADMIN_OPTIONS " -c DateStyle=ISO");
	check_owner(&r);
	copy_login_admit(&r.copy, r.owner);
	interrupt_catch();
	create_stand_in(&r);
	if (!is_true(r.cluster, 0))
		log_in_as_stand_in(&r);
	bool loaded = transfer(&r, argv, &why);
	drop_stand_in(&r);
	if (!loaded)
		fail("Could not copy the table back: %s%s",
			interrupt_pending() ? "interrupted" : "", buf_str(&why));
	printf("Copied the table %s back into the database %s, with the rights of its owner %s.%s\n",
		shown(r.name, &name), r.copy.database, shown(r.owner, &owner), buf_str(&why));
	print_left_out(left_out);
	free(argv);
	PQclear(left_out);
	PQclear(patterns);
	PQclear(r.table);
	PQclear(r.cluster);
	PQfinish(r.admin);
	copy_login_done(&r.copy);
	login_done(&r.login);
}
