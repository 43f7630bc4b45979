/* Wakes the postmaster of a standby after its upstream has changed. Worker process.
 *
 * Before version 16 a postmaster that is told of the old walreceiver's exit just before it sleeps
 * does not start the new one until it next wakes up. Without a client that connects, that takes
 * 15 s, and commits may wait for this standby meanwhile. */
#pragma once
#include "worker/postgres/client/connection.h"

struct pgctx;

struct postmaster_wake {
	struct loop_timer timer;
	struct pgc conn;
	unsigned count; /* of the connections since the last change */
};

/* Call it after the reload. It does nothing on a version that needs no help. */
void wake_for_walreceiver(struct pgctx *p);
