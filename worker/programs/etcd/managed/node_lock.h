/* The table of operations and the lock /operation for join, leave and token, which have no worker
 * and talk to the embedded etcd themselves. pgregent-store and pgregent-setup. */
#pragma once
#include "common/model/operations.h"
#include "worker/programs/etcd/managed/registry.h"

/* ERR_STATE: refused. Knows only the registry, so it can be part of a compare-and-swap of that. */
MUST_USE enum err_code registry_allows(
	const json_t *registry, enum cluster_command command, struct err *err);
/* command: CMD_JOIN or CMD_LEAVE of the node `name`. ERR_STATE: refused. Appends each warning to
 * out_warnings, an array that may be NULL. With `takes` the node then holds the lock. */
MUST_USE enum err_code node_lock_ask(struct node *n, const struct entry *registry,
	enum cluster_command command, const char *name, bool takes, json_t *out_warnings,
	struct err *err);
/* If this fails, the lease ends the hold. */
void node_lock_release(struct node *n, const struct entry *registry, enum cluster_command command,
	const char *name);
/* The cluster's keys, for cluster_free(). NULL: the DCS has not responded. */
struct cluster *node_read_cluster(struct node *n, const char *base);
/* Takes or renews the lock for the leave of `name`, if that is due. c was just read. */
void node_lock_keep_leave(struct node *n, const char *base, struct cluster *c, const char *name);
