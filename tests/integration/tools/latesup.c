/* A supervisor that has no time for a new worker at first: from the second one on it tells half a
 * second late what runs. */
#include <unistd.h>

#include "supervisor/job.h"
#include "supervisor/sup.h"

static void report_late(struct sup *s)
{
	if (s->helpers[HELPER_WORKER].incarnation > 1)
		usleep(500000);
	jobs_report(s);
}

#define jobs_report report_late
#include "supervisor/dispatch.c"
#undef jobs_report
#include "supervisor/main.c"
