/* The worker's sockets: supervisor, dead-man, api (that of files is worker/postgres/host's). What
 * comes in is reported upwards; what every room may send goes out here. Worker process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"
#include "common/core/ipc/ipc.h"
#include "common/core/loop.h"
#include "common/core/ipc/shm.h"
#include "common/core/ipc/supervised.h"

struct worker_base;

/* Who hears what came (worker/inbox.c). */
struct link_events {
	/* Of the supervisor. Descriptors that are taken over are taken out. */
	void (*message)(struct ipc_msg *m, void *arg);
	void (*order)(const struct msg_order *o, void *arg);
	void (*request)(const struct ipc_msg *m, void *arg); /* of api */
	void (*lost)(void *arg); /* the supervisor is gone: nothing can be asked of it any more */
};

struct link {
	struct supervised sup;	 /* with the dead-man; fd -1 = none */
	int api_fd;		 /* -1 = none */
	struct shm page;	 /* the supervisor's, for the life of this process */
	int64_t reported_ttl_ms; /* that the supervisor was told; 0 = none */
	bool paused;  /* nothing is enforced: as last reported, or as it was when we came */
	bool leaving; /* the end of this worker is in order */
	int64_t exec_until_ms; /* the supervisor has said that it executes a new program */
	struct ipc_rx rx;
	const struct link_events *up;
	void *arg;
};

/* ---- for every room ---- */

enum err_code link_send(struct worker_base *g, enum msg_type type, uint64_t id, const void *payload,
	const void *tail, size_t tail_len, const int *fds, int fd_count);
void link_notify(struct worker_base *g, const char *text);
void link_leaving(struct worker_base *g);
void link_expect_exec(
	struct worker_base *g); /* the end of the connection that follows is no fault */
void link_report_lease(struct worker_base *g, const struct msg_lease *m);
void link_set_paused(struct worker_base *g, bool paused);
/* Signs of life and a standby's proofs are due by this. The supervisor knows the ttl of the last
 * lease alone, which any worker may have told it; the configured one may be much longer. */
int64_t link_ttl_ms(const struct worker_base *g);

/* ---- for main.c and inbox.c ---- */

/* HELLO, waits for WELCOME (bounded). */
MUST_USE enum err_code link_hello(
	struct worker_base *g, const struct link_events *up, void *arg, struct err *err);
MUST_USE enum err_code link_start(
	struct worker_base *g, struct err *err);    /* READY, signs of life */
void link_take_api(struct worker_base *g, int fd);  /* new connections; the old ones are closed */
void link_take_page(struct worker_base *g, int fd); /* fd stays the caller's */
