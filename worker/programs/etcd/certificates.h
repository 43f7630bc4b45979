/* Who may talk to the store: an authority that is made of the password, so that every node makes
 * its own certificates and none has to be carried around. The same password gives the same files,
 * at any time and by any clock. pgregent-store process. */
#pragma once
#include "common/dcs/etcd/embedded/embedded.h"

/* Writes ca.crt, client.crt, client.key, node.crt and node.key below s->dir, where they are not
 * there yet as they should be. Takes a second: the key is stretched, so that passwords are slow to
 * try. */
MUST_USE enum err_code identity_write(
	const struct raft_settings *s, const char *scope, bool *out_changed, struct err *err);
