/* Asks the supervisor, which owns the watchdog device, to arm or disarm it. Worker process. */
#pragma once
#include "worker/server/server.h"

/* With `awaited`, the supervisor's response is passed to the waiting HA cycle. */
void watchdog_order_arm(struct server *srv, bool awaited);
void watchdog_off(struct server *srv);
/* Call after a configuration change: resends the settings if the watchdog is in use. */
void watchdog_settings(struct server *srv);
/* Call after each event-loop iteration: adapts the watchdog timeout to the length of the lease. */
void watchdog_follow_lease(struct server *srv);
/* Call when the supervisor has reported the state of the watchdog. */
void watchdog_on_state(struct server *srv);
/* Whether watchdog.mode is `required` and the attempt to arm the device has failed. */
bool watchdog_failed(const struct server *srv);
