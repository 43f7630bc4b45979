/* Timeline histories. See branch.h. */
#include "worker/postgres/operations/rewind/branch.h"

#include <string.h>

#include "common/model/history.h"

bool branch_switch_point(const char *history, int64_t tli, uint64_t *out_lsn)
{
	struct history_reader reader = { .text = history, .len = strlen(history) };
	struct history_row row;
	while (history_next_row(&reader, &row)) {
		if (row.timeline == tli) {
			*out_lsn = row.lsn;
			return true;
		}
	}
	return false;
}

uint64_t branch_begin(const char *history, int64_t tli)
{
	struct history_reader reader = { .text = history, .len = strlen(history) };
	struct history_row row;
	uint64_t begin = 0;
	while (history_next_row(&reader, &row) && row.timeline < tli)
		begin = row.lsn;
	return begin;
}

int64_t branch_timeline_at(const char *history, int64_t latest, uint64_t lsn)
{
	struct history_reader reader = { .text = history, .len = strlen(history) };
	struct history_row row;
	while (history_next_row(&reader, &row))
		if (lsn < row.lsn)
			return row.timeline;
	return latest;
}

bool branch_same(
	const struct history_row *own, unsigned own_count, const char *history, int64_t tli)
{
	struct history_reader reader = { .text = history, .len = strlen(history) };
	struct history_row row;
	unsigned seen = 0;
	while (history_next_row(&reader, &row) && row.timeline < tli) {
		/* Of a long history, `own` has only the newest rows. */
		if (own_count == LIMIT_HISTORY && row.timeline < own[0].timeline)
			continue;
		if (seen >= own_count || own[seen].timeline != row.timeline ||
			own[seen].lsn != row.lsn)
			return false;
		seen++;
	}
	return seen == own_count || own[seen].timeline >= tli;
}
