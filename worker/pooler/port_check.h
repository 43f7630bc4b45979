/* Whether a pool's TCP port can be bound. PgBouncer only warns about a port that is in use, and
 * runs on with its Unix socket alone. Worker process. */
#pragma once
#include "common/ext/dns.h"
#include "worker/base/coroutine.h"

#define PORT_CHECK_HELD 16

/* Fails with the address and the cause. */
struct port_check {
	struct co co;
	struct dns *names;
	char hosts[LIMIT_URL]; /* separated by commas */
	int port;
	/* Instead of the check, new connections to PgBouncer's port go to sockets of the worker,
	 * which ignore them until port_check_release. */
	bool takes_over;
	/* private */
	int held[PORT_CHECK_HELD];
	unsigned held_count;
	char host[LIMIT_URL];
	size_t offset;
	uint32_t ticket;
	struct dns_answer addresses;
};
void port_check_step(struct co *co);
void port_check_release(struct port_check *check);
