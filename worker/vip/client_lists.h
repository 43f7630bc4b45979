/* The connections of the last holders of the virtual IP, which this member wakes if it gets the
 * address. A holder can be lost before it has woken the clients of its predecessor, so each list
 * outlasts the next move for a while. No I/O. Worker process. */
#pragma once
#include "common/model/vip_key.h"
#include "worker/vip/client_update.h"

#define CLIENT_LISTS	    4
#define CLIENT_LIST_KEPT_MS 60000 /* after another holder has served the address */

/* The newest list is the first. All zeros is a valid state. */
struct client_lists {
	struct client_list {
		int64_t holder_id; /* 0 = this row is free */
		int64_t version;
		int64_t drop_ms; /* 0 = no other holder has served the address yet */
		struct client_set set;
	} rows[CLIENT_LISTS];
};

/* ERR_DENIED: the key names another holder. ERR_CONFLICT: this member lacks the update's base. */
MUST_USE enum err_code client_lists_update(struct client_lists *all, const struct client_update *u,
	const struct vip_key *key, struct err *err);
/* Takes the rows of this member's own list, when it loses the address. */
void client_lists_take(struct client_lists *all, int64_t holder_id, struct client_set *own);
void client_lists_expire(struct client_lists *all, const struct vip_key *key, int64_t now_ms);
/* Adds the connections of all lists that are not in `alive`. */
void client_lists_collect(
	const struct client_lists *all, const struct client_set *alive, struct client_set *out);
unsigned client_lists_count(const struct client_lists *all, int64_t holder_id);
bool client_lists_are_empty(const struct client_lists *all);
void client_lists_done(struct client_lists *all);
