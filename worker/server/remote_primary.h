/* What a standby cluster knows of its remote primary. The standby leader queries that server every
 * few seconds, as the rewind user. No HA decision depends on the result. Worker process. */
#pragma once
#include "worker/server/server.h"

struct remote_facts {
	struct pg_target at; /* one of the hosts */
	char system_id[32];
	int32_t major;
	int64_t timeline;
	uint64_t lsn;
	/* The logical slots whose consumers may be ahead of this cluster, separated by spaces. */
	const char *logical_slots;
};

struct remote_primary *remote_primary_new(struct server *srv); /* NULL = no memory */
/* Call after each event-loop iteration. `changed` is called after each query. */
void remote_primary_follow(struct server *srv, void (*changed)(void *arg), void *arg);
/* Queries at once, for a status request. */
void remote_primary_refresh(struct server *srv);
bool remote_primary_is_asked(const struct server *srv);
/* NULL if no host responds as a primary at present, or this member does not ask. */
const struct remote_facts *remote_primary_peek(const struct server *srv);

/* Adds to a standby leader's new /status when WAL last arrived. */
void remote_primary_put_received(const struct server *srv, json_t *status, uint64_t lsn);
/* That time, in seconds since 1970; 0 = not known. */
int64_t remote_primary_received_s(const struct server *srv);
