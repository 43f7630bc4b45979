/* Does another member's pooler take a connection from this node? A firewall usually lets the node's
 * own connections through, so the pooler's own check does not show it. Each member checks the next
 * one that has a pooler. Worker process. */
#pragma once
#include "worker/server/health/address_check.h"

struct server;

struct pooler_check {
	struct co co;
	char member[LIMIT_NAME], reason[400]; /* of the last run */
	unsigned failures; /* in a row, while that member's PostgreSQL took a connection */
	/* private */
	struct server *srv;
	struct address_check connect;
	char postgres_port[16];
	bool runs;
	int64_t ended_ms;
};

/* After each turn of the loop. The HA cycles turn it often enough, so there is no timer. */
void pooler_check_follow(struct pooler_check *c, struct server *srv);
bool pooler_check_fails(const struct pooler_check *c);
