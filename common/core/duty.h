/* Who is at his post, as others can see it: read locks on the lock file of the run-time directory,
 * a byte for the dead-men and one for the helpers of each supervisor. The kernel takes a lock back
 * when its holder dies, whatever the reason, so this needs no message that could be lost. Any of
 * our processes. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define DUTY_ENFORCER_AT 0

/* A read lock on one byte. The result is as for duty_enforce. */
int duty_take(const char *lock_path, off_t at);
/* A supervisor lives: it holds the same file with flock. */
bool duty_supervised(const char *lock_path);
/* A dead-man is on duty. The descriptor that holds it until it is closed; -1 and errno: it could
 * not be had. */
int duty_enforce(const char *lock_path);
