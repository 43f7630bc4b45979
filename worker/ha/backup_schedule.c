/* When a backup is due. It follows from the repository alone, so a new leader goes on where the
 * previous one stopped. Pure. */
#include <stddef.h>

#include "worker/ha/restore.h"

/* Half an interval is allowed for, because the last full backup began a little after its time. */
const char *backup_type(const struct backup_schedule *b, int64_t now_s)
{
	bool full = b->full_start_s == 0 ||
		    now_s - b->full_start_s + b->interval_s / 2 >= b->full_interval_s;
	return full ? "full" : "diff";
}

const char *backup_due(const struct backup_schedule *b, int64_t now_s)
{
	if (b->interval_s == 0)
		return NULL;
	int64_t scheduled_s = now_s - (now_s - b->start_s) % b->interval_s;
	return b->last_start_s < scheduled_s ? backup_type(b, now_s) : NULL;
}
