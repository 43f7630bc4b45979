/* Creates the placeholders of lost logical slots (slot_records.h). Worker process. */
#pragma once
#include "worker/server/server.h"

struct slot_placeholders *slot_placeholders_new(struct server *srv); /* NULL = no memory */
/* Does not wait. Called at the start of a promotion, it normally has the names before a consumer
 * can connect. A slot that a consumer has created sooner is replaced later. */
void slot_placeholders_create(struct server *srv);
/* Call before a promotion, so that the placeholders exist before a consumer can create a slot. */
void slot_placeholders_promoting(struct server *srv);

/* An SQL expression that replaces the inactive slot $1. */
#define REPLACE_BY_PLACEHOLDER                                                                     \
	"pg_catalog.pg_drop_replication_slot($1)::text || "                                        \
	"pg_catalog.pg_create_physical_replication_slot($1)::text"
