/* The current state of synchronous replication: /sync, synchronous_standby_names and the
 * walsenders. Bit i of each qset stands for names[i]. The names are sorted. They point into the
 * caller's data, so a sync_state must be read again for each use. Private to worker/ha. */
#pragma once
#include "worker/ha/sync/quorum.h"
#include "worker/ha/sync/ssn.h"
#include "worker/ha/base/base.h"

struct sync_state {
	const char *names[QUORUM_NAMES];
	unsigned name_count;
	struct ssn ssn;
	int me, leader; /* indexes into names; leader is -1 if /sync is empty */
	int quorum;
	int key_quorum;	 /* the quorum stored in /sync, even outside quorum mode */
	int64_t version; /* the DCS version of /sync; -1 = the key does not exist */
	struct qset voters, listed, active, confirmed;
	struct qset impersonated; /* members whose name another client is using (X92) */
	struct qset reconnecting; /* standbys in /sync that still get time to reconnect (X97) */
	int max_n;		  /* synchronous_node_count; at least 1 in strict mode */
};

/* Finds a member by name, ignoring case as PostgreSQL does for standby names. NULL = none. */
const struct member *sync_member_named(const struct step *s, const char *name);
/* Whether commits wait because fewer standbys respond than synchronous_standby_names requires. */
bool sync_lacks_standbys(const struct step *s);
/* Fills *out, and updates the list of standbys that have caught up (memory.sync.ready). Returns
 * false if there are too many names; *out must then not be used. */
bool sync_state_read(struct step *s, struct sync_state *out);
/* Whether a healthy standby is likely to connect to this new leader within moments (X97). */
bool sync_expects_standby(const struct step *s);
bool sync_awaits_first_standby(const struct step *s, const struct sync_state *st);

/* leaving_standby.c */
bool must_leave_sync(const struct step *s, const struct member *leaving);
