/* What the commands backup and restore share. Part of pgregentctl. */
#pragma once
#include "common/model/restore.h"
#include "ctl/ctl.h"

#define BACKUP_SHOW_MS	   3000
#define BACKUP_UNSUPPORTED "it runs Patroni or an older pgregent, which cannot take part"

/* The response of a member, a new reference. NULL unless its status is 200 and it has no "error";
 * then why has the cause. */
json_t *backup_post(struct ctl *c, const json_t *member, const char *route, const json_t *body,
	int64_t wait_ms, struct buf *why);
void backup_poll_sleep(int64_t began_ms);
struct shown {
	char s[64];
};
struct shown backup_time(int64_t wall_us); /* in the local zone, with its offset */
struct shown backup_bytes(int64_t bytes);
/* consumers.c: before the question of a restore. */
void backup_print_consumers(struct ctl *c, const json_t *members, bool undo);
/* restore_options.c. A value that is not allowed ends the run. */
void restore_check_options(const struct args *a);
/* Also prints how the target was understood. */
void restore_option_target(const struct args *a, char out[static RESTORE_TARGET_BYTES]);
int64_t restore_option_timeline(const struct args *a); /* 0: none was given */
struct shown restore_target_text(const char *target);
/* restore_copy.c */
struct follower;
void restore_copy_make(struct follower *f, const char *target, int64_t timeline);
void restore_copy_remove(struct follower *f);
json_t *restore_copy_gather(struct follower *f); /* by the name of the member; a new reference */
void restore_copy_print(const struct follower *f, json_t *copies);
/* copy_back.c */
void restore_copy_back(struct ctl *c, const struct args *a, struct view *v);
