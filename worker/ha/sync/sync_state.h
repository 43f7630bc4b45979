/* What synchronous replication looks like now: /sync, synchronous_standby_names and the walsenders,
 * as sets over one sorted list of names. Lives for one call; names are borrowed from
 * the view and the memory. Private to worker/ha. */
#pragma once
#include "worker/ha/sync/quorum.h"
#include "worker/ha/sync/ssn.h"
#include "worker/ha/base/base.h"

struct sync_state {
	const char *names[QUORUM_NAMES];
	unsigned name_count;
	struct ssn ssn;
	int me, leader; /* leader -1: /sync is empty */
	int quorum;
	int key_quorum;	 /* as /sync has it, in whatever mode */
	int64_t version; /* of /sync, -1 = to be created */
	struct qset voters, listed, active, confirmed;
	struct qset impersonated; /* another client streams under that name (X92) */
	struct qset
		reconnecting; /* standbys of /sync that have not returned since a restart (X97) */
	int max_n;	      /* how many are wanted, at least one in strict mode */
};

/* PostgreSQL compares standby names without regard to case. NULL = no such member. */
const struct member *sync_member_named(const struct step *s, const char *name);
/* Fewer synchronous standbys acknowledge than synchronous_standby_names demands, so commits wait.
 */
bool sync_lacks_standbys(const struct step *s);
/* Brings memory.sync.ready up to date too. False: more names than fit, nothing may be decided. */
bool sync_state_read(struct step *s, struct sync_state *out);
/* X97: a healthy standby follows a new leader within moments, so that leader need not commit alone.
 */
bool sync_expects_standby(const struct step *s);
bool sync_awaits_first_standby(const struct step *s, const struct sync_state *st);
