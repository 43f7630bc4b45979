/* The logical slots whose consumer reads from this standby, which PostgreSQL allows from version 16
 * on. Such a slot is no copy of the primary's, so slot_records.h does not know it. It gets a
 * placeholder too when it is lost, as in a rewind or a new base backup.
 *
 * The list of these slots must outlive the data directory. So the member has it in the field
 * reader_slots of its key, and the leader keeps the lists of all members in /status.
 *
 * Worker process. */
#pragma once
#include "worker/server/server.h"

struct reader_slots *reader_slots_new(void); /* NULL = no memory */
/* Call with a valid list of the local slots. */
void reader_slots_update(struct server *srv);
bool reader_slots_has(const struct server *srv, const char *name);
/* Whether the consumer has created its lost slot again before the placeholder existed. */
bool reader_slots_diverged(const struct server *srv, const char *name);
/* Returns the name of the next lost slot, or NULL. Start with *at = 0. */
const char *reader_slots_next_lost(const struct server *srv, unsigned *at);
/* The same for those that still need their placeholder. */
const char *reader_slots_next_unblocked(const struct server *srv, unsigned *at);
/* Adds this member's list to the value of its member key. */
void reader_slots_describe(const struct server *srv, json_t *out);
/* Adds the lists of all members to a new value of /status. */
void reader_slots_put(const struct server *srv, json_t *status);
