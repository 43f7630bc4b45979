/* What is settled before the loop: arguments, environments, programs, the instance and its run-time
 * directory. Supervisor process. */
#pragma once
#include <stdbool.h>

#include "common/core/err.h"
#include "common/core/ipc/ipc_msgs.h"
#include "common/core/limits.h"
#include "supervisor/privs.h"

/* Owned by the process struct; read only after launch_instance. The environment arrays are
 * allocated once. */
struct launch {
	const char *user, *data_dir_option, *runtime_dir_option,
		*config;    /* of argv; NULL = not given */
	bool upgrade_check; /* --upgrade-check: say that this program starts, and which messages it
			       speaks */
	char self[LIMIT_PATH];	    /* our executable */
	char libexec[LIMIT_PATH];   /* where the helpers' programs are */
	char data_real[LIMIT_PATH]; /* data_dir without symbolic links; pm_start.c, too: one that
				       was not there yet, or is another now */
	char data_dir[LIMIT_PATH], scope[LIMIT_NAME], name[LIMIT_NAME];
	bool store; /* pgregent-store is wanted on this node */
	bool vip;   /* the node has a virtual IP, or may get one by pgregent set */
	char runtime_base[LIMIT_PATH]; /* as the configuration says; "" = not */
	char runtime_dir[LIMIT_PATH];  /* <base>/<scope>.<name> */
	int runtime_fd;
	char **env_worker; /* the start environment without what is for us alone */
	char **env_plain;  /* also without PATRONI_*, KUBERNETES_*: files, api, dead-man, jobs,
			      postmaster */
	char **env_pg;	   /* env_plain with PG_MALLOC_ARENA_MAX as MALLOC_ARENA_MAX */
	char notify_socket[112]; /* NOTIFY_SOCKET, "" = none */
	uint64_t watchdog_usec;	 /* WatchdogSec= of the unit, 0 = none */
};

enum launch_mode {
	LAUNCH_RUN,
	LAUNCH_EXEC_WORKER,
	LAUNCH_EXEC_STORE,
	LAUNCH_EXEC_SETUP,
	LAUNCH_USAGE
};

/* argv to struct; LAUNCH_EXEC_WORKER: this call is for pgregent-worker (--validate-config, --help,
 * ...); LAUNCH_EXEC_STORE: for pgregent-store; LAUNCH_EXEC_SETUP: for pgregent-setup. */
MUST_USE enum launch_mode launch_args(struct launch *l, int argc, char **argv, struct err *err);
MUST_USE enum err_code launch_find_programs(struct launch *l, struct err *err);
MUST_USE enum err_code launch_environment(struct launch *l, const struct privs *p, struct err *err);
/* <libexec>/pgregent-<role>; true when it fits. */
MUST_USE bool launch_program(const struct launch *l, const char *role, char *out, size_t out_len);
#define LAUNCH_MS 10000
/* Ask pgregent-worker --launch, at most LAUNCH_MS; *out_status = its exit status when it failed.
 * known: its lines from the program before this one (upgrade), NULL = none. */
MUST_USE enum err_code launch_instance(struct launch *l, const struct privs *p, const char *known,
	int *out_status, struct err *err);
/* Do these lines of --launch want pgregent-store? */
bool launch_wants_store(const char *lines);
/* Choose and make the run-time directory; opened as runtime_fd. Before the capabilities are
 * dropped. */
MUST_USE enum err_code launch_runtime_dir(struct launch *l, const struct privs *p, struct err *err);
