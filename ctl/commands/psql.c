/* psql: PostgreSQL's own psql on the leader, as the superuser. Part of pgregentctl. */
#include <getopt.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/validate/program.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/login.h"
#include "ctl/access/root.h"
#include "ctl/access/shield.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/copy_login.h"
#include "ctl/terminal/detached.h"
#include "ctl/terminal/fail.h"

#define ARGV_MAX (1 + 2 * ARGS_GIVEN_MAX + ARGS_WORDS_MAX + 1)

struct session {
	const char *database, *user; /* NULL = the default */
};

/* psql would report that the file does not exist, or use one of that name in "/". */
static void check_file(int letter, const char *path)
{
	if (letter == 'f' && !str_eq(path, "-") && root_keeps_file(path, R_OK))
		fail("psql runs as the agent's user, who cannot read %s. Give the file as input: pgregentctl psql <FILE",
			path);
	if ((letter == 'L' || (letter == 'o' && path[0] != '|')) && root_keeps_file(path, W_OK))
		fail("psql runs as the agent's user, who cannot write %s. Redirect the output: pgregentctl psql >FILE",
			path);
}

/* psql's own arguments take precedence over ours. The options are those that have a value. */
static struct session read_session(const struct args *a)
{
	static const char *const with_value[] = { "command", "field-separator", "host", "port",
		"pset", "record-separator", "table-attr", "set", "variable" };
	static char *words[ARGV_MAX] = { "psql" };
	struct option options[ARRAY_LEN(with_value) + 6] = { { "dbname", 1, NULL, 'd' },
		{ "username", 1, NULL, 'U' }, { "file", 1, NULL, 'f' }, { "output", 1, NULL, 'o' },
		{ "log-file", 1, NULL, 'L' } };
	struct session s = { NULL, NULL };
	int count = 1;
	for (unsigned i = 0; i < ARRAY_LEN(with_value); i++)
		options[5 + i] = (struct option){ with_value[i], 1, NULL, 'c' };
	for (unsigned i = a->word_count - a->words_after_dashes; i < a->word_count; i++)
		words[count++] = (char *)a->words[i];
	optind = 0;
	for (int letter; (letter = getopt_long(count, words, ":c:d:f:F:h:L:o:p:P:R:T:U:v:", options,
				  NULL)) != -1;) {
		s.database = letter == 'd' ? optarg : s.database;
		s.user = letter == 'U' ? optarg : s.user;
		check_file(letter, optarg);
	}
	if (s.database == NULL && optind < count)
		s.database = words[optind++];
	if (s.user == NULL && optind < count)
		s.user = words[optind];
	s.database = s.database != NULL ? s.database : args_value(a, "dbname");
	s.database = s.database != NULL ? s.database : getenv("PGDATABASE");
	return s;
}

/* Takes the connection. The options also stay in effect after a \connect. */
static void export_session(PGconn *conn, struct session s)
{
	AUTO(buf) options = BUF_INIT(SHIELD_OPTIONS_BYTES);
	if (shield_options(conn, s.user, &options) && isatty(STDERR_FILENO))
		(void)fputs(
			"Note: search_path is empty, so that no function of the database's owner runs in place of a built-in one. Write names with their schema.\n",
			stderr);
	PQfinish(conn);
	login_set_variable("PGOPTIONS", buf_str(&options));
	login_set_variable("PGDATABASE", s.database);
}

/* Whether psql will ask for statements, instead of running those of an option. */
static bool is_interactive(const char *const *argv)
{
	for (const char *const *word = argv + 1; *word != NULL; word++) {
		bool letters = (*word)[0] == '-' && (*word)[1] != '-';
		if (letters ? strpbrk(*word, "cfl") != NULL
			    : str_starts(*word, "--command") || str_starts(*word, "--file") ||
					str_eq(*word, "--list"))
			return false;
	}
	return true;
}

static void export_member(
	struct ctl *c, const struct args *a, const char *scope, struct view *v, struct login *l)
{
	const char *name = args_value(a, "member");
	const json_t *member =
		name != NULL ? member_find(v, name) : login_await_leader(c, scope, v);
	if (member == NULL)
		fail("The cluster %s has no member %s", v->scope, name);
	root_leave();
	root_forget_environment();
	struct session s = read_session(a);
	s.database = s.database != NULL ? s.database : login_database(l);
	PGconn *conn = login_require(l, member, login_database(l), "pgregentctl", NULL);
	/* If the second login fails, psql tries the way that has worked, and reports the error. */
	struct login working = *l;
	if (!str_eq(s.database, login_database(l))) {
		PQfinish(conn);
		conn = login_open(l, member, s.database, "pgregentctl", NULL);
	}
	login_export(working.words);
	export_session(conn, s);
}

static void export_copy(struct ctl *c, const struct args *a, const struct view *v)
{
	struct session s = read_session(a);
	AUTO(copy_login) copy = copy_login_open(c, v, args_value(a, "member"), s.database);
	root_forget_environment();
	s = read_session(a); /* Only now does it show which files psql can use. */
	s.database = copy.database;
	s.user = s.user != NULL ? s.user : copy.owner;
	copy_login_admit(&copy, copy.owner);
	copy_login_export(&copy, copy.owner);
	export_session(copy_login_connect(&copy, NULL), s);
}

void cmd_psql(struct ctl *c, const struct args *a)
{
	static const char *argv[ARGV_MAX];
	struct view v;
	struct login login;
	char program[LIMIT_PATH];
	unsigned count = 0, own_words = a->word_count - a->words_after_dashes;
	if (own_words > 1)
		fail_usage("Got unexpected extra argument (%s); put the arguments of psql after --",
			a->words[1]);
	const char *scope = source_scope(c, own_words > 0 ? a->words[0] : NULL);
	source_read(c, scope, &v);
	login_read(c, &v, &login);
	if (args_has(a, "copy"))
		export_copy(c, a, &v);
	else
		export_member(c, a, scope, &v, &login);
	const char *bin_dir = json_path_text(login.tree, "postgresql.bin_dir");
	if (!program_find(bin_dir, "psql", program, sizeof(program)) &&
		!program_find(NULL, "psql", program, sizeof(program)))
		fail("psql is neither in postgresql.bin_dir nor in PATH: install PostgreSQL's client programs");
	argv[count++] = program;
	for (unsigned i = 0; i < a->given_count; i++) {
		if (str_eq(a->given[i].opt->name, "command")) {
			argv[count++] = "-c";
			argv[count++] = a->given[i].value;
		}
	}
	for (unsigned i = a->word_count - a->words_after_dashes; i < a->word_count; i++)
		argv[count++] = a->words[i];
	if (!root_has_started_us()) {
		execv(program, (char *const *)argv);
		fail("Could not execute %s: %m", program);
	}
	c->status = detached_run(argv, is_interactive(argv));
	login_done(&login);
	source_done(&v);
}
