/* The PgBouncer processes of this node. The worker decides when they start, pause and stop. The
 * supervisor is their parent, so they outlive every helper, and it ends each pause at its deadline.
 * They are outside of the fence, and no guarantee rests on them. Supervisor only. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/core/ipc/ipc.h"
#include "common/core/ipc/pooler_contract.h"
#include "supervisor/helpers.h"

struct sup;

struct pooler_process {
	pid_t pid; /* 0 = none runs */
	int pidfd;
	bool is_child;
	int64_t paused_until_ms; /* 0 = not paused */
	int64_t paused_for_us;	 /* kept for the next worker; see struct msg_pooler */
	int64_t kill_at_ms;	 /* 0 = it was not told to stop */
	uint32_t overdue_pauses;
	struct exit_info exit; /* of the last process */
};

struct poolers {
	int lock_fd;	   /* each process holds a lock on the byte that has its pool's number */
	uint64_t listener; /* incarnation of the worker that has asked; it is told of changes */
	struct pooler_process pool[POOL_COUNT];
};

/* Finds the processes that an earlier supervisor has started. */
void poolers_adopt(struct sup *s);
void poolers_order(struct sup *s, const struct ipc_msg *m);
void poolers_tick(struct sup *s, int64_t now_ms);
int64_t poolers_next_ms(const struct poolers *p);
bool poolers_reaped(struct sup *s, pid_t pid, int status);
/* The descriptor to poll for the exit of a process that is no child; -1 = none. */
int poolers_watched_fd(const struct poolers *p, enum pool_kind kind);
void poolers_pidfd_ready(struct sup *s, enum pool_kind kind);
bool poolers_running(const struct poolers *p);
bool poolers_paused(const struct poolers *p);
/* Stops them all; false while one is left. */
bool poolers_end(struct sup *s);
