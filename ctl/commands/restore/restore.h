/* The parts of the command restore. Part of pgregentctl. */
#pragma once
#include "common/model/restore.h"
#include "ctl/access/view.h"
#include "ctl/shared/backup.h"
#include "ctl/terminal/args.h"

/* consumers.c: before the question of a restore. */
void backup_print_consumers(struct ctl *c, const json_t *members, bool undo);
/* options.c. A value that is not allowed ends the run. */
void restore_check_options(const struct args *a);
/* Also prints how the target was understood. */
void restore_option_target(const struct args *a, char out[static RESTORE_TARGET_BYTES]);
int64_t restore_option_timeline(const struct args *a); /* 0: none was given */
struct shown restore_target_text(const char *target);
/* copy.c */
struct follower;
void restore_copy_make(struct follower *f, const char *target, int64_t timeline);
void restore_copy_remove(struct follower *f);
json_t *restore_copy_gather(struct follower *f); /* by the name of the member; a new reference */
void restore_copy_print(const struct follower *f, json_t *copies);
/* copy_back.c */
void restore_copy_back(struct ctl *c, const struct args *a, struct view *v);
