/* The DCS key /operation: the lock that a restore, a major upgrade, a rolling restart, a join and a
 * leave take before they change anything. Some of them may overlap, so the lock has a list of
 * holders. A command reads the cluster, asks the table of operations.h, and adds itself by
 * compare-and-swap; of two that start at once, the second is therefore judged against the first.
 *
 * Each holder is a lease. The workers remove one that was not renewed for OPERATION_LEASE_MS by
 * their own clocks. Only a rolling restart and a leave (leaving.h) are renewed: the others soon
 * show in keys of their own. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"

#define OPERATION_LEASE_MS    30000
#define OPERATION_HOLDERS_MAX 16

enum holder_kind {
	HOLDER_RESTORE = 0,
	HOLDER_PG_UPGRADE,
	HOLDER_ROLLING,
	HOLDER_JOIN,
	HOLDER_LEAVE,
	HOLDER_KIND_COUNT,
};

struct lock_holder {
	enum holder_kind kind;
	/* The member that is to lead, the run of pgregentctl, or the node that joins or leaves. */
	char name[LIMIT_NAME];
	int64_t id;		 /* of the restore or the upgrade */
	int64_t renewed_wall_ms; /* it changes with each renewal */
};

struct operation_lock {
	int64_t version; /* of the key; 0 = it does not exist */
	unsigned count;
	struct lock_holder holders[OPERATION_HOLDERS_MAX];
};

struct cluster;
const char *holder_kind_word(enum holder_kind kind);
/* False once the cluster's other keys show what the holder was about to do. */
bool holder_is_pending(const struct lock_holder *h, const struct cluster *c);
/* The entry that h would replace; NULL = none. */
const struct lock_holder *operation_lock_find(
	const struct operation_lock *l, const struct lock_holder *h);
/* Adds or renews h. False: the lock has no room. */
bool operation_lock_put(struct operation_lock *l, const struct lock_holder *h, int64_t wall_ms);
/* False: h is not a holder. */
bool operation_lock_drop(struct operation_lock *l, const struct lock_holder *h);
