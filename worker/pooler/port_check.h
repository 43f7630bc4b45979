/* Whether a pool's TCP port can be bound. PgBouncer only warns about a port that is in use, and
 * runs on with its Unix socket alone. Worker process. */
#pragma once
#include "common/ext/dns.h"
#include "worker/base/coroutine.h"

/* Fails with the address and the cause. */
struct port_check {
	struct co co;
	struct dns *names;
	char hosts[LIMIT_URL]; /* separated by commas */
	int port;
	/* private */
	char host[LIMIT_URL];
	size_t offset;
	uint32_t ticket;
	struct dns_answer addresses;
};
void port_check_step(struct co *co);
