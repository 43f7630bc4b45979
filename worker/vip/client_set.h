/* A sorted, bounded set of connections to the virtual IP. No I/O. Worker process. */
#pragma once
#include "common/core/limits.h"
#include "common/core/vip_client.h"

/* All zeros is the empty set. */
struct client_set {
	struct vip_client *rows; /* owned */
	unsigned count, room;
};

/* Appends, so client_set_sort() must follow. False: the set is full, or there is no memory. */
bool client_set_add(struct client_set *s, const struct vip_client *c);
/* Also drops duplicates. */
void client_set_sort(struct client_set *s);
/* Adds those of `from` that are not in `except`, while s has fewer than count_max, and sorts s.
 * False: some were left out. */
bool client_set_add_all(struct client_set *s, const struct client_set *from,
	const struct client_set *except, unsigned count_max);
bool client_set_equals(const struct client_set *a, const struct client_set *b);
/* Frees *s, gives it the rows of *from, and leaves that empty. */
void client_set_take(struct client_set *s, struct client_set *from);
void client_set_done(struct client_set *s);
