/* See vip_client.h. */
#include "common/core/vip_client.h"

#include <netinet/in.h>
#include <string.h>

bool vip_is_unicast(int family, const uint8_t *ip)
{
	struct in6_addr six;
	if (family == AF_INET)
		return ip[0] != 0 && ip[0] != 127 && ip[0] < 224;
	memcpy(&six, ip, sizeof(six));
	return !IN6_IS_ADDR_UNSPECIFIED(&six) && !IN6_IS_ADDR_LOOPBACK(&six) &&
	       !IN6_IS_ADDR_MULTICAST(&six) && !IN6_IS_ADDR_LINKLOCAL(&six) &&
	       !IN6_IS_ADDR_V4MAPPED(&six);
}

/* A client on the holder's own machine has the virtual IP as its address, and loses it too. */
bool vip_client_is_valid(const struct vip_client *c, int family, const uint8_t *vip)
{
	return c->port != 0 && c->server_port != 0 && vip_is_unicast(family, c->ip) &&
	       memcmp(c->ip, vip, family == AF_INET ? 4 : 16) != 0;
}
