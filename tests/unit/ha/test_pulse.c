/* Slow or hung: what looks at a silent PostgreSQL add up to, and what /proc tells of processes. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "common/core/clock.h"
#include "worker/ha/outage/pulse.h"
#include "worker/postgres/process_state.h"

#define ASKED	1000000
#define TIMEOUT 15000

/* What each look of a silence sees: one letter for half a second.
 *  T all are stopped          S all sleep           R one runs        W nobody runs now, but they
 *  D one waits for the disk   F nobody can read the data directory        have worked meanwhile
 *  P the postmaster alone is stopped, somebody is connected      A ... nobody is
 *  ? they cannot be seen      - no look: we did not run ourselves     E one ended */
struct row {
	const char *name, *looks;
	bool new_only; /* no connection was held */
	bool lasting, hung;
	enum pulse_why why;
};

#define S10 "SSSSSSSSSS"
#define T10 "TTTTTTTTTT"
#define D10 "DDDDDDDDDD"
#define F10 "FFFFFFFFFF"

/* clang-format off */
static const struct row rows[] = {
	{ "stopped", T10 T10, false, true, true, PULSE_STOPPED },
	{ "stopped, a new worker", T10 T10, true, true, true, PULSE_STOPPED },
	{ "lets nobody in, and serves", "PPPPPPPPPP" "PPPPPPPPPP" "PPPPPPPPPP", false, true, false, PULSE_DEAF },
	{ "lets nobody in, and nobody is there", "PPPPPPPPPP" "AAAAAAAAAA", false, true, true, PULSE_DEAF },
	{ "woken a moment ago", T10 T10 "S", false, true, false, PULSE_IDLE },
	{ "asleep for good", S10 S10, false, true, true, PULSE_IDLE },
	{ "asleep, but only newcomers wait", S10 S10 S10 S10, true, true, false, PULSE_IDLE },
	{ "not for long", T10 "TTTTT", false, false, false, PULSE_STOPPED },
	{ "busy", "RRRRRRRRRRRRRRRRRRRRRRRRRRRRRR", false, true, false, PULSE_WORKS },
	{ "seldom on the processor", S10 "SSSSSRSSSS" S10 "SSR", false, true, false, PULSE_WORKS },
	{ "works between the looks", "WWWWWWWWWWWWWWWWWWWWWWWWWWWWWW", false, true, false, PULSE_WORKS },
	{ "a session ended a moment ago", S10 S10 "ESS", false, true, false, PULSE_IDLE },
	{ "the disk stalls", D10 D10 D10 D10 D10, false, true, false, PULSE_DISK },
	{ "the disk came back", D10 D10 D10 "SSSSS", false, true, false, PULSE_IDLE },
	{ "the disk never comes back", D10 D10 D10 D10 D10 D10 D10 D10 D10 D10 D10 D10 D10, false, true, true, PULSE_DISK },
	{ "a file system in user space stalls", F10 F10 F10 F10 F10, false, true, false, PULSE_DISK },
	{ "hidden", "??????????????????????????????", false, true, false, PULSE_UNKNOWN },
	{ "hidden once", T10 "TTTTT?TTTT" T10, false, true, false, PULSE_STOPPED },
	{ "the machine was frozen", "TTTTTT----------" "----------" "TTTT", false, false, false, PULSE_STOPPED },
	{ "frozen, and hung all the same", "TTTT----------" T10 T10 "TTT", false, true, true, PULSE_STOPPED },
};
/* clang-format on */

static struct pulse looked(const char *looks, bool new_only)
{
	struct pulse p = { .silent_ms = 0 };
	int64_t now_ms = ASKED + 1000, files_ms = 0, worked_us = 70000000;
	for (const char *c = looks; *c != '\0'; c++, now_ms += PULSE_LOOK_MS) {
		struct pulse_look l = { .at_ms = now_ms, .told = *c != '?', .processes = 10 };
		worked_us += *c == 'W' ? 100000 : *c == 'E' ? -5000000 : 900;
		l.worked_us = worked_us;
		l.running = *c == 'R';
		l.waiting = *c == 'D';
		l.held = !new_only && *c != 'P';
		l.deaf = strchr("PAT", *c) != NULL;
		l.stopped = *c == 'T' ? 10 : l.deaf;
		l.files_answered_ms = files_ms;
		l.files_waiting_ms = *c == 'F' ? now_ms - ASKED : 0;
		if (*c != '-')
			pulse_looked(&p, &l, ASKED, TIMEOUT);
		if (*c != 'F')
			files_ms = now_ms;
	}
	return p;
}

static void test_looks(void **state)
{
	(void)state;
	int bad = 0;
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		const struct row *r = &rows[i];
		struct pulse p = looked(r->looks, r->new_only);
		if (p.lasting == r->lasting && p.hung == r->hung && p.why == r->why)
			continue;
		print_error("row \"%s\": lasting %d hung %d why \"%s\"\n", r->name, p.lasting,
			p.hung, pulse_word(p.why));
		bad++;
	}
	assert_int_equal(bad, 0);
}

/* Question, silence, verdict and what comes after it fit into the time-out, for each that is
 * allowed. */
static void test_time_out(void **state)
{
	(void)state;
	for (int64_t t = 5000; t <= 120000; t += 1000) {
		int64_t left_ms = t - pulse_ask_every_ms(t) - pulse_limit_ms(t);
		assert_true(left_ms >= 500);
		assert_true(pulse_limit_ms(t) >= 3500);
	}
}

static void test_answer(void **state)
{
	(void)state;
	struct pulse p = looked(T10 T10, false);
	assert_true(p.hung);
	pulse_answered(&p);
	assert_false(p.hung || p.lasting || p.silent_ms != 0);
}

static pid_t sleeper(void)
{
	pid_t pid = fork();
	if (pid == 0) {
		for (;;)
			pause();
	}
	assert_true(pid > 0);
	return pid;
}

static struct pulse_look look_until_stopped(unsigned stopped)
{
	int64_t until_ms = clock_boot_ms() + 5000;
	for (;;) {
		struct pulse_look l = { .at_ms = clock_boot_ms() };
		look_at(getpid(), &l);
		if (l.stopped == stopped || clock_boot_ms() > until_ms)
			return l;
		usleep(1000);
	}
}

static void test_processes(void **state)
{
	(void)state;
	pid_t child[2] = { sleeper(), sleeper() };
	struct pulse_look l = look_until_stopped(0);
	assert_true(l.told && l.processes == 3 && l.running >= 1); /* we look ourselves */
	assert_true(l.worked_us > 0);
	struct look_file file = { 0 };
	assert_false(look_stopped(&file, child[0]));
	kill(child[0], SIGSTOP);
	l = look_until_stopped(1);
	assert_true(l.told && l.processes == 3 && l.stopped == 1 && look_stopped(&file, child[0]));
	assert_false(look_stopped(&file, child[1]));
	assert_false(look_stopped(&file, 0));
	for (int i = 0; i < 2; i++) {
		kill(child[i], SIGKILL);
		assert_int_equal(waitpid(child[i], NULL, 0), child[i]);
	}
	struct pulse_look gone = { .at_ms = 1 };
	look_at(child[0], &gone);
	assert_false(gone.told);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_looks),
		cmocka_unit_test(test_time_out),
		cmocka_unit_test(test_answer),
		cmocka_unit_test(test_processes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
