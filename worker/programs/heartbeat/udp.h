/* The UDP socket of pgregent-heartbeat. No call blocks. */
#pragma once
#include <stddef.h>

#include "common/model/short_lease.h"

struct udp {
	int fd; /* -1 = closed */
	int family;
};

/* The address :: stands for all addresses of both families. Returns 0 or an errno. */
int udp_open(struct udp *u, const struct heartbeat_address *at);
/* A datagram that cannot be sent counts as lost. */
void udp_send(
	const struct udp *u, const struct heartbeat_address *to, const void *bytes, size_t size);
