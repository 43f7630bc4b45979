#include "common/core/child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#define LOOK_MS 2

static bool redirect(int from, int to)
{
	return from == 0 || (from == to ? fcntl(to, F_SETFD, 0) : dup2(from, to)) >= 0;
}

/* Returns only after a failure. */
static void execute(const struct child *c, pid_t parent)
{
	sigset_t none;
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	signal(SIGPIPE, SIG_DFL);
	if (redirect(c->input, STDIN_FILENO) && redirect(c->output, STDOUT_FILENO) &&
		redirect(c->errors_to_output ? c->output : c->errors, STDERR_FILENO) &&
		(c->prepare == NULL || c->prepare(c->arg)) &&
		(c->death_signal == 0 ||
			(prctl(PR_SET_PDEATHSIG, c->death_signal) == 0 && getppid() == parent)))
		execvp(c->argv[0], (char *const *)c->argv);
}

enum err_code child_start(struct child *c, struct err *err)
{
	int report[2], error = 0;
	pid_t parent = getpid();
	struct sigaction inherited;
	/* While SIGCHLD is ignored, the kernel discards the exit status of a child. */
	if (sigaction(SIGCHLD, NULL, &inherited) == 0 && inherited.sa_handler == SIG_IGN)
		signal(SIGCHLD, SIG_DFL);
	(void)fflush(stdout);
	if (pipe2(report, O_CLOEXEC) < 0)
		return err_set(err, ERR_SYS, errno, "could not start %s", c->argv[0]);
	AUTO_FD reader = report[0];
	if ((c->pid = fork()) == 0) {
		execute(c, parent);
		error = errno;
		(void)!write(report[1], &error, sizeof(error));
		_exit(127);
	}
	fd_close(&report[1]);
	if (c->pid < 0)
		return err_set(err, ERR_SYS, errno, "could not start %s", c->argv[0]);
	if (TEMP_FAILURE_RETRY(read(reader, &error, sizeof(error))) <= 0)
		return ERR_OK;
	child_wait(c, WAIT_FOREVER);
	return err_set(err, ERR_NOTFOUND, error, "could not execute %s", c->argv[0]);
}

static bool reap(struct child *c, const struct wait *w)
{
	int status = 0, flags = w->until_ms == INT64_MAX ? 0 : WNOHANG;
	pid_t ended;
	while ((ended = TEMP_FAILURE_RETRY(waitpid(c->pid, &status, flags))) == 0) {
		if (!wait_more(w))
			return false;
	}
	c->status = ended < 0 ? 127 : WIFEXITED(status) ? WEXITSTATUS(status) : -WTERMSIG(status);
	return true;
}

bool child_wait(struct child *c, int64_t timeout_ms)
{
	struct wait w = wait_begin(timeout_ms, LOOK_MS);
	return reap(c, &w);
}

static enum err_code read_all(int fd, const struct wait *w, struct buf *out)
{
	char chunk[16384];
	while (wait_readable(w, fd)) {
		ssize_t n = TEMP_FAILURE_RETRY(read(fd, chunk, sizeof(chunk)));
		if (n <= 0)
			return n == 0 ? ERR_OK : ERR_SYS;
		if (out != NULL)
			buf_add(out, chunk, (size_t)n);
		if (out != NULL && out->failed)
			return ERR_LIMIT;
	}
	return ERR_TIMEOUT;
}

enum err_code child_run(struct child *c, int64_t timeout_ms, struct buf *out, struct err *err)
{
	int fds[2];
	if (pipe2(fds, O_CLOEXEC) < 0)
		return err_set(err, ERR_SYS, errno, "could not start %s", c->argv[0]);
	AUTO_FD reader = fds[0];
	c->output = fds[1];
	enum err_code rc = child_start(c, err);
	close(fds[1]);
	if (rc != ERR_OK)
		return rc;
	struct wait w = wait_begin(timeout_ms, LOOK_MS);
	rc = read_all(reader, &w, out);
	if (rc == ERR_OK && !reap(c, &w))
		rc = ERR_TIMEOUT;
	if (rc == ERR_OK && c->status != 0)
		return err_set(err, ERR_STATE, 0,
			c->status < 0 ? "%s was killed by signal %d" : "%s exited with status %d",
			c->argv[0], c->status < 0 ? -c->status : c->status);
	if (rc == ERR_OK)
		return rc;
	kill(c->pid, SIGKILL);
	child_wait(c, WAIT_FOREVER);
	if (rc == ERR_TIMEOUT)
		return err_set(err, rc, 0, "%s did not finish within %lld s", c->argv[0],
			(long long)(timeout_ms / 1000));
	return err_set(err, rc, 0, "the output of %s is too long, or cannot be read", c->argv[0]);
}
