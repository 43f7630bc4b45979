/* Does this machine have the libraries and locales that each database needs? A standby replays WAL
 * without them, so their absence would show only after its promotion. Worker process. */
#pragma once
#include "worker/server/server.h"

struct database_check {
	char database[LIMIT_NAME]; /* the first one that lacks something; "" = none */
	char reason[400];
	/* private */
	struct server *srv;
	struct co co;
	struct pgc conn;
	PGresult *names; /* of the databases, during a run; owned */
	int at;
	bool cleared;
	bool runs;
	uint64_t generation;
	int64_t ended_ms;
	void (*changed)(void *arg);
	void *arg;
};

struct database_check *database_check_new(struct server *srv);
/* After each turn of the loop. `changed` is called whenever a run has ended. */
void database_check_follow(struct server *srv, void (*changed)(void *arg), void *arg);
/* Somebody asks for the status, so an older result is renewed. */
void database_check_refresh(struct server *srv);
/* A run is under way that is short enough to wait for. */
bool database_check_ends_soon(const struct server *srv);
