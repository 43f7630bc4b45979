/* Which change of etcd's membership comes next in a managed cluster. No I/O. pgregent-store.
 *
 * Two voting members are worse than one, because the loss of either stops the DCS. So the second
 * node stays a learner. etcd adds one vote at a time and has room for one learner, so the way to
 * three votes leads through two; that step is taken only while the third node runs and waits. */
#pragma once
#include <stdbool.h>

enum vote_role { ROLE_NONE = 0, ROLE_LEARNER, ROLE_VOTER };
enum vote_state {
	STATE_SILENT = 0,
	STATE_WAITS, /* its agent runs, and has no etcd data */
	STATE_RUNS,  /* its etcd responds */
};

struct vote_node {
	enum vote_role role;
	enum vote_state state;
	bool registered; /* false: it has left */
	bool settled;	 /* role and state have been the same for some seconds */
	bool self;	 /* this node, which is the etcd leader */
	int rank;	 /* of two voting members, the one with the higher rank keeps its vote */
};

enum vote_action { VOTE_NOTHING = 0, VOTE_ADD, VOTE_PROMOTE, VOTE_REMOVE, VOTE_TRANSFER };
struct vote_plan {
	enum vote_action action;
	unsigned node;
};

/* two_overdue: there have been two voting members for longer than a third one needs. */
struct vote_plan votes_decide(const struct vote_node *nodes, unsigned count, bool two_overdue);
