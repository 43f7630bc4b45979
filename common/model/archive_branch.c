/* See archive_branch.h. */
#include "common/model/archive_branch.h"

#include "common/model/archive_gate.h"

/* A shutdown checkpoint that is alone in its segment ends between these offsets. */
#define CHECKPOINT_END_MIN 0x80
#define CHECKPOINT_END_MAX 0x100

/* A demotion archives the segment that has only the shutdown checkpoint, after which the other site
 * begins its timeline. */
static bool leaves_at_demotion(const struct leader_history *h, const struct branch *b)
{
	return b->demoted_in != 0 &&
	       leader_history_place(h, b->timeline, b->demoted_in + CHECKPOINT_END_MIN) ==
		       HISTORY_INSIDE &&
	       leader_history_place(h, b->timeline, b->demoted_in + CHECKPOINT_END_MAX) !=
		       HISTORY_INSIDE;
}

/* The segment in which a timeline ends is outside of its successor: if the archive has that segment
 * whole, a server has written past the switch point. */
bool branch_contains(const struct branch *outer, const struct branch *inner)
{
	struct leader_history h = {
		.timeline = outer->timeline, .rows = outer->history, .exact = true, .false_from = ""
	};
	if (inner->wal_end == 0)
		return true;
	if (inner->timeline > outer->timeline ||
		!leader_history_agrees(&h, inner->timeline, inner->history))
		return false;
	if (inner->timeline == outer->timeline)
		return inner->wal_end <= outer->wal_end;
	return leader_history_place(&h, inner->timeline, inner->wal_end) == HISTORY_INSIDE ||
	       leaves_at_demotion(&h, inner);
}

static bool descends_from(const struct branch *child, const struct branch *parent)
{
	struct branch begin = *parent;
	begin.wal_end = parent->wal_end != 0 ? parent->wal_end : 1;
	return branch_contains(child, &begin);
}

bool branch_is_choice(const struct branch *list, size_t count, size_t index, int64_t seen)
{
	if (index == 0 && count > 1 && list[1].timeline <= seen)
		return true;
	for (size_t i = index + 1; i < count; i++) {
		if (descends_from(&list[i], &list[index]))
			return false;
	}
	return true;
}

bool branch_last_is_certain(const struct branch *list, size_t count, int64_t seen)
{
	for (size_t i = 0; i + 1 < count; i++) {
		if (!descends_from(&list[count - 1], &list[i]) || list[i + 1].timeline <= seen)
			return false;
	}
	return true;
}

enum branch_relation branch_compare(const struct branch *chosen, const struct branch *other)
{
	return branch_contains(chosen, other)	? BRANCH_NOTHING_NEW
	       : branch_contains(other, chosen) ? BRANCH_CONTINUES
						: BRANCH_DIVERGES;
}
