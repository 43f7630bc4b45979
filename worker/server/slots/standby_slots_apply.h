/* Writes the synchronized_standby_slots that worker/ha/slots/standby_slots.h computes, or warns of
 * faults in the user's own value. Worker process. */
#pragma once
#include "worker/server/server.h"

struct standby_slots *standby_slots_new(void); /* NULL = no memory */
/* Called after each event-loop iteration. */
void standby_slots_follow(struct server *srv);
