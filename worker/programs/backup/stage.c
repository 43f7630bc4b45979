/* See stage.h. Part of pgregent-backup. */
#include "worker/programs/backup/stage.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/runfile.h"
#include "common/model/archive_gate.h"

#define MEASURE_MS    500  /* The worker reads once a second, and should find a new value. */
#define PROCESSES_MAX 1024 /* pgBackRest's process-max is at most 999. */
#define TEXT_BYTES    8192
/* Before a program copies, it reads and writes a little for its own configuration. */
#define COPYING_BYTES (1024 * 1024)

static struct {
	const char *dir, *file; /* NULL = this step reports nothing */
	struct step_progress report;
	int64_t due_ms;
	const char *counter; /* in /proc/PID/io; NULL = none */
	struct path log;     /* "" = none */
	uint32_t segment_size;
	uint64_t start_lsn, end_lsn;
} stage;

/* The end of a regular file, or the start of one in /proc. It is empty after an error. */
static char *read_text(const char *path, char out[static TEXT_BYTES])
{
	struct stat st;
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n = fd >= 0 && fstat(fd, &st) == 0
			    ? pread(fd, out, TEXT_BYTES - 1, MAX(0, st.st_size - (TEXT_BYTES - 1)))
			    : 0;
	out[MAX(n, 0)] = '\0';
	return out;
}

/* ssh passes on bytes that pgBackRest has counted already. */
static int64_t counter_of(long pid)
{
	char text[TEXT_BYTES];
	if (str_eq(read_text(path_of("/proc/%ld/comm", pid).s, text), "ssh\n"))
		return 0;
	const char *at = strstr(read_text(path_of("/proc/%ld/io", pid).s, text), stage.counter);
	return at != NULL ? strtoll(at + strlen(stage.counter), NULL, 10) : 0;
}

/* The kernel adds the counters of a process that has exited to those of its parent. */
static int64_t counter_of_descendants(void)
{
	long pids[PROCESSES_MAX] = { getpid() };
	char text[TEXT_BYTES];
	int64_t bytes = 0;
	for (unsigned i = 0, count = 1; i < count; i++) {
		char *at =
			read_text(path_of("/proc/%ld/task/%ld/children", pids[i], pids[i]).s, text);
		while (count < PROCESSES_MAX && (pids[count] = strtol(at, &at, 10)) > 0)
			bytes += counter_of(pids[count++]);
	}
	return bytes;
}

uint64_t stage_restored_lsn(const char *log, uint32_t segment_size)
{
	static const char words[] = "restored log file \"";
	uint64_t lsn = 0;
	for (const char *at = log; (at = strstr(at, words)) != NULL;) {
		at += strlen(words);
		if (strspn(at, "0123456789ABCDEF") == 24 && at[24] == '"')
			lsn = wal_file_parse(path_of("%.24s", at).s, segment_size).end -
			      segment_size;
	}
	return lsn;
}

static void measure_replay(void)
{
	char text[TEXT_BYTES];
	uint64_t lsn = stage_restored_lsn(read_text(stage.log.s, text), stage.segment_size);
	if (lsn == 0)
		return;
	/* PostgreSQL reads the checkpoint record first, and then goes back to its redo point. */
	if (stage.start_lsn == 0 || lsn < stage.start_lsn)
		stage.start_lsn = lsn;
	stage.report.done_bytes = (int64_t)(lsn - stage.start_lsn);
	if (stage.end_lsn > stage.start_lsn)
		stage.report.total_bytes = (int64_t)(stage.end_lsn - stage.start_lsn);
}

static bool write_report(void)
{
	struct err err = ERR_INIT;
	stage.due_ms = clock_boot_ms() + MEASURE_MS;
	return stage.dir != NULL &&
	       runfile_write(stage.dir, stage.file, (const char *)&stage.report,
		       sizeof(stage.report), &err) == ERR_OK;
}

void stage_measure(void)
{
	if (stage.dir == NULL || clock_boot_ms() < stage.due_ms)
		return;
	int64_t bytes = stage.counter != NULL ? counter_of_descendants() : 0;
	if (bytes >= COPYING_BYTES)
		stage.report.done_bytes = MAX(stage.report.done_bytes, bytes);
	if (stage.log.s[0] != '\0')
		measure_replay();
	write_report();
}

static void begin(const char *name, const char *counter, int64_t total_bytes)
{
	snprintf(stage.report.stage, sizeof(stage.report.stage), "%s", name);
	stage.report.done_bytes = -1;
	stage.report.total_bytes = total_bytes;
	stage.counter = counter;
	stage.log.s[0] = '\0';
	process_observe(counter != NULL ? stage_measure : NULL);
	write_report();
}

void stage_begin(const char *name)
{
	begin(name, NULL, -1);
}

void stage_begin_reading(const char *name, int64_t total_bytes)
{
	begin(name, "rchar: ", total_bytes);
}

void stage_begin_writing(const char *name, int64_t total_bytes)
{
	begin(name, "wchar: ", total_bytes);
}

void stage_begin_replay(const char *log_file, uint32_t segment_size, uint64_t end_lsn)
{
	stage_begin("replaying WAL");
	stage.log = path_of("%s", log_file);
	stage.segment_size = segment_size;
	stage.start_lsn = 0;
	stage.end_lsn = end_lsn;
}

void stage_open(const struct job *j, enum step_work work, pid_t job_pid)
{
	stage.dir = request_text(j, STEP_REQUEST_RUNTIME_DIR);
	stage.file = step_progress_file(work);
	stage.report.job_pid = job_pid;
	stage_begin("preparing");
}

void stage_close(void)
{
	if (stage.dir != NULL)
		unlink(path_of("%s/%s", stage.dir, stage.file).s);
	stage.dir = NULL;
}
