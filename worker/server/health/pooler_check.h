/* Checks that another member's pooler accepts a TCP connection from this node. That member's local
 * check would miss a firewall, which usually lets local connections through. Each member checks the
 * next member, by name, that has a pooler. Worker process. */
#pragma once
#include "worker/server/health/address_check.h"

struct server;

struct pooler_check {
	struct co co;
	char member[LIMIT_NAME], reason[400]; /* the member last checked, and the last error */
	/* Number of consecutive checks that reached the PostgreSQL of `member`, but not its
	 * pooler. */
	unsigned failures;
	/* private */
	struct server *srv;
	struct address_check connect;
	char postgres_port[16];
	bool runs;
	int64_t ended_ms;
};

/* Call after each event-loop iteration. HA cycles wake the loop often enough, so there is no
 * timer. */
void pooler_check_follow(struct pooler_check *c, struct server *srv);
bool pooler_check_fails(const struct pooler_check *c);
