/* Gives the virtual IP a lifetime in the kernel that ends before the worker's order does. With
 * fast_failover the order also limits that lifetime to a few seconds, and this process renews it.
 * So a killed or frozen agent loses the address before the next leader needs it. pgregent-vip. */
#pragma once
#include "common/core/ipc/ipc_msgs.h"
#include "common/core/loop.h"
#include "worker/programs/vip/vip_program.h"

struct lifetime {
	/* The owner sets these. on_lapse is called when a renewal finds the address gone. */
	struct loop *loop;
	void (*on_lapse)(void *arg);
	void *arg;

	struct msg_vip order; /* the last one that set the address */
	struct loop_timer expiry, renewal;
};

/* Adds the address, or changes its lifetime. If the order ends too soon for any lifetime, the
 * address is removed instead. */
MUST_USE enum err_code lifetime_set(
	struct lifetime *lt, const struct msg_vip *order, struct address *a, struct err *err);
void lifetime_stop(struct lifetime *lt);
/* Call this before an exit with the worker. The address gets the whole time of the last order, so
 * that the next worker finds it. */
void lifetime_leave(struct lifetime *lt);
