/* Nobody asks pgregent-store whether it hangs, so that the supervisor need not know more of it than
 * its pid. It has an alarm instead, which it puts off in each turn. See node.h. */
#include <signal.h>
#include <unistd.h>

#include "worker/programs/etcd/node.h"

static volatile unsigned again_s;

/* The first alarm may be of a process that was frozen, and goes on now. The second one has no
 * handler any more, and ends it. */
static void on_first(int signo)
{
	(void)signo;
	alarm(again_s);
}

void alive_say(unsigned silent_s)
{
	struct sigaction sa = { .sa_handler = on_first,
		.sa_flags = (int)(SA_RESETHAND | SA_RESTART) };
	again_s = silent_s;
	sigaction(SIGALRM, &sa, NULL);
	alarm(silent_s);
}

void alive_hold_signals(void)
{
	sigset_t set;
	sigemptyset(&set);
	sigaddset(&set, SIGHUP);
	sigaddset(&set, SIGUSR1);
	sigaddset(&set, SIGUSR2);
	sigprocmask(SIG_BLOCK, &set, NULL);
}
