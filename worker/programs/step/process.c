/* Runs PostgreSQL's programs, and kills the processes that they leave behind. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/child.h"
#include "worker/programs/step/step.h"

#define KILL_PASSES_MAX 1000
#define LOOK_MS		10
#define OUTPUT_END	700
#define WATCH_S		1
#define KILL_LOOK_MS	2

static bool leaves_stuck;

void process_leave_stuck_descendants(void)
{
	leaves_stuck = true;
}

/* Kills this process's children until none is left. That reaches all descendants, because this
 * process is a subreaper and adopts the orphans. Must stay async-signal-safe. */
void process_kill_descendants(void)
{
	for (int pass = 0; pass < KILL_PASSES_MAX; pass++) {
		char list[4096];
		int fd = open("/proc/thread-self/children", O_RDONLY | O_CLOEXEC);
		ssize_t n = fd >= 0 ? read(fd, list, sizeof(list)) : 0;
		pid_t pid = 0;
		if (fd >= 0)
			close(fd);
		if (n <= 0)
			return;
		for (ssize_t i = 0; i < n; i++) {
			if (list[i] != ' ') {
				pid = pid * 10 + (list[i] - '0');
				continue;
			}
			if (pid > 1 && kill(pid, SIGKILL) == 0)
				waitpid(pid, NULL, leaves_stuck ? WNOHANG : 0);
			pid = 0;
		}
		if (leaves_stuck)
			wait_sleep(KILL_LOOK_MS);
	}
}

static void on_term(int signo)
{
	process_kill_descendants();
	_exit(128 + signo);
}

/* Forks, and returns only in the child, which does the work. A process that gets SIGKILL cannot
 * kill its descendants, so each of the two does that for the other. If the parent is killed, as
 * happens when the supervisor dies, the child gets SIGTERM and kills them. If the child is killed,
 * the parent adopts and kills them. */
void process_own_descendants(void)
{
	pid_t parent = getpid();
	int status = 0;
	if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0 || signal(SIGTERM, on_term) == SIG_ERR)
		fail("could not adopt child processes: %m");
	pid_t child = fork();
	if (child < 0)
		fail_for_now("could not fork: %m");
	if (child == 0) {
		if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0 || prctl(PR_SET_PDEATHSIG, SIGTERM) < 0 ||
			getppid() != parent)
			_exit(1);
		return;
	}
	while (waitpid(child, &status, 0) < 0 && errno == EINTR)
		;
	process_kill_descendants();
	_exit(WIFEXITED(status) ? WEXITSTATUS(status) : 1);
}

/* An alarm would not do: in a call into a share that hangs, a process runs no signal handler. */
void process_watch(bool (*gives_up)(void *arg), void *arg)
{
	sigset_t exits, before;
	int status = 0;
	sigemptyset(&exits);
	sigaddset(&exits, SIGCHLD);
	if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0 || signal(SIGCHLD, SIG_DFL) == SIG_ERR ||
		sigprocmask(SIG_BLOCK, &exits, &before) < 0)
		fail("could not adopt child processes: %m");
	pid_t child = fork(), ended;
	if (child < 0)
		fail_for_now("could not fork: %m");
	if (child == 0) {
		sigprocmask(SIG_SETMASK, &before, NULL);
		return;
	}
	while ((ended = waitpid(child, &status, WNOHANG)) == 0) {
		if (sigtimedwait(&exits, NULL, &(struct timespec){ .tv_sec = WATCH_S }) > 0 ||
			!gives_up(arg))
			continue;
		process_leave_stuck_descendants();
		process_kill_descendants();
		_exit(128 + SIGKILL);
	}
	_exit(ended < 0 ? 1 : WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
}

/* Raises the buffer's size limit to fit all output, because truncated output could be misread. */
static void append_output(int fd, const char *program, struct buf *output)
{
	char block[65536];
	off_t size = lseek(fd, 0, SEEK_END), at = 0;
	if (size > 0 && output->len + (size_t)size >= output->max)
		output->max = output->len + (size_t)size + 1;
	for (ssize_t n; at < size && (n = pread(fd, block, sizeof(block), at)) > 0; at += n)
		buf_add(output, block, (size_t)(n < size - at ? n : size - at));
	if (output->failed || at < size)
		fail_for_now("could not read the %lld bytes that %s has printed", (long long)size,
			program);
}

const char **process_arguments(const char *const *first, size_t count, const char *const *more)
{
	size_t added = 0;
	while (more[added] != NULL)
		added++;
	const char **all = calloc(count + added + 1, sizeof(*all));
	if (all == NULL)
		fail("out of memory");
	memcpy(all, first, count * sizeof(*all));
	memcpy(all + count, more, added * sizeof(*all));
	return all;
}

static void (*observer)(void);

void process_observe(void (*fn)(void))
{
	observer = fn;
}

static bool enter_cwd(const void *job)
{
	return chdir(((const struct job *)job)->cwd.s) == 0 || chdir("/") == 0;
}

/* Runs a program and collects its output in a memfd. A pipe might never reach EOF, because the
 * program may start a PostgreSQL server that inherits the pipe and keeps running. */
static bool run(const struct job *j, const char *dir, const char *const *argv, bool errors_apart,
	struct buf *output)
{
	struct path program = path_of("%s/%s", dir, argv[0]);
	AUTO_FREE const char **args = process_arguments((const char *[]){ program.s }, 1, argv + 1);
	struct err err = ERR_INIT;
	int status = 0;
	AUTO_FD log = memfd_create("output", MFD_CLOEXEC);
	AUTO_FD errors = memfd_create("errors", MFD_CLOEXEC);
	struct child c = { .argv = args,
		.output = log,
		.errors = errors_apart ? errors : log,
		.prepare = enter_cwd,
		.arg = j };
	enum err_code rc = log >= 0 && errors >= 0
				   ? child_start(&c, &err)
				   : err_set(&err, ERR_SYS, errno, "could not start %s", program.s);
	if (rc == ERR_SYS)
		fail_for_now("%s", err.text);
	if (rc != ERR_OK) {
		buf_reset(output);
		buf_addf(output, "%s\n", err.text);
		return false;
	}
	int flags = j->while_waiting != NULL || observer != NULL ? WNOHANG : 0;
	/* Reap any child: as a subreaper, this process adopts the servers that pg_ctl detaches. */
	for (pid_t ended; (ended = waitpid(-1, &status, flags)) != c.pid;) {
		if (ended == 0 && j->while_waiting != NULL)
			j->while_waiting();
		if (ended == 0 && observer != NULL)
			observer();
		if (ended == 0)
			wait_sleep(LOOK_MS);
		if (ended < 0 && errno != EINTR)
			fail("could not wait for %s: %m", program.s);
	}
	if (WIFSIGNALED(status))
		dprintf(errors, "\n%s was killed by signal %d\n", argv[0], WTERMSIG(status));
	bool ok = WIFEXITED(status) && WEXITSTATUS(status) == 0;
	buf_reset(output);
	append_output(log, argv[0], output);
	if (!ok)
		append_output(errors, argv[0], output);
	return ok;
}

bool process_run(const struct job *j, const char *dir, const char *const *argv, struct buf *output)
{
	return run(j, dir, argv, false, output);
}

bool process_query(
	const struct job *j, const char *dir, const char *const *argv, struct buf *output)
{
	return run(j, dir, argv, true, output);
}

const char *output_end(const struct buf *output)
{
	const char *text = buf_str(output);
	if (output->len <= OUTPUT_END)
		return text;
	const char *line = strchr(text + output->len - OUTPUT_END, '\n');
	return line != NULL && line[1] != '\0' ? line + 1 : text + output->len - OUTPUT_END;
}
