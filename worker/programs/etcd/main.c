/* pgregent-store: keeps an etcd on this node for those who have no store of their own (section
 * raft), as a child of the supervisor or, with --witness, by itself on a machine without
 * PostgreSQL. It holds no lease and decides nothing: it may crash or hang, and the members ask the
 * other nodes. */
#include <errno.h>
#include <gnutls/gnutls.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/agent_user.h"
#include "common/core/log.h"
#include "common/core/ipc/store_exit.h"
#include "common/core/str.h"
#include "worker/programs/etcd/state_files.h"
#include "worker/programs/etcd/node.h"

struct order {
	bool witness, recover;
	const char *user, *config, *run_dir;
};

static bool parse(struct order *o, int argc, char **argv)
{
	for (int i = 1; i < argc; i++) {
		if (str_eq(argv[i], "--witness"))
			o->witness = true;
		else if (str_eq(argv[i], "--recover-store"))
			o->recover = true;
		else if (str_eq(argv[i], "--user") && i + 1 < argc)
			o->user = argv[++i];
		else if (str_starts(argv[i], "--user="))
			o->user = argv[i] + strlen("--user=");
		else if (str_eq(argv[i], "--runtime-dir") && i + 1 < argc) /* of the supervisor */
			o->run_dir = argv[++i];
		else if (argv[i][0] == '-' || o->config != NULL)
			return false;
		else
			o->config = argv[i];
	}
	return !(o->witness && o->recover);
}

/* The supervisor starts it as the right user; by hand it may come as root. */
static enum err_code leave_root(const char *name, struct err *err)
{
	struct agent_user user;
	if (geteuid() != 0)
		return ERR_OK;
	name = name != NULL ? name : "postgres";
	if (agent_user_named(name, &user, NULL) != ERR_OK)
		return err_set(err, ERR_NOTFOUND, 0,
			"the embedded etcd does not run as root, and there is no user %s: name one with --user",
			name);
	if (!agent_user_choose(&user) || !root_give_up())
		return err_set(err, ERR_SYS, errno, "could not switch to user %s", name);
	return ERR_OK;
}

int main(int argc, char **argv)
{
	static struct node node;
	struct order o = { .config = NULL };
	struct err err = ERR_INIT;
	if (!parse(&o, argc, argv)) {
		fprintf(stderr, "usage: pgregent --witness | --recover-store [--user NAME] "
				"[configfile]\n");
		return 2;
	}
	umask(0077);
	alive_hold_signals();
	log_open("raft: ", 2, LOG_INFO);
	node.config = o.config;
	node.run_dir = o.run_dir;
	node.argv = argv;
	enum err_code rc = leave_root(o.user, &err);
	if (rc == ERR_OK && gnutls_global_init() != 0)
		rc = err_set(&err, ERR_STATE, 0, "GnuTLS");
	if (rc == ERR_OK && o.recover) {
		rc = node_read(&node, &err);
		if (rc == ERR_OK)
			return files_recover(&node.set);
	}
	if (rc == ERR_OK)
		rc = node_run(&node, &err);
	if (rc == ERR_OK)
		return node.left && node.run_dir != NULL ? STORE_EXIT_LEFT : 0;
	log_fatal("%s", err.text);
	return 1;
}
