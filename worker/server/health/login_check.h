/* Checks that a standby can log in at the leader's published address. A TCP check would miss an
 * expired certificate, or a proxy that forwards nothing. The login uses the replication role, the
 * only role that pg_hba.conf must admit from a standby. A failure is reported, but causes no
 * failover. Worker process. */
#pragma once
#include "worker/postgres/operations/identify.h"

struct server;

struct login_check {
	struct pg_target leader;
	char reason[400];
	/* private */
	struct server *srv;
	struct pgc conn;
	unsigned failures; /* number of consecutive failed logins */
	int64_t ended_ms, wanted_ms;
};

/* Starts a login if one is due. Pass NULL as `leader` if no leader is reachable by TCP. NULL resets
 * the count of failures. */
void login_check_follow(struct login_check *c, struct server *srv, const struct member *leader);
/* Call on a status request: shortens the wait for the next login. */
void login_check_refresh(struct login_check *c);
bool login_check_fails(const struct login_check *c);
