/* Quorum commit: computes a safe order of changes to /sync and synchronous_standby_names, without
 * I/O. A set of members (qset) is a bitmap, in which bit i is the i-th name in sort order. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* A qset has 3 * LIMIT_MEMBERS bits, because /sync, synchronous_standby_names and the member list
 * can each hold LIMIT_MEMBERS different names. */
#define QUORUM_NAMES	 384
#define QUORUM_STEPS_MAX 24

struct qset {
	uint64_t w[QUORUM_NAMES / 64];
};

struct quorum_state {
	int leader, me;	    /* qset bit indexes of the leader in /sync and of this member */
	int quorum;	    /* `quorum` of /sync: votes that a candidate needs besides its own */
	struct qset voters; /* the standbys that /sync names */
	int numsync;	    /* how many standbys a commit waits for */
	struct qset sync;   /* the standbys in synchronous_standby_names */
	int confirmed;	    /* how many standbys in `sync` have caught up */
	/* Counts the streaming standbys as caught up if `confirmed` is 0, as Patroni does. Only
	 * tests set this. It is unsafe after a promotion, when the standbys may still lack commits:
	 * one of them could then be elected without votes (X14, S5). */
	bool assume_confirmed;
	/* The standbys that may lack commits acknowledged under an earlier value of
	 * synchronous_standby_names. No step may let them win a leader race with fewer votes than
	 * /sync now requires. Patroni has no such check (X25). */
	struct qset lagging;
	struct qset active; /* connected standbys that belong in synchronous_standby_names */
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
/* Whether both invariants hold:
 * 1. Any group that can elect a leader shares a member with any that can acknowledge a commit.
 * 2. The members in /sync are a subset or a superset of those in synchronous_standby_names. Both
 *    sets include their leader. */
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
