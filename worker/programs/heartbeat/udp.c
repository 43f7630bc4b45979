/* See udp.h. pgregent-heartbeat process. */
#include "worker/programs/heartbeat/udp.h"

#include <errno.h>
#include <netinet/in.h>
#include <string.h>

#include "common/core/fd.h"

union socket_address {
	struct sockaddr any;
	struct sockaddr_in v4;
	struct sockaddr_in6 v6;
};

static struct in6_addr ip_of(const struct heartbeat_address *address)
{
	struct in6_addr ip;
	memcpy(&ip, address->ip, sizeof(ip));
	return ip;
}

static socklen_t convert(
	const struct heartbeat_address *from, int family, union socket_address *out)
{
	in_port_t port = htons((uint16_t)from->port);
	if (family == AF_INET6) {
		out->v6 = (struct sockaddr_in6){
			.sin6_family = AF_INET6, .sin6_port = port, .sin6_addr = ip_of(from)
		};
		return sizeof(out->v6);
	}
	out->v4 = (struct sockaddr_in){ .sin_family = AF_INET, .sin_port = port };
	memcpy(&out->v4.sin_addr, from->ip + 12, sizeof(out->v4.sin_addr));
	return sizeof(out->v4);
}

static int open_family(struct udp *u, const struct heartbeat_address *at, int family)
{
	union socket_address address;
	socklen_t size = convert(at, family, &address);
	int off = 0;
	u->family = family;
	u->fd = socket(family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (u->fd >= 0 &&
		(family == AF_INET ||
			setsockopt(u->fd, IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof(off)) == 0) &&
		bind(u->fd, &address.any, size) == 0)
		return 0;
	int failure = errno;
	fd_close(&u->fd);
	return failure;
}

int udp_open(struct udp *u, const struct heartbeat_address *at)
{
	struct in6_addr ip = ip_of(at);
	int failure = open_family(u, at, IN6_IS_ADDR_V4MAPPED(&ip) ? AF_INET : AF_INET6);
	if (failure == EAFNOSUPPORT && IN6_IS_ADDR_UNSPECIFIED(&ip))
		return open_family(u, at, AF_INET);
	return failure;
}

void udp_send(
	const struct udp *u, const struct heartbeat_address *to, const void *bytes, size_t size)
{
	union socket_address address;
	struct in6_addr ip = ip_of(to);
	if (u->fd >= 0 && to->port != 0 && (u->family == AF_INET6 || IN6_IS_ADDR_V4MAPPED(&ip)))
		(void)sendto(u->fd, bytes, size, 0, &address.any, convert(to, u->family, &address));
}
