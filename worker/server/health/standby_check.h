/* The leader checks that the PostgreSQL of each standby accepts a TCP connection. A standby streams
 * over a connection that it has opened itself, so a firewall or a wrong connect_address would show
 * only after its promotion. Worker process. */
#pragma once
#include "worker/server/health/address_check.h"

struct server;

struct standby_check {
	struct co co;
	/* Number of consecutive rounds that reached the REST API of `failing`, but not its
	 * PostgreSQL. A round ends at the first such standby. */
	unsigned failures;
	char failing[LIMIT_NAME], failure[400];
	/* `failing`, once its failures count. Unlike them it outlasts a pause of the check, because
	 * the leader race after a stop needs it (X204). "" = none. */
	char closed[LIMIT_NAME];
	/* private */
	char member[LIMIT_NAME], reason[400]; /* of the round that runs */
	struct server *srv;
	struct address_check connect;
	uint64_t addresses; /* a hash of those that the last round was to check */
	bool runs;
	int64_t ended_ms;
};

/* Call after each event-loop iteration. HA cycles wake the loop often enough, so there is no
 * timer. */
void standby_check_follow(struct standby_check *c, struct server *srv, bool wanted);
/* Call when this member does not lead, or the checks are off. */
void standby_check_forget(struct standby_check *c);
bool standby_check_fails(const struct standby_check *c);
