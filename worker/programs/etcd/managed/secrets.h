/* What a node deletes when it has left the cluster. pgregent-store and pgregent-setup. */
#pragma once
#include "common/dcs/etcd/embedded/embedded.h"

/* The line before the section backup that init and join write. All data nodes got that section. */
#define SHARED_BACKUP_HEAD "\n# pgBackRest; keep this section the same on all nodes.\n"

/* Deletes the keys, and each copy of the shared settings, which have the keys of the backup
 * repository. etcd must have exited, because its data is such a copy. The file `config` loses the
 * section backup of init or join, if that has secrets. run_dir is the agent's runtime directory, or
 * NULL. It may be repeated. On an error it has deleted all that it could. */
MUST_USE enum err_code secrets_delete(
	const struct raft_settings *s, const char *config, const char *run_dir, struct err *err);
