/* Does a new session open at the leader's published address? A TCP connection also succeeds if the
 * leader's certificate has expired, or if a proxy in front of it forwards nothing. A standby logs
 * in with the replication role, the only one that pg_hba.conf must admit from there. The result is
 * reported, and causes no failover. Worker process. */
#pragma once
#include "worker/postgres/operations/identify.h"

struct server;

struct login_check {
	struct pg_target leader;
	char reason[400];
	/* private */
	struct server *srv;
	struct pgc conn;
	unsigned failures; /* in a row */
	int64_t ended_ms, wanted_ms;
};

/* leader NULL: there is none whose address takes a TCP connection from here. */
void login_check_follow(struct login_check *c, struct server *srv, const struct member *leader);
void login_check_refresh(struct login_check *c); /* somebody asks for the status */
bool login_check_fails(const struct login_check *c);
