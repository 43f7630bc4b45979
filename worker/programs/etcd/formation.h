/* What a node that has no data of the store may do: a value of what its partners say. Only the
 * first start of all makes a cluster, and it needs each of them: a node that has lost its data
 * cannot know that there was one, and with half of the others it would make a second.
 * pgregent-store process. */
#pragma once
#include "worker/programs/etcd/node.h"

enum forming {
	FORM_WAIT = 0, /* why says for whom */
	FORM_FOUND,    /* all are here, nobody has data */
	FORM_FOLLOW,   /* others have just founded it, with this node in it */
	FORM_JOIN,     /* the cluster was told of this node, which has not run yet */
	FORM_ENTER,    /* the cluster has to be told */
	FORM_REPLACE,  /* the cluster knows this node with data that are lost */
};

struct forming_plan {
	enum forming what;
	unsigned through;   /* the partner whose cluster it is */
	struct buf members; /* for etcd: "name=url,..."; owned */
	bool sure;   /* FOLLOW, JOIN: all others say that this node has never run. One of them alone
			may have been away since, and a majority has to confirm it */
	bool absent; /* WAIT: for nothing but nodes that are not there yet */
	char why[400];
};

/* Before each round of questions. When RAFT_PATIENCE_MS end, whoever is still missing is told anew.
 */
void forming_patience(struct node *n, int64_t now_ms);

/* Are these still the members with which the cluster began? etcd makes its number of theirs, and
 * whoever starts with others, as one of the first, would be alone in a cluster of another number.
 */
bool forming_is_first(const json_t *members, const char *scope, const char *cluster);
/* "name=url,..." of a list of members as etcd returns it. */
void forming_list_members(const json_t *members, struct buf *out);
/* Whether the installed etcd is safe for a new cluster; logs why not. */
bool forming_may_found(struct node *n);
void forming_decide(const struct raft_settings *s, const struct partner *partners,
	const struct partner *self, struct forming_plan *out);
