/* A library for LD_PRELOAD that makes each connection of the worker to the port SLOW_PORT occupy
 * that process, as a TLS handshake does on a busy machine. It appends the start and the end of each
 * such call to the file SLOW_LOG, in seconds since 1970. */
#include <errno.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define COST_NS 300000000

static double now_s(void)
{
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void occupy(const char *log_path)
{
	double began_s = now_s();
	nanosleep(&(struct timespec){ .tv_nsec = COST_NS }, NULL);
	FILE *log = fopen(log_path, "ae");
	if (log == NULL)
		abort();
	fprintf(log, "%.3f %.3f\n", began_s, now_s());
	(void)fclose(log);
}

int connect(int fd, __CONST_SOCKADDR_ARG address, socklen_t len)
{
	const struct sockaddr_in *to = address.__sockaddr_in__;
	const char *port = getenv("SLOW_PORT"), *log_path = getenv("SLOW_LOG");
	if (strcmp(program_invocation_short_name, "pgregent-worker") == 0 && port != NULL &&
		log_path != NULL && to->sin_family == AF_INET &&
		ntohs(to->sin_port) == strtol(port, NULL, 10))
		occupy(log_path);
	return (int)syscall(SYS_connect, fd, to, len);
}
