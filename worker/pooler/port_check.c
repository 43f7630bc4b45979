/* See port_check.h. Worker process. */
#include "worker/pooler/port_check.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/filter.h>
#include <string.h>
#include <sys/socket.h>

#include "common/core/fd.h"
#include "common/core/str.h"

/* The socket drops each packet whose TTL is below the highest possible one, and clients send 64 or
 * 128. It is the second socket of the port's group after PgBouncer's, and the group's program sends
 * all new connections to that one. */
static int take_over(struct port_check *check, int *fd, const struct sockaddr *at, socklen_t len)
{
	struct sock_filter second = BPF_STMT(BPF_RET | BPF_K, 1);
	struct sock_fprog program = { .len = 1, .filter = &second };
	bool is_v4 = at->sa_family == AF_INET;
	int on = 1, least_ttl = 255;
	if (check->held_count == PORT_CHECK_HELD)
		return EMFILE;
	if (setsockopt(*fd, SOL_SOCKET, SO_REUSEPORT, &on, sizeof(on)) < 0 ||
		setsockopt(*fd, is_v4 ? IPPROTO_IP : IPPROTO_IPV6,
			is_v4 ? IP_MINTTL : IPV6_MINHOPCOUNT, &least_ttl, sizeof(least_ttl)) < 0 ||
		bind(*fd, at, len) < 0 || listen(*fd, 1) < 0 ||
		setsockopt(*fd, SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, &program, sizeof(program)) <
			0)
		return errno;
	check->held[check->held_count++] = *fd;
	*fd = -1;
	return 0;
}

void port_check_release(struct port_check *check)
{
	while (check->held_count > 0)
		fd_close(&check->held[--check->held_count]);
}

/* Returns 0 or an errno. The options are those with which PgBouncer binds. */
static int try_bind(struct port_check *check, const char *address)
{
	struct sockaddr_in v4 = { .sin_family = AF_INET, .sin_port = htons((uint16_t)check->port) };
	struct sockaddr_in6 v6 = { .sin6_family = AF_INET6, .sin6_port = v4.sin_port };
	bool is_v4 = inet_pton(AF_INET, address, &v4.sin_addr) == 1;
	int on = 1;
	if (!is_v4 && inet_pton(AF_INET6, address, &v6.sin6_addr) != 1)
		return EADDRNOTAVAIL;
	AUTO_FD fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) < 0 ||
		(!is_v4 && setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof(on)) < 0))
		return errno;
	const struct sockaddr *at = is_v4 ? (struct sockaddr *)&v4 : (struct sockaddr *)&v6;
	socklen_t len = is_v4 ? sizeof(v4) : sizeof(v6);
	if (check->takes_over)
		return take_over(check, &fd, at, len);
	return bind(fd, at, len) < 0 ? errno : 0;
}

/* A name may have addresses of a family that this node lacks, but none may be in use. */
static int try_addresses(struct port_check *check)
{
	int result = EADDRNOTAVAIL;
	for (unsigned i = 0; i < check->addresses.count; i++) {
		int failure = try_bind(check, check->addresses.addrs[i]);
		if (failure == EADDRINUSE)
			return failure;
		result = result == 0 ? 0 : failure;
	}
	return result;
}

static void on_addresses(const struct dns_answer *answer, void *arg)
{
	struct port_check *check = arg;
	check->addresses = *answer;
	co_wake(&check->co, check->ticket, true, "");
}

static bool next_host(struct port_check *check)
{
	check->offset += strspn(check->hosts + check->offset, ", ");
	const char *begin = check->hosts + check->offset;
	size_t len = strcspn(begin, ", ");
	check->offset += len;
	return len > 0 && str_copy_n(check->host, sizeof(check->host), begin, len);
}

static void resolve(struct port_check *check)
{
	static const struct dns_answer any = { .count = 2, .addrs = { "0.0.0.0", "::" } };
	static const struct dns_answer loopback = { .count = 2, .addrs = { "127.0.0.1", "::1" } };
	check->ticket = co_ticket(&check->co);
	if (str_eq(check->host, "*"))
		on_addresses(&any, check);
	else if (str_eq(check->host, "localhost"))
		on_addresses(&loopback, check);
	else
		dns_lookup(check->names, check->host, on_addresses, check);
}

void port_check_step(struct co *co)
{
	struct port_check *check = (struct port_check *)co;
	int failure;
	CO_BEGIN(co);
	for (check->offset = 0; next_host(check);) {
		resolve(check);
		CO_WAIT(co);
		failure = try_addresses(check);
		if (failure != 0)
			CO_RETURN(co, false, "cannot listen on %s:%d: %s", check->host, check->port,
				check->addresses.count == 0 ? "the name cannot be resolved"
							    : strerror(failure));
	}
	CO_END(co);
}
