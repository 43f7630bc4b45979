/* Of ipc.h what helpers and the supervisor need, and the dead-man does not. */
#include <poll.h>
#include <string.h>

#include "common/core/ipc/ipc.h"

bool ipc_hung_up(int fd)
{
	struct pollfd p = { .fd = fd };
	return poll(&p, 1, 0) > 0 && (p.revents & (POLLHUP | POLLERR)) != 0;
}

bool ipc_tail_valid(const char *tail, size_t len, unsigned *out_count)
{
	if (len == 0 || tail[len - 1] != '\0')
		return false;
	unsigned count = 0;
	for (size_t i = 0; i < len; i++)
		count += tail[i] == '\0';
	*out_count = count;
	return true;
}

const char *ipc_tail_next(const char *tail, size_t len, const char *prev)
{
	if (prev == NULL)
		return len > 0 ? tail : NULL;
	const char *next = prev + strlen(prev) + 1;
	return next < tail + len ? next : NULL;
}

bool ipc_str_ok(const char *s, size_t size)
{
	return memchr(s, '\0', size) != NULL;
}
