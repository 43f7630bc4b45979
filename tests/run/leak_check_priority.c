/* Linked into the programs that use real-time scheduling, in a build with sanitizers. At exit,
 * LeakSanitizer waits in a busy loop for a task of normal priority. Real-time processes that exit
 * together would keep that task, and all other tests, off the CPUs for a second. */
#include <sched.h>

__attribute__((destructor)) static void leave_real_time_scheduling(void)
{
	const struct sched_param param = { 0 };
	(void)sched_setscheduler(0, SCHED_OTHER | SCHED_RESET_ON_FORK, &param);
}
