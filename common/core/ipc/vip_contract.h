/* The values in MSG_VIP_ORDER and MSG_VIP_STATE (ipc_msgs.h). pgregent-vip answers each order with
 * the state of the address. */
#pragma once
#include <stdint.h>

enum vip_op {
	VIP_ASK = 1,
	VIP_SET, /* add the address, or extend its lifetime, so that it is gone before until_ms */
	VIP_REMOVE,
	VIP_ANNOUNCE, /* as VIP_ASK, and tell the subnet if this machine has the address */
	/* A state without an order: the address has disappeared between two renewals. It follows
	 * only an order with lifetime_max_s, which a worker of an earlier release does not send. */
	VIP_LAPSED,
};

/* In `present` of an order: the worker knows this value. In that of a state: the order has worked,
 * but another machine answers for the address too, and `failure` says which. */
#define VIP_CONTESTED 2u

/* In `until_ms` of a state. A pgregent-vip of an earlier release would exit at MSG_VIP_WAKE. */
#define VIP_WAKE_KNOWN 1

/* The beginning of a failure that is not the fault of this machine's link. */
#define VIP_IN_USE "the address is in use"

/* The kernel counts the lifetime of an address in whole seconds, and removes the address late: by
 * up to 1 s, or by the step of its timer wheel, which is up to an eighth of the lifetime. */
#define VIP_MARGIN_MS	    1200
#define VIP_WHEEL_MARGIN_MS 300

/* The longest lifetime with which the address is gone within left_ms; 0 or less = there is none. */
static inline int64_t vip_lifetime_s(int64_t left_ms)
{
	int64_t short_ms = left_ms - VIP_MARGIN_MS,
		long_ms = (left_ms - VIP_WHEEL_MARGIN_MS) * 7 / 8;
	return (short_ms < long_ms ? short_ms : long_ms) / 1000;
}

/* A bit of msg_welcome.poolers. A supervisor of an earlier release would kill a worker that sends
 * MSG_VIP_START. */
#define WELCOME_VIP_KNOWN 4u
