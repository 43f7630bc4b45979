/* See port_owner.h. */
#include "worker/postgres/port_owner.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/str.h"

#define OWN_SOCKETS_MAX 160 /* PostgreSQL listens on up to 64 */
#define LINES_MAX	65536
#define ACCEPTS		0x10000 /* the flag of a Unix socket that listens */

struct search {
	const struct pg_address *ours;
	bool start_failed;
	uint64_t own[OWN_SOCKETS_MAX]; /* inodes */
	unsigned own_count;
};

static void list_own_sockets(struct search *s, pid_t postmaster)
{
	char text[64];
	snprintf(text, sizeof(text), "/proc/%d/fd", (int)postmaster);
	DIR *dir = opendir(text);
	if (dir == NULL)
		return;
	for (struct dirent *e; s->own_count < OWN_SOCKETS_MAX && (e = readdir(dir)) != NULL;) {
		ssize_t n = readlinkat(dirfd(dir), e->d_name, text, sizeof(text) - 1);
		text[n > 0 ? n : 0] = '\0';
		s->own_count += sscanf(text, "socket:[%" SCNu64, &s->own[s->own_count]) == 1;
	}
	closedir(dir);
}

static bool is_own(const struct search *s, uint64_t inode)
{
	for (unsigned i = 0; i < s->own_count; i++) {
		if (s->own[i] == inode)
			return true;
	}
	return false;
}

/* A host name is not resolved. It is taken for an IPv4 address that only 0.0.0.0 covers. */
static bool host_overlaps(const char *host, const char *other)
{
	bool other_v6 = strchr(other, ':') != NULL;
	const char *all = other_v6 ? "::" : "0.0.0.0";
	if (str_eq(host, "*"))
		return true;
	if (str_eq(host, "localhost"))
		host = other_v6 ? "::1" : "127.0.0.1";
	return (strchr(host, ':') != NULL) == other_v6 &&
	       (str_eq(host, all) || str_eq(other, all) || str_eq(host, other));
}

/* The list does not say whether a socket on :: also has the IPv4 addresses. */
static bool overlaps(const struct search *s, const char *other)
{
	char host[LIMIT_URL];
	for (const char *at = s->ours->listen; *at != '\0'; at += strcspn(at, ",")) {
		at += strspn(at, ", ");
		if (str_copy_n(host, sizeof(host), at, strcspn(at, ", ")) && host[0] != '\0' &&
			host_overlaps(host, other))
			return true;
	}
	return s->start_failed && str_eq(other, "::");
}

/* The kernel prints each 32 bits of an address as a number of this machine. */
static void format_address(const char *hex, char out[static INET6_ADDRSTRLEN])
{
	struct in6_addr a = { 0 };
	uint32_t *w = a.s6_addr32;
	int words = sscanf(
		hex, "%8" SCNx32 "%8" SCNx32 "%8" SCNx32 "%8" SCNx32, &w[0], &w[1], &w[2], &w[3]);
	if (words == 4 && !IN6_IS_ADDR_V4MAPPED(&a))
		inet_ntop(AF_INET6, &a, out, INET6_ADDRSTRLEN);
	else
		inet_ntop(AF_INET, &w[words == 4 ? 3 : 0], out, INET6_ADDRSTRLEN);
}

/* The sockets that listen come first. */
static bool find_tcp(const struct search *s, const char *list, char out[static LIMIT_URL])
{
	char line[256], hex[33], address[INET6_ADDRSTRLEN];
	unsigned port, state = TCP_LISTEN;
	uint64_t inode;
	bool found = false;
	FILE *file = fopen(list, "re");
	if (file == NULL)
		return false;
	while (!found && state == TCP_LISTEN && fgets(line, sizeof(line), file) != NULL) {
		if (sscanf(line, " %*u: %32[0-9A-F]:%x %*s %x %*s %*s %*s %*s %*s %" SCNu64, hex,
			    &port, &state, &inode) != 4 ||
			state != TCP_LISTEN || port != strtoul(s->ours->port, NULL, 10))
			continue;
		format_address(hex, address);
		found = !is_own(s, inode) && overlaps(s, address);
	}
	(void)fclose(file);
	if (found)
		snprintf(out, LIMIT_URL, "%s", address);
	return found;
}

static const char *without_var(const char *path)
{
	return str_starts(path, "/var/run/") ? path + strlen("/var") : path;
}

static bool find_unix(const struct search *s, char out[static LIMIT_URL])
{
	char line[256], path[110], ours[LIMIT_URL];
	unsigned flags;
	bool found = false;
	if (!str_format(ours, sizeof(ours), "%s/.s.PGSQL.%s", s->ours->dir, s->ours->port))
		return false;
	FILE *file = fopen("/proc/net/unix", "re");
	if (file == NULL)
		return false;
	for (unsigned n = 0; !found && n < LINES_MAX && fgets(line, sizeof(line), file) != NULL;
		n++)
		found = sscanf(line, "%*s %*s %*s %x %*s %*s %*s %109[^\n]", &flags, path) == 2 &&
			(flags & ACCEPTS) != 0 && str_eq(without_var(path), without_var(ours));
	(void)fclose(file);
	if (found)
		memcpy(out, ours, sizeof(ours));
	return found;
}

/* The same path may be another file in another container, so only a failed start shows that a Unix
 * socket is in the way. */
bool port_owner_find(const struct pg_address *ours, pid_t postmaster, bool start_failed,
	char out_where[static LIMIT_URL])
{
	struct search s = { .ours = ours, .start_failed = start_failed && postmaster == 0 };
	if (postmaster != 0)
		list_own_sockets(&s, postmaster);
	if (postmaster != 0 && (s.own_count == 0 || s.own_count == OWN_SOCKETS_MAX))
		return false;
	return find_tcp(&s, "/proc/net/tcp", out_where) ||
	       find_tcp(&s, "/proc/net/tcp6", out_where) ||
	       (s.start_failed && find_unix(&s, out_where));
}
