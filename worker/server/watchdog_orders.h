/* Orders about the hardware watchdog, which the supervisor holds. Worker process. */
#pragma once
#include "worker/server/server.h"

void watchdog_order_arm(
	struct server *srv, bool awaited); /* awaited: the turn waits for the answer */
void watchdog_off(struct server *srv);
void watchdog_settings(struct server *srv);	/* they may have changed */
void watchdog_follow_lease(struct server *srv); /* often: its length may have changed */
void watchdog_on_state(struct server *srv);	/* the supervisor has said how it is */
bool watchdog_failed(const struct server *srv); /* required, asked for, not usable */
