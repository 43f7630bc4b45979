/* See votes.h. */
#include "worker/programs/etcd/managed/votes.h"

#include <stddef.h>

#define NONE (~0u)

struct tally {
	unsigned voters, voters_running, registered;
	unsigned learner, waiting, gone, other_voter, self; /* indexes, or NONE */
};

static struct tally count_nodes(const struct vote_node *nodes, unsigned count)
{
	struct tally t = {
		.learner = NONE, .waiting = NONE, .gone = NONE, .other_voter = NONE, .self = NONE
	};
	for (unsigned i = 0; i < count; i++) {
		const struct vote_node *v = &nodes[i];
		bool votes = v->role == ROLE_VOTER && v->state == STATE_RUNS;
		t.voters += v->role == ROLE_VOTER;
		t.voters_running += votes;
		t.registered += v->registered;
		if (v->self)
			t.self = i;
		else if (!v->registered && v->role != ROLE_NONE)
			t.gone = t.gone != NONE && nodes[t.gone].state != STATE_RUNS ? t.gone : i;
		else if (v->registered && v->role == ROLE_LEARNER)
			t.learner = i;
		else if (v->registered && v->role == ROLE_NONE && v->state == STATE_WAITS &&
			 t.waiting == NONE)
			t.waiting = i;
		else if (votes)
			t.other_voter = i;
	}
	return t;
}

static struct vote_plan plan(enum vote_action action, unsigned node)
{
	return (struct vote_plan){ node != NONE ? action : VOTE_NOTHING, node != NONE ? node : 0 };
}

/* etcd makes this check too, but notices a lost machine only after some seconds. */
static bool majority_needs(const struct tally *t, const struct vote_node *v)
{
	return v->role == ROLE_VOTER && v->state == STATE_RUNS &&
	       2 * (t->voters_running - 1) <= t->voters - 1;
}

struct vote_plan votes_decide(const struct vote_node *nodes, unsigned count, bool two_overdue)
{
	struct tally t = count_nodes(nodes, count);
	const struct vote_node *learner = t.learner != NONE ? &nodes[t.learner] : NULL;
	bool learner_runs = learner != NULL && learner->state == STATE_RUNS;
	if (t.self == NONE)
		return plan(VOTE_NOTHING, NONE);
	if (t.gone != NONE)
		return plan(
			majority_needs(&t, &nodes[t.gone]) ? VOTE_NOTHING : VOTE_REMOVE, t.gone);
	/* The next etcd leader removes this node. */
	if (!nodes[t.self].registered && t.other_voter != NONE)
		return plan(VOTE_TRANSFER, t.other_voter);
	if (!nodes[t.self].registered && learner_runs)
		return plan(VOTE_PROMOTE, t.learner);
	if (t.voters == 2 && t.other_voter != NONE && (t.registered < 3 || two_overdue))
		return plan(nodes[t.other_voter].rank > nodes[t.self].rank ? VOTE_TRANSFER
									   : VOTE_REMOVE,
			t.other_voter);
	if (learner == NULL)
		return plan(VOTE_ADD, t.waiting);
	/* A learner that is down must not keep other nodes out. It is added again when it returns.
	 */
	if (learner->state == STATE_SILENT && learner->settled && t.waiting != NONE)
		return plan(VOTE_REMOVE, t.learner);
	/* While a voting member is down, another vote would raise the quorum and not the margin.
	 * etcd adds the third node only when the second has been connected for 5 s. */
	if (learner_runs && t.voters_running == t.voters &&
		(t.voters > 1 || (t.waiting != NONE && learner->settled)))
		return plan(VOTE_PROMOTE, t.learner);
	return plan(VOTE_NOTHING, NONE);
}
