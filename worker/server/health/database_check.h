/* Does this machine have the libraries and locales that each database needs? A standby replays WAL
 * without them, so their absence would show only after its promotion. The same run finds unlogged
 * tables, and TLS files with which PostgreSQL would not start again. Worker process. */
#pragma once
#include "worker/postgres/config/tls_files.h"
#include "worker/server/server.h"

struct database_check {
	char database[LIMIT_NAME]; /* the first one that lacks something; "" = none */
	char reason[400];
	char tls_fault[200]; /* "" = none */
	struct unlogged_tables {
		char database[LIMIT_NAME]; /* the first one that has any */
		int64_t count;		   /* in all databases */
	} unlogged;
	/* private */
	struct server *srv;
	struct co co;
	struct pgc conn;
	PGresult *names; /* of the databases, during a run; owned */
	struct seq_tls_files tls;
	struct unlogged_tables counted; /* so far in this run */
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
