/* psql: PostgreSQL's own psql on the leader, as the superuser. Part of pgregentctl. */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/validate/program.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/sql/login.h"
#include "ctl/terminal/detached.h"

static void set_variable(const char *name, const char *value)
{
	if ((value != NULL ? setenv(name, value, 1) : unsetenv(name)) < 0)
		fail("Could not set %s: %m", name);
}

/* Root's other variables may hold secrets, and name files that only root can use. HOME is
 * already the user's. */
static bool is_harmless(const char *entry)
{
	static const char *const beginnings[] = { "HOME=", "PATH=", "TERM=", "COLUMNS=", "LANG=",
		"LC_", "TZ=", "PAGER=", "LESS=", "EDITOR=", "VISUAL=", "PSQL_PAGER=",
		"PSQL_EDITOR=", "PGDATABASE=", "PGOPTIONS=", "PGAPPNAME=", "PGTZ=",
		"PGCLIENTENCODING=", "PGCONNECT_TIMEOUT=" };
	for (unsigned i = 0; i < ARRAY_LEN(beginnings); i++) {
		if (str_starts(entry, beginnings[i]))
			return true;
	}
	return false;
}

static void forget_root(void)
{
	json_auto_t *dropped = json_array();
	char dir[PATH_MAX];
	for (char **entry = environ; *entry != NULL; entry++) {
		if (!is_harmless(*entry))
			json_array_append_new(
				dropped, json_stringn_nocheck(*entry, strcspn(*entry, "=")));
	}
	for (size_t i = 0; i < json_array_size(dropped); i++)
		(void)unsetenv(json_string_value(json_array_get(dropped, i)));
	/* psql complains of a working directory that it cannot enter, such as /root. */
	if ((getcwd(dir, sizeof(dir)) == NULL || access(dir, X_OK) < 0) && chdir("/") < 0)
		fail("Could not change to the directory /: %m");
}

/* In the environment no password shows in ps, and psql's own options and \connect still work. */
static void export_login(const struct login *l, const char *database)
{
	static const char *const variables[][2] = { { "host", "PGHOST" }, { "port", "PGPORT" },
		{ "user", "PGUSER" }, { "password", "PGPASSWORD" }, { "sslmode", "PGSSLMODE" },
		{ "sslrootcert", "PGSSLROOTCERT" }, { "sslcert", "PGSSLCERT" },
		{ "sslkey", "PGSSLKEY" }, { "sslcrl", "PGSSLCRL" }, { "sslcrldir", "PGSSLCRLDIR" },
		{ "gssencmode", "PGGSSENCMODE" }, { "channel_binding", "PGCHANNELBINDING" } };
	for (const struct sql_word *w = l->words; w->key != NULL; w++) {
		for (unsigned i = 0; i < ARRAY_LEN(variables); i++) {
			if (str_eq(w->key, variables[i][0]))
				set_variable(variables[i][1], w->value);
		}
	}
	if (database != NULL || getenv("PGDATABASE") == NULL)
		set_variable("PGDATABASE", database != NULL ? database : login_database(l));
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

static const json_t *choose_member(struct ctl *c, const struct args *a, struct view *v)
{
	unsigned own_words = a->word_count - a->words_after_dashes;
	const char *name = args_value(a, "member");
	if (own_words > 1)
		fail_usage("Got unexpected extra argument (%s); put the arguments of psql after --",
			a->words[1]);
	const char *scope = source_scope(c, own_words > 0 ? a->words[0] : NULL);
	source_read(c, scope, v);
	if (name == NULL)
		return login_await_leader(c, scope, v);
	if (member_find(v, name) == NULL)
		fail("The cluster %s has no member %s", v->scope, name);
	return member_find(v, name);
}

void cmd_psql(struct ctl *c, const struct args *a)
{
	static const char *argv[1 + 2 * ARGS_GIVEN_MAX + ARGS_WORDS_MAX + 1];
	struct view v;
	struct login login;
	char program[LIMIT_PATH];
	unsigned count = 0;
	bool was_root = getuid() == 0;
	const json_t *member = choose_member(c, a, &v);
	login_read(c, &login);
	login_leave_root(c, &login);
	if (was_root)
		forget_root();
	PQfinish(login_require(&login, member, login_database(&login), "pgregentctl", NULL));
	export_login(&login, args_value(a, "dbname"));
	const char *bin_dir = json_path_text(login.tree, "postgresql.bin_dir");
	if (!program_find(bin_dir, "psql", program, sizeof(program)) &&
		!program_find(NULL, "psql", program, sizeof(program)))
		fail("psql is neither in postgresql.bin_dir nor in PATH: install PostgreSQL's "
		     "client programs");
	argv[count++] = program;
	for (unsigned i = 0; i < a->given_count; i++) {
		if (str_eq(a->given[i].opt->name, "command")) {
			argv[count++] = "-c";
			argv[count++] = a->given[i].value;
		}
	}
	for (unsigned i = a->word_count - a->words_after_dashes; i < a->word_count; i++)
		argv[count++] = a->words[i];
	if (!was_root) {
		execv(program, (char *const *)argv);
		fail("Could not execute %s: %m", program);
	}
	c->status = detached_run(argv, is_interactive(argv));
	login_done(&login);
	source_done(&v);
}
