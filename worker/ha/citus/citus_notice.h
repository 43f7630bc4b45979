/* What the leader of a Citus worker group announces to the coordinator, and how long a stop waits
 * for the response. Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/model/settings.h"

/* The values of the field "type" in the body of POST /citus. */
enum citus_event {
	CITUS_NO_EVENT = 0,
	CITUS_BEFORE_DEMOTE,
	CITUS_BEFORE_PROMOTE,
	CITUS_AFTER_PROMOTE,
};
const char *citus_event_word(enum citus_event event);
enum citus_event citus_event_of_word(const char *word); /* word may be NULL */

struct citus_member {
	bool leads;	/* this member holds the leader key */
	bool promoting; /* its promotion has begun */
	bool serves;	/* PostgreSQL runs as a primary */
	bool stops;	/* a planned stop of PostgreSQL is in progress */
};

struct citus_announcer {
	enum citus_event event; /* the POST /citus type for the member's current state */
	bool settled;		/* `event` need not be sent again */
	int64_t retry_at_ms;
};

enum citus_event citus_announce(
	struct citus_announcer *a, const struct citus_member *m, int64_t now_ms);
void citus_announced(
	struct citus_announcer *a, enum citus_event event, bool confirmed, int64_t retry_at_ms);

enum citus_stop { CITUS_STOP_PLANNED, CITUS_STOP_SHUTDOWN, CITUS_STOP_FAILOVER };
/* The leader of a Citus worker group sends before_demote before it stops PostgreSQL. Returns the
 * longest time that it waits for the coordinator's response (X184). */
int64_t citus_stop_wait_ms(enum citus_stop stop, const struct settings *set);

/* Whether Citus has created this logical slot to move or split a shard. */
bool citus_owns_slot(
	const struct settings *set, const char *name, const char *database, const char *plugin);
