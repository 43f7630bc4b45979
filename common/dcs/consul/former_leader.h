/* Whether the last leader may still count on the leader key although it is gone. Beside that key
 * lies another one, held by a session that ends only when the leader's node leaves Consul, and
 * which stays, held by nobody, when that happens. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

#include "common/core/limits.h"
#include "common/dcs/decode.h"

#define CONSUL_NODE_KEY "leader_node"

/* The node of the last leader has left, and nobody leads. All zero: no such thing was seen. */
struct consul_former {
	int64_t version;  /* of the key of the node, which changes with each leader but Patroni's */
	int64_t until_ms; /* the last leader stops by then */
	char session[48]; /* that held it */
	char name[LIMIT_NAME];
};

/* The value: whose node it is, and how long a renewal counts at most. */
json_t *consul_former_value(const char *name, const char *session, int64_t lease_ms);
/* The keys, as Consul had them not later than now. The leader renewed for the last time before its
 * key was gone, so its time is counted from when that is seen first. longest_ms: of a lease, when
 * the value does not say. */
void consul_former_seen(struct consul_former *f, const struct dcs_kv *kvs, unsigned count,
	int64_t longest_ms, int64_t now_ms);
