/* A library for LD_PRELOAD that makes each connection of the worker to one of SLOW_PORTS occupy
 * that process for SLOW_MS, as a TLS handshake does on a busy machine. It appends the start and the
 * end of each such call to the file SLOW_LOG, in seconds since 1970. It does nothing until that
 * file exists. */
#include <errno.h>
#include <netinet/in.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static double now_s(void)
{
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void occupy(long cost_ms, const char *log_path)
{
	double began_s = now_s();
	nanosleep(&(struct timespec){ .tv_nsec = cost_ms * 1000000 }, NULL);
	FILE *log = fopen(log_path, "ae");
	if (log == NULL)
		abort();
	fprintf(log, "%.3f %.3f\n", began_s, now_s());
	(void)fclose(log);
}

static bool is_listed(long port, char *ports)
{
	for (long listed; (listed = strtol(ports, &ports, 10)) != 0;) {
		if (listed == port)
			return true;
	}
	return false;
}

int connect(int fd, __CONST_SOCKADDR_ARG address, socklen_t len)
{
	const struct sockaddr_in *to = address.__sockaddr_in__;
	char *ports = getenv("SLOW_PORTS");
	const char *cost_ms = getenv("SLOW_MS"), *log_path = getenv("SLOW_LOG");
	if (strcmp(program_invocation_short_name, "pgregent-worker") == 0 && ports != NULL &&
		cost_ms != NULL && log_path != NULL && to->sin_family == AF_INET &&
		is_listed(ntohs(to->sin_port), ports) && access(log_path, F_OK) == 0)
		occupy(strtol(cost_ms, NULL, 10), log_path);
	return (int)syscall(SYS_connect, fd, to, len);
}
