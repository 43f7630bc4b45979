/* Runs pgregent-heartbeat as the worker orders, connects the two, and takes its grants of the short
 * lease. The process outlives a worker. The worker watches it, and asks for a new one. Supervisor
 * only. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

struct sup;
struct ipc_msg;

struct heartbeat_process {
	pid_t pid;   /* 0 = none runs */
	int fd;	     /* -1 = none runs, or it has been killed */
	bool wanted; /* a new one is started when this one has exited */
};

void heartbeat_process_order(struct sup *s, const struct ipc_msg *m);
void heartbeat_process_receive(struct sup *s);
bool heartbeat_process_reaped(struct sup *s, pid_t pid);
