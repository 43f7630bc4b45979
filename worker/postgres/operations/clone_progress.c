/* How far pg_basebackup is, in the log: after ten seconds and then once a minute. Told by what the
 * process has written, so that neither a connection nor a look at the disk is needed. Worker
 * process. */
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/buf.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/postgres/operations/bootstrap.h"

#define FIRST_MS 10000
#define EVERY_MS 60000
#define BEGUN	 1000000 /* bytes: before the checkpoint there are a few kilobytes */

/* -1: cannot be read. */
static int64_t written_by(pid_t pid)
{
	char path[40], text[512];
	if (pid <= 0 || !str_format(path, sizeof(path), "/proc/%d/io", (int)pid))
		return -1;
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n = fd >= 0 ? read(fd, text, sizeof(text) - 1) : -1;
	text[n > 0 ? n : 0] = '\0';
	const char *p = strstr(text, "wchar: ");
	return p != NULL ? strtoll(p + strlen("wchar: "), NULL, 10) : -1;
}

static void on_time(struct loop *l, void *arg)
{
	struct pgctx *p = arg;
	int64_t now_ms = clock_boot_ms(), bytes = written_by(host_job_pid(p->h, p->progress.job));
	int64_t took_s = (now_ms - p->progress.since_ms) / 1000;
	if (bytes >= 0 && bytes < BEGUN)
		log_info("pg_basebackup has copied nothing yet after %" PRId64
			 " s: it is waiting for a spread checkpoint on the source (to avoid that, "
			 "set postgresql.basebackup: [{checkpoint: fast}])",
			took_s);
	else if (bytes >= 0)
		log_info("pg_basebackup has copied %" PRId64 " MB after %" PRId64 " s",
			bytes / 1000000, took_s);
	loop_timer_set(l, &p->progress.timer, now_ms + EVERY_MS, on_time, p);
}

void clone_progress_begin(struct pgctx *p, uint64_t job)
{
	p->progress.job = job;
	p->progress.since_ms = clock_boot_ms();
	loop_timer_set(p->loop, &p->progress.timer, p->progress.since_ms + FIRST_MS, on_time, p);
}

void clone_progress_end(struct pgctx *p)
{
	loop_timer_stop(p->loop, &p->progress.timer);
}
