/* One TCP connection of a client to the virtual IP, as the worker lists it and as pgregent-vip gets
 * it in MSG_VIP_WAKE. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

struct vip_client {
	uint8_t ip[16]; /* an IPv4 address is followed by zeros */
	uint16_t port, server_port;
};
_Static_assert(sizeof(struct vip_client) == 20, "it is compared and sent as bytes");

/* Whether ip can be the address of one machine that others reach. */
bool vip_is_unicast(int family, const uint8_t *ip);
/* Whether another machine can have such a connection to the address `vip` of that family. */
bool vip_client_is_valid(const struct vip_client *c, int family, const uint8_t *vip);
