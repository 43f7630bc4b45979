/* What a helper owes the supervisor that started it: HELLO, a sign of life in time, the end when it
 * is told to, and an eye on the enforcers. Who sees supervisor and dead-man gone, without a
 * farewell, is the last one who can kill PostgreSQL. For helpers whose work is a loop (loop.h). */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/core/ipc/ipc.h"
#include "common/core/last_fence.h"
#include "common/core/loop.h"
#include "common/core/ipc/shm.h"

#define SUPERVISOR_FD 3 /* of every helper, from its start on */

/* What the helper does itself. */
struct supervised_ops {
	/* Its texts are terminated, its directories absolute. False: it cannot be used. */
	bool (*welcome)(void *arg, const struct msg_welcome *w);
	/* A message that is the helper's own business. Descriptors that it keeps it takes out. */
	void (*message)(void *arg, struct ipc_msg *m);
	/* No supervisor any more: whatever was done for it ends. May be NULL. */
	void (*lost)(void *arg);
	/* ---- the worker alone; NULL in the others ---- */
	/* It makes the lease, and knows more than the page: its ttl, and whether anybody enforces
	 * it. */
	int64_t (*ttl_ms)(void *arg);
	bool (*enforced)(void *arg);
	/* An order; in the others the one to end stops the loop. */
	void (*order)(void *arg, const struct msg_order *o);
};

struct supervised {
	const struct supervised_ops *ops;
	void *arg;
	struct loop *loop;
	struct ipc_rx *rx;
	/* The supervisor's page, kept by the helper: the ttl, and whether the lease is enforced.
	 * NULL where ops tells. */
	const struct shm *page;
	struct loop_timer beat;
	enum ipc_role role;
	int fd;		     /* to the supervisor */
	int deadman_fd;	     /* -1 = closed, or not sent yet */
	int timer_fd;	     /* see alive.h; -1 = none */
	int64_t timer_at_ms; /* as it was set last */
	pid_t parent;
	bool welcomed, ended; /* the latter: the loop was stopped */
	bool reset, gone;     /* the connection; the supervisor */
	bool farewell;	      /* the dead-man ends in order, and there is nothing to fence */
	bool fence;   /* both enforcers are gone, ours at least: supervised_last, when the loop is
			 left */
	char why[80]; /* the connection ended */
};

/* The first fields, up to page and role and fd, are the caller's. Says HELLO and listens. */
MUST_USE enum err_code supervised_open(struct supervised *v, struct err *err);
/* It serves from now on, and is missed when it falls silent. At the end of welcome, or later. */
void supervised_ready(struct supervised *v);
/* Stops the loop. */
void supervised_end(struct supervised *v, const char *why);
/* SIGTERM or SIGINT came. */
void supervised_signal(struct supervised *v);
/* A sign of life now, and the next in time: when the page is there, and with it the ttl. */
void supervised_ping(struct supervised *v);
/* Tells the supervisor that a long callback of the loop is making progress. */
void supervised_progress(struct supervised *v);
/* What cannot be sent is dropped: a supervisor that does not read is frozen, and asks again. */
void supervised_send(
	struct supervised *v, enum msg_type type, uint64_t id, const void *payload, int fd);

/* The end of the process: when nobody else enforces the lease, PostgreSQL is killed. Blocks. root:
 * see last_fence.h. */
void supervised_last(const struct supervised *v, last_fence_root_fn root);
/* The parent-death signal looks like an order to end. It is one only while the supervisor lives. */
bool supervised_alive(const struct supervised *v);

/* ---- for the worker ---- */

/* It needs the WELCOME before it opens anything else: HELLO, then the WELCOME that it has read,
 * then the loop. */
MUST_USE enum err_code supervised_hello(struct supervised *v, struct err *err);
/* The first WELCOME, and a sound one: this process can be the last that fences. */
MUST_USE bool supervised_welcome(struct supervised *v, const struct msg_welcome *w);
MUST_USE enum err_code supervised_listen(struct supervised *v, struct err *err);
/* Without a supervisor none of its work may go on for the rest of a turn: called by lost, it waits
 * here for the end of the dead-man. Blocks. */
void supervised_watch(struct supervised *v);
