/* What a node deletes when it has left the cluster. pgregent-store and pgregent-setup. */
#pragma once
#include "common/dcs/etcd/embedded/embedded.h"

/* Deletes the keys, and each copy of the shared settings, which have the keys of the backup
 * repository. etcd must have exited, because its data is such a copy. run_dir is the agent's
 * runtime directory, or NULL. It may be repeated. On an error it has deleted all that it could. */
MUST_USE enum err_code secrets_delete(
	const struct raft_settings *s, const char *run_dir, struct err *err);
