/* Starts pgregent-vip when the worker asks for it, and connects the two. The worker watches it and
 * asks for a new one; nothing that the fence rests on knows of it. Supervisor only. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct sup;

struct vip_process {
	pid_t pid;	     /* 0 = none runs */
	uint64_t for_worker; /* the incarnation that waits for a new one; 0 = none */
};

void vip_process_order(struct sup *s);
void vip_process_look_for_stop(struct sup *s); /* after SIGCHLD */
bool vip_process_reaped(struct sup *s, pid_t pid);
