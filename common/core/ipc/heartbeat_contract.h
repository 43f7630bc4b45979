/* The values in MSG_HEARTBEAT_PROCESS (ipc_msgs.h). */
#pragma once

enum heartbeat_op {
	HEARTBEAT_CONNECT = 1, /* the supervisor starts the process if none runs */
	HEARTBEAT_REPLACE,
	HEARTBEAT_STOP,
};

/* A bit of msg_welcome.poolers. A supervisor of an earlier release would kill a worker that sends
 * MSG_HEARTBEAT_PROCESS or MSG_SHORT_LEASE. */
#define WELCOME_HEARTBEAT_KNOWN 8u
