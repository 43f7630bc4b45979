/* The locks of duty.h that the dead-man does not use. */
#pragma once
#include "common/core/duty.h"

/* A dead-man runs. A file that cannot be asked is held by nobody, here and below. */
bool duty_enforced(const char *lock_path);
/* A supervisor that an upgrade has replaced in place has the same pid and another program, begun at
 * another time. */
int64_t duty_supervisor(pid_t pid, int64_t started_ms);
/* A helper of this supervisor would notice the end of the enforcers. As duty_enforce. */
int duty_watch(const char *lock_path, int64_t supervisor);
/* A helper of another supervisor would. Those of the same one do not count: they may be ending, or
 * be stopped, with the locks still theirs. supervisor 0: a helper of any. */
bool duty_watched(const char *lock_path, int64_t but_of_supervisor);
