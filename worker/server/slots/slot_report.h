/* This member's report of its logical slots (common/model/slot_state.h). Worker process. */
#pragma once
#include "worker/server/server.h"

struct slot_reporter *slot_reporter_new(struct server *srv); /* NULL = no memory */
/* Call after each event-loop iteration. If this standby has copied logical slots from the primary,
 * finds the oldest segment in pg_wal. */
void slot_report_follow(struct server *srv);
/* Whether every change of leader would lose this slot of the primary, because nothing copies it. */
bool slot_report_is_only_here(const struct server *srv, const struct pg_slot *slot);
/* Adds logical_slots or slot_copies to the value of the member key. */
void slot_report_describe(const struct server *srv, json_t *out);
