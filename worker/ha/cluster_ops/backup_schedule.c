/* Decides when a backup is due. The only state is the time of the last backup in the repository, so
 * a new leader continues the schedule of the previous one. Pure. */
#include "worker/ha/cluster_ops/restore.h"

bool backup_due(const struct backup_schedule *b, int64_t last_start_s, int64_t now_s)
{
	return b->interval_s != 0 && last_start_s < now_s - (now_s - b->start_s) % b->interval_s;
}

/* Half an interval is added because backups start a little late. Otherwise the last full backup
 * would be just too young when the next is due, and each would slip by one interval. */
int64_t backup_full_if_before(const struct backup_schedule *b, int64_t now_s)
{
	return now_s - b->full_interval_s + b->interval_s / 2;
}
