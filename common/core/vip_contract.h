/* The values in MSG_VIP_ORDER and MSG_VIP_STATE (ipc_msgs.h). pgregent-vip answers each order with
 * the state of the address. */
#pragma once

enum vip_op {
	VIP_ASK = 1,
	VIP_SET, /* add the address, or extend its lifetime, so that it is gone before until_ms */
	VIP_REMOVE,
};

/* The kernel counts the lifetime of an address in whole seconds, and removes it up to 1 s late. */
#define VIP_MARGIN_MS 1200

/* A bit of msg_welcome.poolers. A supervisor of an earlier release would kill a worker that sends
 * MSG_VIP_START. */
#define WELCOME_VIP_KNOWN 4u
