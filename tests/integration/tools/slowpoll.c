/* A library for LD_PRELOAD that schedules PgBouncer as a busy machine can: each turn of its event
 * loop begins late, and gets the sockets before a SIGUSR1 that arrived earlier. */
#include <signal.h>
#include <stddef.h>
#include <sys/epoll.h>
#include <time.h>

static void mask_pause_signal(int how)
{
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, SIGUSR1);
	pthread_sigmask(how, &set, NULL);
}

/* Threads inherit the mask, so none of them takes the signal earlier. */
__attribute__((constructor)) static void begin(void)
{
	mask_pause_signal(SIG_BLOCK);
}

int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
	(void)timeout;
	nanosleep(&(struct timespec){ .tv_nsec = 20000000 }, NULL);
	int ready = epoll_pwait(epfd, events, maxevents, 0, NULL);
	mask_pause_signal(SIG_UNBLOCK);
	mask_pause_signal(SIG_BLOCK);
	return ready;
}
