/* pgregent-setup, which pgregent executes for its commands, such as init. See setup.h. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/load/local.h"
#include "common/core/str.h"
#include "common/core/text_input.h"
#include "common/model/operations.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

/* A command without its row of operations.def does not compile. */
#pragma GCC diagnostic push
#pragma GCC diagnostic error "-Wmissing-field-initializers"
static const struct {
	const char *name;
	enum err_code (*run)(struct setup *s, struct err *err);
	enum cluster_command row;
} handlers[] = { { "init", command_init, CMD_INIT }, { "join", command_join, CMD_JOIN },
	{ "token", command_token, CMD_TOKEN }, { "nodes", command_nodes, CMD_NONE },
	{ "set", command_set, CMD_SET }, { "move", command_move, CMD_MOVE },
	{ "leave", command_leave, CMD_LEAVE }, { "authority", command_authority, CMD_NONE } };
#pragma GCC diagnostic pop

/* In the build directory, or in PREFIX/bin beside PREFIX/lib/pgregent, or else in PATH. */
static void find_pgregent(const char *self, char out[static LIMIT_PATH])
{
	static const char *const places[] = { "%.*s/pgregent", "%.*s/../../bin/pgregent" };
	const char *slash = strrchr(self, '/');
	for (unsigned i = 0; slash != NULL && i < ARRAY_LEN(places); i++) {
		if (str_format(out, LIMIT_PATH, places[i], (int)(slash - self), self) &&
			access(out, X_OK) == 0)
			return;
	}
	snprintf(out, LIMIT_PATH, "pgregent");
}

/* Earlier releases took any word for the name of the configuration, and that keeps working. Another
 * file of that name, such as a saved token, does not hide the command. */
static bool is_configuration(const char *path)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	struct local_config c;
	struct err err = ERR_INIT;
	bool is = false;
	if (access(path, F_OK) == 0) {
		is = local_load(&c, path, &err) == ERR_OK &&
		     (json_object_get(c.lines, "scope") != NULL ||
			     json_object_get(c.lines, "postgresql") != NULL);
		local_done(&c);
	}
	/* A configuration with a syntax error must not become a new cluster. */
	buf_adds(&text, "\n");
	return is || (callers_file_read(path, &text, NULL) == ERR_OK &&
			     (strstr(buf_str(&text), "\nscope:") != NULL ||
				     strstr(buf_str(&text), "\npostgresql:") != NULL));
}

static int run_agent(struct setup *s, char **argv)
{
	char path[LIMIT_NAME];
	snprintf(path, sizeof(path), "./%s", argv[1]);
	argv[0] = s->program;
	argv[1] = path;
	AUTO_ROOT root = root_for(ROOT_STARTS_AGENT);
	execvp(s->program, argv);
	fprintf(stderr, "pgregent: could not execute %s: %s\n", s->program, strerror(errno));
	return 1;
}

static enum err_code run_command(struct setup *s, struct err *err)
{
	enum err_code rc = gnutls_global_init() == 0
				   ? machine_paths(s, err)
				   : err_set(err, ERR_STATE, 0, "could not initialize GnuTLS");
	for (unsigned i = 0; rc == ERR_OK && i < ARRAY_LEN(handlers); i++) {
		if (str_eq(s->o.command, handlers[i].name))
			return handlers[i].run(s, err);
	}
	return rc;
}

int main(int argc, char **argv)
{
	static struct setup setup;
	struct err err = ERR_INIT;
	AUTO(buf) shown = BUF_INIT(4096);
	find_pgregent(argv[0], setup.program);
	(void)agent_user_enter(); /* node_user_take reports it if root cannot change its IDs. */
	if (argc > 1 && is_configuration(argv[1]))
		return run_agent(&setup, argv);
	text_input_trim_arguments(argc, argv, NULL);
	int status = options_read(&setup.o, argc, argv, &err) == ERR_OK ? 0 : 2;
	if (status == 0 && setup.o.help) {
		options_print_help(setup.o.command);
		return 0;
	}
	signal(SIGPIPE, SIG_IGN);
	memset(setup.held, -1, sizeof(setup.held));
	loop_init(&setup.node.loop);
	if (status == 0 && run_command(&setup, &err) != ERR_OK)
		status = 1;
	fflush(stdout);
	buf_add_shown(&shown, err.text);
	if (status != 0)
		fprintf(stderr, "pgregent: %s%s\n", buf_str(&shown),
			strstr(err.text, strerror(EACCES)) != NULL ? root_hint() : "");
	return status;
}
