/* The dates of the backups, which come from a clock that may have been wrong for a while. Part of
 * pgregent-backup. */
#pragma once
#include "worker/programs/backup/backup.h"

/* The time that lies span_s before the newest backup. An unusual pause between two backups does not
 * count, because it may be a jump of the clock. */
int64_t dates_span_start(const struct repo *r, int64_t span_s);
/* Whether this clock is in such a pause, which shows that the later backups have wrong dates. */
bool dates_show_wrong_future(const struct repo *r);
/* pgBackRest names a backup by the local time, and refuses a name before the newest one. If that
 * name comes from a time zone further east and is still ahead, this process takes on that zone. */
void dates_follow_zone(const struct repo *r);
bool dates_label_is_in_future(const char *label);
/* Appends the paths of the backups that are dated in the future. pgBackRest takes no backup while
 * they are in the repository. */
void dates_list_future(const struct repo *r, json_t *paths);
