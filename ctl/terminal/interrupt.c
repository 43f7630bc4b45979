/* The signal handlers of pgregentctl. */
#include "ctl/terminal/interrupt.h"

#include <signal.h>

#include "common/core/clock.h"
#include "ctl/terminal/fail.h"

static volatile sig_atomic_t interrupted;

static void on_signal(int signo)
{
	(void)signo;
	interrupted = 1;
}

void interrupt_catch(void)
{
	static const int signals[] = { SIGINT, SIGTERM, SIGHUP };
	struct sigaction action = { .sa_handler = on_signal, .sa_flags = (int)SA_RESETHAND }, old;
	for (size_t i = 0; i < ARRAY_LEN(signals); i++) {
		/* nohup has set SIGHUP to be ignored. */
		if (sigaction(signals[i], NULL, &old) == 0 && old.sa_handler != SIG_IGN)
			(void)sigaction(signals[i], &action, NULL);
	}
}

bool interrupt_pending(void)
{
	return interrupted != 0;
}

void interrupt_clear(void)
{
	interrupted = 0;
}

void interrupt_sleep(struct ctl *c, int64_t ms)
{
	struct err err = ERR_INIT;
	for (int64_t end_ms = clock_boot_ms() + ms; ms > 0 && !interrupted;
		ms = end_ms - clock_boot_ms()) {
		if (loop_turn(&c->loop, (int)ms, &err) != ERR_OK)
			fail("%s", err.text);
	}
}
