/* Quorum commit: the safe order of changes to /sync and synchronous_standby_names ("the setting").
 * A set of members is a bitmap, in which bit i is the i-th name in sort order. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* 3 * LIMIT_MEMBERS, because /sync, the setting and the member list may share no name. */
#define QUORUM_NAMES	 384
#define QUORUM_STEPS_MAX 24

struct qset {
	uint64_t w[QUORUM_NAMES / 64];
};

struct quorum_state {
	int leader, me;	    /* bits of /sync's leader and of this node */
	int quorum;	    /* `quorum` of /sync: votes that a candidate needs besides its own */
	struct qset voters; /* the standbys that /sync names */
	int numsync;	    /* how many standbys a commit waits for */
	struct qset sync;   /* the standbys in synchronous_standby_names */
	int confirmed;	    /* how many standbys in `sync` have caught up */
	/* Counts the streaming standbys as caught up if `confirmed` is 0, as Patroni does. Only
	 * tests set this. It is unsafe after a promotion, when the standbys may still lack commits:
	 * one of them could then be elected without votes (X14, S5). */
	bool assume_confirmed;
	/* Standbys that may lack commits acknowledged under an earlier setting. They must not
	 * become electable with fewer votes than /sync now requires (X25). Patroni ignores this. */
	struct qset lagging;
	struct qset active; /* the connected standbys that should be in the setting */
	int wanted;	    /* synchronous_node_count, at least 1 */
};

enum quorum_step_kind {
	QUORUM_STEP_SYNC = 1, /* set synchronous_standby_names to ANY `num` (`set`) */
	QUORUM_STEP_QUORUM,   /* write /sync with `leader`, quorum `num` and voters `set` */
	QUORUM_STEP_RESTART,  /* nothing can be written yet; try again in a second */
};

struct quorum_step {
	enum quorum_step_kind kind;
	int leader, num;
	struct qset set;
};

struct quorum_steps {
	struct quorum_step step[QUORUM_STEPS_MAX];
	unsigned count;
	bool repaired; /* the initial state violated an invariant */
	bool broken;   /* an unsafe step and all later ones were dropped; never seen in tests */
};

void quorum_resolve(const struct quorum_state *state, struct quorum_steps *out);
/* Whether both invariants hold. 1: any group that can elect a leader shares a member with any group
 * that can acknowledge a commit. 2: counting the leader, /sync names a subset or a superset of the
 * members in the setting. */
bool quorum_invariants(const struct quorum_state *state);

void qset_add(struct qset *s, int bit);
void qset_del(struct qset *s, int bit);
bool qset_has(const struct qset *s, int bit);
int qset_count(const struct qset *s);
bool qset_empty(const struct qset *s);
bool qset_equal(const struct qset *a, const struct qset *b);
struct qset qset_and(struct qset a, struct qset b);
struct qset qset_or(struct qset a, struct qset b);
struct qset qset_minus(struct qset a, struct qset b);
