/* Keeps the log of an agent in the foreground off the terminal, where it would push the join
 * command out of sight. A process of its own copies the log to a file, and shows the agent's
 * errors. It exits when the last writer has, and the agent does not depend on it. pgregent-setup.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/str.h"
#include "worker/programs/setup/setup.h"

#define LINE_BYTES   8192
#define FILE_BYTES   (16 * 1024 * 1024) /* then it replaces the one older file */
#define LEVEL_COLUMN (sizeof("2031-01-01 00:00:00,000") - 1)

/* PostgreSQL's lines have a zone after the time, so the errors of its clients do not match. */
static bool is_agent_error(const char *line)
{
	return str_starts(line, "pgregent: ") ||
	       (strlen(line) > LEVEL_COLUMN &&
		       (str_starts(line + LEVEL_COLUMN, " ERROR: ") ||
			       str_starts(line + LEVEL_COLUMN, " CRITICAL: ")));
}

static int open_log(const char *path)
{
	return open(path, O_WRONLY | O_APPEND | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
}

static _Noreturn void copy_lines(const char *path)
{
	char line[LINE_BYTES], older[LIMIT_PATH + 32];
	int fd = open_log(path);
	snprintf(older, sizeof(older), "%s.1", path);
	while (fgets(line, sizeof(line), stdin) != NULL) {
		if (fd >= 0 && lseek(fd, 0, SEEK_END) > FILE_BYTES && rename(path, older) == 0) {
			close(fd);
			fd = open_log(path);
		}
		/* A line that the file does not take is not lost. */
		if (write(fd, line, strlen(line)) != (ssize_t)strlen(line) || is_agent_error(line))
			fputs(line, stderr);
	}
	_exit(0);
}

/* In a session of its own, the process outlasts Ctrl-C and gets the agent's last lines. It is no
 * child of the agent, whose supervisor accounts for each of its children. */
static _Noreturn void detach(const char *path, int from)
{
	if (dup2(from, STDIN_FILENO) < 0 || setsid() < 0 || !drop_to_user())
		_exit(1);
	pid_t pid = fork();
	if (pid != 0)
		_exit(pid < 0);
	closefrom(STDERR_FILENO + 1);
	close(STDOUT_FILENO);
	__fpurge(stdin);
	clearerr(stdin);
	prctl(PR_SET_NAME, "pgregent-log", 0, 0, 0);
	copy_lines(path);
}

enum err_code terminal_log_start(const char *path, struct err *err)
{
	int ends[2], status = 1;
	if (pipe2(ends, O_CLOEXEC) < 0)
		return err_set(err, ERR_SYS, errno, "could not create a pipe for the log");
	AUTO_FD from = ends[0];
	AUTO_FD to = ends[1];
	pid_t pid = fork();
	if (pid == 0)
		detach(path, from);
	if (pid < 0 || waitpid(pid, &status, 0) < 0 || status != 0)
		return err_set(
			err, ERR_STATE, 0, "could not start the process that writes %s", path);
	if (dup2(to, STDERR_FILENO) < 0 || (isatty(STDOUT_FILENO) && dup2(to, STDOUT_FILENO) < 0))
		return err_set(err, ERR_SYS, errno, "could not redirect the log");
	return ERR_OK;
}
