/* Decides when a backup is due. The only state is the time of the last backup in the repository, so
 * a new leader continues the schedule of the previous one. Pure. */
#include "worker/ha/cluster_ops/restore.h"

bool backup_due(const struct backup_schedule *b, int64_t last_start_s, int64_t now_s)
{
	return b->interval_s != 0 && last_start_s < now_s - (now_s - b->start_s) % b->interval_s;
}

/* Half of interval_s is added as a tolerance, because backups start slightly after they are due.
 * Without it, the last full backup would be slightly less than full_interval_s old when the next is
 * due, and every full backup would come one interval_s late. */
int64_t backup_full_if_before(const struct backup_schedule *b, int64_t now_s)
{
	return now_s - b->full_interval_s + b->interval_s / 2;
}
