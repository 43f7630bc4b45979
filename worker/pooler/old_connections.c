/* Ends PgBouncer's connections to a server that its pool has left, if that server is no longer the
 * leader or its machine is lost. Their clients would wait for a TCP timeout, and keep the other
 * clients out of the pool meanwhile. A statement on a healthy replica may finish.
 *
 * PgBouncer has no command for that: KILL also disconnects the clients that wait for the next
 * leader. So the worker takes a copy of each socket, and shuts it down. Worker process. */
#include <dirent.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/socket.h>

#include "common/core/clock.h"
#include "common/core/fd.h"
#include "common/core/str.h"
#include "worker/pooler/parts.h"

#define AGAIN_MS  1000
#define KEY_BYTES 128

static void connection_key(
	char out[static KEY_BYTES], const char *local_port, const char *address, const char *port)
{
	snprintf(out, KEY_BYTES, "%.8s %.64s %.8s", local_port, address, port);
}

static bool key_of_socket(int fd, char out[static KEY_BYTES])
{
	struct sockaddr_storage own, peer;
	socklen_t own_len = sizeof(own), peer_len = sizeof(peer);
	char local_port[8], address[64], port[8];
	if (getsockname(fd, (struct sockaddr *)&own, &own_len) < 0 ||
		getpeername(fd, (struct sockaddr *)&peer, &peer_len) < 0 ||
		getnameinfo((struct sockaddr *)&own, own_len, NULL, 0, local_port,
			sizeof(local_port), NI_NUMERICSERV) != 0 ||
		getnameinfo((struct sockaddr *)&peer, peer_len, address, sizeof(address), port,
			sizeof(port), NI_NUMERICHOST | NI_NUMERICSERV) != 0)
		return false;
	connection_key(out, local_port, address, port);
	return true;
}

/* Without lingering, a statement that is still unsent cannot reach a machine that comes back. */
static bool shut_down_if_listed(int fd, const json_t *keys)
{
	static const struct linger discard = { .l_onoff = 1 };
	char key[KEY_BYTES];
	return key_of_socket(fd, key) && json_object_get(keys, key) != NULL &&
	       setsockopt(fd, SOL_SOCKET, SO_LINGER, &discard, sizeof(discard)) == 0 &&
	       shutdown(fd, SHUT_RDWR) == 0;
}

/* Returns their number, or -1 with errno. Linux before 5.6 and most containers refuse the copy. */
static int shut_down_sockets(pid_t pid, const json_t *keys)
{
	char path[64];
	int count = 0, refusal = 0;
	snprintf(path, sizeof(path), "/proc/%d/fd", pid);
	AUTO_FD process = pidfd_open(pid, 0);
	DIR *dir = process >= 0 ? opendir(path) : NULL;
	if (dir == NULL)
		return -1;
	for (const struct dirent *entry; refusal == 0 && (entry = readdir(dir)) != NULL;) {
		int64_t number;
		if (!str_to_i64(entry->d_name, &number))
			continue;
		AUTO_FD fd = pidfd_getfd(process, (int)number, 0);
		if (fd >= 0)
			count += shut_down_if_listed(fd, keys);
		else if (errno != EBADF)
			refusal = errno;
	}
	closedir(dir);
	errno = refusal;
	return refusal == 0 ? count : -1;
}

/* by_port remembers the kernel's response for each port of a server. */
static bool is_silent(struct pool *pool, json_t *by_port, const char *address, const char *port)
{
	int64_t number;
	if (json_object_get(by_port, port) == NULL && str_to_i64(port, &number))
		json_object_set_new(by_port, port, silent_peers(pool->pooler, 0, (int)number));
	return json_object_get(json_object_get(by_port, port), address) != NULL;
}

void old_connections_end(struct pool *pool, const PGresult *servers)
{
	json_auto_t *keys = json_object(), *by_port = json_object();
	bool any_old = false, any_silent = false;
	char text[KEY_BYTES + 100];
	for (int row = 0; row < PQntuples(servers); row++) {
		const char *address = console_cell(servers, row, "addr");
		const char *port = console_cell(servers, row, "port");
		const char *state = console_cell(servers, row, "state");
		/* PgBouncer itself closes the connections that it does not use. */
		if (!str_eq(console_cell(servers, row, "close_needed"), "1") ||
			str_eq(state, "idle") || str_eq(state, "used"))
			continue;
		bool silent = is_silent(pool, by_port, address, port);
		any_old = true;
		any_silent |= silent;
		connection_key(text, console_cell(servers, row, "local_port"), address, port);
		if (silent || pool->old.leader_changed)
			json_object_set_new(keys, text, json_true());
	}
	pool->old.leader_changed = false;
	pool->old.look_ms = any_old ? clock_boot_ms() + AGAIN_MS : 0;
	int count = json_object_size(keys) > 0 ? shut_down_sockets(pool->process.pid, keys) : 0;
	if (count > 0)
		event(pool->pooler->g, EVENT_POOLER_CONNECTIONS_ENDED,
			.pool = pool_name(pool->kind), .count = count);
	/* A former leader that is alive ends its connections itself, which is worth no restart. */
	if (count >= 0 || !any_silent)
		return;
	snprintf(text, sizeof(text),
		"its connections to a lost machine could not be ended with pidfd_getfd(): %s",
		strerror(errno));
	event(pool->pooler->g, EVENT_POOLER_EXITED, .pool = pool_name(pool->kind), .reason = text);
	pool->old.needs_restart = true;
}
