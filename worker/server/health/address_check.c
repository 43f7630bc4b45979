/* See address_check.h. */
#include "worker/server/health/address_check.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/str.h"

/* The connect timeout allows for two lost SYN packets. Load on PostgreSQL does not matter, because
 * the remote kernel completes the handshake. */
#define CONNECT_MS 3300

static void on_addresses(const struct dns_answer *a, void *arg)
{
	struct address_check *c = arg;
	c->addresses = *a;
	co_wake(&c->co, c->ticket, a->count > 0, "");
}

static void end_attempt(struct address_check *c, int error)
{
	struct loop *loop = c->co.h->loop;
	loop_timer_stop(loop, &c->timer);
	if (c->fd >= 0) {
		loop_fd_remove(loop, c->fd);
		close(c->fd);
	}
	c->fd = -1;
	c->error = error;
	co_wake(&c->co, c->ticket, error == 0, "");
}

static void on_writable(struct loop *l, int fd, short revents, void *arg)
{
	int error = 0;
	(void)l;
	(void)revents;
	if (getsockopt(fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){ sizeof(error) }) < 0)
		error = errno;
	end_attempt(arg, error);
}

/* Polls the socket once more, because it may have connected while the worker was stalled. */
static void on_timeout(struct loop *l, void *arg)
{
	struct address_check *c = arg;
	if (poll(&(struct pollfd){ .fd = c->fd, .events = POLLOUT }, 1, 0) > 0)
		on_writable(l, c->fd, POLLOUT, c);
	else
		end_attempt(c, ETIMEDOUT);
}

static void begin_attempt(struct address_check *c)
{
	const char *address = c->addresses.addrs[c->at];
	int64_t port = 0;
	struct sockaddr_in v4 = { .sin_family = AF_INET };
	struct sockaddr_in6 v6 = { .sin6_family = AF_INET6 };
	bool is_v4 = inet_pton(AF_INET, address, &v4.sin_addr) == 1;
	bool valid = (is_v4 || inet_pton(AF_INET6, address, &v6.sin6_addr) == 1) &&
		     str_to_i64(c->port, &port);
	v4.sin_port = v6.sin6_port = htons((uint16_t)port);
	c->ticket = co_ticket(&c->co);
	c->fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (!valid || c->fd < 0)
		end_attempt(c, valid ? errno : EINVAL);
	else if (connect(c->fd, is_v4 ? (struct sockaddr *)&v4 : (struct sockaddr *)&v6,
			 is_v4 ? sizeof(v4) : sizeof(v6)) < 0 &&
		 errno != EINPROGRESS)
		end_attempt(c, errno);
	else if (loop_fd_set(c->co.h->loop, c->fd, POLLOUT, on_writable, c, NULL) != ERR_OK)
		end_attempt(c, ENOMEM);
	else
		loop_timer_set(
			c->co.h->loop, &c->timer, clock_boot_ms() + CONNECT_MS, on_timeout, c);
}

void address_check_step(struct co *co)
{
	struct address_check *c = (struct address_check *)co;
	CO_BEGIN(co);
	c->ticket = co_ticket(co);
	dns_lookup(c->names, c->host, on_addresses, c);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not resolve %s", c->host);
	for (c->at = 0; c->at < c->addresses.count; c->at++) {
		begin_attempt(c);
		CO_WAIT(co);
		if (co->ok)
			CO_RETURN(co, true, "connected");
	}
	CO_RETURN(co, false, "%s port %s: %s", c->host, c->port, strerror(c->error));
	CO_END(co);
}
