/* When a backup is due. It follows from the repository alone, so a new leader goes on where the
 * previous one stopped. Pure. */
#include "worker/ha/cluster_ops/restore.h"

bool backup_due(const struct backup_schedule *b, int64_t last_start_s, int64_t now_s)
{
	return b->interval_s != 0 && last_start_s < now_s - (now_s - b->start_s) % b->interval_s;
}

/* Half an interval is allowed for, because the last full backup began a little after its time. */
int64_t backup_full_if_before(const struct backup_schedule *b, int64_t now_s)
{
	return now_s - b->full_interval_s + b->interval_s / 2;
}
