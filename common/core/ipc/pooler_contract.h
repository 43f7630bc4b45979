/* The values in MSG_POOLER_ORDER and MSG_POOLER_STATE (ipc_msgs.h). The supervisor answers each
 * order with the state of that pool under the same id, and sends later changes with id 0. */
#pragma once
#include <signal.h>

/* These have the same meaning in all versions of PgBouncer. */
#define POOLER_SIGNAL_PAUSE  SIGUSR1
#define POOLER_SIGNAL_RESUME SIGUSR2
#define POOLER_SIGNAL_STOP   SIGINT

enum pool_kind { POOL_WRITE, POOL_READ, POOL_COUNT };

static inline const char *pool_name(enum pool_kind kind)
{
	return kind == POOL_WRITE ? "write" : "read";
}

enum pooler_op {
	POOLER_ASK = 1,
	POOLER_START, /* the tail has the command line, as in msg_pg_start */
	POOLER_STOP,
	POOLER_PAUSE,	 /* pause it, and resume it at paused_until_ms */
	POOLER_DEADLINE, /* a new paused_until_ms; 0 = the worker has resumed it */
};

/* Bits of msg_welcome.poolers. A supervisor of an earlier release sets none, and would kill a
 * worker that sends an order. */
#define WELCOME_POOLERS_KNOWN 1u
#define WELCOME_POOLERS_RUN   2u
