/* Quorum commit: the safe order of changes to /sync and synchronous_standby_names ("the setting").
 * A member name is a bit in a set, in the sort order of the names. Pure; its test searches all
 * states. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* Voters, listed standbys and members may all have different names: 3 * LIMIT_MEMBERS. */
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
	struct qset sync;   /* the standbys that the setting names */
	int confirmed;	    /* how many of those have caught up under the setting */
	/* Only tests set this. If no standby is confirmed, count the streaming ones as confirmed,
	 * like Patroni's resolver. That is unsafe after a promotion: only the new leader may have
	 * all commits, and a lagging standby could be elected without votes (X14, S5). */
	bool assume_confirmed;
	/* Standbys that may lack commits acknowledged under an earlier setting. They must not
	 * become electable with fewer votes than /sync now requires (X25). Patroni assumes that
	 * there are none. */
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
/* Whether every set that can elect a leader overlaps every set that can acknowledge a commit, and
 * either the members in /sync include those in the setting, or the reverse. */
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
