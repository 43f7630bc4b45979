/* Which of several archived timelines a new cluster restores. No DCS is left then that could tell,
 * so only what the repository itself proves counts, and no file's time does. Pure. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A timeline, as far as one stanza has archived it. */
struct branch {
	int64_t timeline;
	const char *history; /* the text of its history file; "" for timeline 1 */
	uint64_t wal_end;    /* the LSN after its last segment; 0 = it has none */
	/* The start of that segment, if the stanza may have ended with a demotion; else 0. */
	uint64_t demoted_in;
};

/* Whether a restore to the end of `outer` has all archived WAL of `inner`. */
bool branch_contains(const struct branch *outer, const struct branch *inner);

/* `list` ascends by timeline. It begins with the last timeline that a holder of the leader key is
 * known to have written, and goes on with the later ones that have WAL. The last is that holder's
 * successor unless the archive has WAL that it lacks, or the holder has seen it beside its own:
 * `seen` is the highest ID that the archive had while it led. */
bool branch_last_is_certain(const struct branch *list, size_t count, int64_t seen);
/* Whether no later entry of such a list makes this one a needless choice. */
bool branch_is_choice(const struct branch *list, size_t count, size_t index, int64_t seen);

/* What another stanza of the same database system has, compared with the chosen one. */
enum branch_relation {
	BRANCH_NOTHING_NEW = 0,
	BRANCH_CONTINUES, /* all of the chosen history, and more */
	BRANCH_DIVERGES,  /* each has WAL that the other lacks */
};
enum branch_relation branch_compare(const struct branch *chosen, const struct branch *other);
