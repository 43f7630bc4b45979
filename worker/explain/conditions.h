/* The conditions that hold on this member. In each pass the detectors name all that hold at that
 * moment; any other one has ended. So no code has to remember to clear a condition. Worker process.
 */
#pragma once
#include "common/core/limits.h"
#include "worker/base/base.h"

#define CONDITIONS_MAX	     48
#define CONDITIONS_PER_ENTRY 8 /* of one name, for different slots */

struct condition {
	enum entry_id id;
	json_t *fields; /* owned */
	int64_t first_ms, since_us;
	bool held;	/* in this pass */
	bool reported;	/* it has lasted for its delay */
	bool inherited; /* reported by an earlier worker, and not found again yet */
};

struct conditions {
	struct worker_base *g;
	struct condition rows[CONDITIONS_MAX]; /* in the order of the catalogue */
	unsigned count;
	int64_t observed_ms; /* when the facts of the present detector were true */
	unsigned holds;	     /* calls of condition_holds so far */
	bool changed;	     /* one began or ended in this pass */
	bool incomplete;     /* facts are missing: the agent stops, or the DCS does not respond */
};

void conditions_begin(struct conditions *cs, int64_t now_ms);
#define condition_holds(cs, id, ...) conditions_hold(cs, id, &(struct fields){ __VA_ARGS__ })
void conditions_hold(struct conditions *cs, enum entry_id id, const struct fields *values);
/* Whether a condition with one of these flags has been named in this pass. */
bool conditions_have_flag(const struct conditions *cs, unsigned flags);
void conditions_end(struct conditions *cs, int64_t now_ms);

enum conditions_use {
	CONDITIONS_ALL,
	CONDITIONS_MEMBER_KEY, /* without those that every member observes itself */
	CONDITIONS_SAVED,      /* with the inherited ones */
};
/* An array of {"name", "since", "fields"}, the most severe first, in about max_bytes at most. */
json_t *conditions_stored(const struct conditions *cs, enum conditions_use use, size_t max_bytes);
void conditions_inherit(struct conditions *cs, const json_t *stored, int64_t now_ms);
/* The message for `pgregentctl list`. False: there is none. */
bool conditions_problem(const struct conditions *cs, struct buf *out);
void conditions_done(struct conditions *cs);
