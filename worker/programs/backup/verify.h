/* The verification of a backup by a real restore. Part of pgregent-backup. */
#pragma once
#include "common/model/verification.h"
#include "worker/programs/backup/backup.h"

#define SCRATCH_NAME "verify"

/* verify.c */
void step_verify(struct job *j);
void step_autoverify(struct job *j);
/* Before the response of any step: a verification removes its copy, and records its result. */
void verify_conclude(struct job *j);

/* verify_scratch.c */
struct room {
	int64_t free_bytes;
	int64_t reserve_bytes; /* that must stay free for the member's server */
};
struct room scratch_room(const char *dir); /* of its volume */
void scratch_check_place(const struct job *j);
void scratch_lower_priority(void);
struct path scratch_dir(const struct job *j);
void scratch_remove(const struct job *j);
/* Locks the scratch directory, and returns in a child process. The parent removes the copy if the
 * child is cancelled or killed. */
void scratch_guard(struct job *j, bool automatic);
/* Waits for an automatic verification, which the worker has cancelled, and frees its space. */
void scratch_reclaim(const struct job *j);
void step_verify_clean(struct job *j);

/* verify_record.c */
/* An empty object if there is none. It has "unreadable" if the file exists, and was not read. */
json_t *record_read(const struct repo *r);
/* label NULL: a failure. An error is reported as "unrecorded" in the response. */
void record_write(const struct repo *r, const char *label);
void step_verify_state(struct job *j);
