/* A supervisor that reports the jobs and the postmaster to each new worker half a second late. */
#include <unistd.h>

#include "supervisor/job.h"
#include "supervisor/sup.h"

static void report_late(struct sup *s)
{
	usleep(500000);
	jobs_report(s);
}

#define jobs_report report_late
#include "supervisor/dispatch.c"
#undef jobs_report
#include "supervisor/main.c"
