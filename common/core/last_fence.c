/* Killing PostgreSQL when both enforcers are gone. See last_fence.h. */
#include "common/core/last_fence.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/duty_watch.h"
#include "common/core/killtree.h"
#include "common/core/limits.h"
#include "common/core/log.h"
#include "common/core/pgproc.h"
#include "common/core/realdir.h"
#include "common/core/str.h"

#define FENCE_MS  10000
#define LOOK_MS	  20	/* how late a fence may be that waited for others to enforce */
#define RELIEF_MS 60000 /* a supervisor without a helper for that long needs no watching */

static struct last {
	char data_dir[LIMIT_PATH], real_dir[LIMIT_PATH];
	char life[LIMIT_PATH], lock[LIMIT_PATH];
	int64_t supervisor; /* duty.h */
	int duty_fd;
	struct killtree kt; /* 200 KiB, zero pages until it is needed */
} last = { .duty_fd = -1 };

void last_fence_prepare(
	const char *data_dir, const char *runtime_dir, int sup_fd, int64_t started_ms)
{
	struct ucred who;
	socklen_t size = sizeof(who);
	/* Not getppid(): it may be dead by now. */
	if (getsockopt(sup_fd, SOL_SOCKET, SO_PEERCRED, &who, &size) == 0)
		last.supervisor = duty_supervisor(who.pid, started_ms);
	if (!str_copy(last.data_dir, sizeof(last.data_dir), data_dir) ||
		!str_format(last.life, sizeof(last.life), "%s/life", runtime_dir) ||
		!str_format(last.lock, sizeof(last.lock), "%s/lock", runtime_dir))
		log_error("runtime directory path is too long: this process cannot fence");
	if (!realdir(data_dir, last.real_dir, sizeof(last.real_dir)))
		last.real_dir[0] = '\0'; /* no working directory has this name */
}

/* A server's process whose working directory is ours, by /proc alone; the postmaster if it is
 * there, since it has the lowest pid but for a wrap-around, and the life file finds the others. */
static pid_t postgres_in_data_dir(void)
{
	pid_t found = 0;
	DIR *proc = opendir("/proc");
	struct dirent *e;
	while (proc != NULL && found == 0 && (e = readdir(proc)) != NULL) {
		char path[64], text[LIMIT_PATH];
		int64_t pid;
		if (!isdigit((unsigned char)e->d_name[0]) || !str_to_i64(e->d_name, &pid) ||
			!str_format(path, sizeof(path), "/proc/%s/cwd", e->d_name))
			continue;
		ssize_t n = readlink(path, text, sizeof(text) - 1);
		if (n < 0)
			continue;
		text[n] = '\0';
		if (strcmp(text, last.real_dir) == 0 && pgproc_is_server((pid_t)pid))
			found = (pid_t)pid;
	}
	if (proc != NULL)
		closedir(proc);
	return found;
}

void last_fence_on_duty(void)
{
	if (last.duty_fd >= 0 || last.lock[0] == '\0')
		return;
	last.duty_fd = duty_watch(last.lock, last.supervisor);
	if (last.duty_fd < 0)
		log_warning(
			"could not take the liveness lock on %s: %s", last.lock, strerror(errno));
}

bool last_fence_due(void)
{
	int64_t until_ms = clock_boot_ms() + RELIEF_MS;
	struct timespec pause = { .tv_nsec = LOOK_MS * 1000000 };
	/* First: of two that wait, the one that looks last must not see the other on duty. Helpers
	 * of the same supervisor see the same end. */
	if (last.duty_fd >= 0)
		close(last.duty_fd);
	last.duty_fd = -1;
	/* The supervisor first: a dead-man is started by one that lives. */
	for (bool told = false; duty_supervised(last.lock) || duty_enforced(last.lock);
		told = true) {
		if (duty_watched(last.lock, last.supervisor) || clock_boot_ms() >= until_ms)
			return false;
		if (!told)
			log_info(
				"another supervisor or dead-man runs: waiting for it to take over");
		nanosleep(&pause, NULL);
	}
	return true;
}

void last_fence_run(last_fence_root_fn root)
{
	int64_t deadline_ms = clock_boot_ms() + FENCE_MS;
	struct stat st;
	struct killtree_target target = { .root_pidfd = -1, .uid = getuid(), .gid = getgid() };
	if (stat(last.life, &st) == 0) {
		target.life_dev = st.st_dev;
		target.life_ino = st.st_ino;
	}
	/* What somebody else started holds no life file. All that works in the directory, not the
	 * one with the lowest number alone: after a wrap-around that is a backend. */
	if (last.real_dir[0] != '\0')
		target.data_dir = last.real_dir;
	struct killtree_report report = { 0 };
	log_error("supervisor and dead-man are gone: killing PostgreSQL");
	/* These first: that needs no disk. */
	bool clean = (target.life_ino == 0 && target.data_dir == NULL) ||
		     last_fence_kill(&last.kt, &target, deadline_ms, &report);
	unsigned signalled = report.signalled;
	pid_t pid = root != NULL ? root(last.data_dir) : postgres_in_data_dir();
	if (pid > 0) {
		target.root = pid;
		target.root_pidfd = (int)syscall(SYS_pidfd_open, pid, 0);
		killtree_learn_exe(&target);
		clean = last_fence_kill(&last.kt, &target, deadline_ms, &report);
		signalled += report.signalled;
		if (target.root_pidfd >= 0)
			close(target.root_pidfd);
	}
	log_error("last fence signalled=%u denied=%u result=\"%s\"", signalled, report.denied,
		clean ? "nothing left" : "processes left");
}

bool last_fence_kill(struct killtree *kt, const struct killtree_target *t, int64_t deadline_ms,
	struct killtree_report *out)
{
	killtree_run(kt, t, true, out);
	struct killtree_target rest = *t;
	rest.root = 0; /* it has its SIGKILL; its number may become another's */
	rest.root_pidfd = -1;
	while (clock_boot_ms() < deadline_ms) {
		struct killtree_report more;
		if (killtree_kill_holders(kt, &rest, NULL, 0, &more) == 0 && !more.overflow)
			return true;
		out->found += more.found;
		out->signalled += more.signalled;
		out->passes++;
		nanosleep(&(struct timespec){ .tv_nsec = 5000000 }, NULL);
	}
	return false;
}
