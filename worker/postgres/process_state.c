/* See process_state.h. */
#include "worker/postgres/process_state.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/pidfd.h>
#include <unistd.h>

#include "common/core/buf.h"
#include "common/core/str.h"

static ssize_t read_text(const char *path, char *buf, size_t size)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return -1;
	ssize_t n = read(fd, buf, size - 1);
	int e = errno;
	close(fd);
	errno = e;
	buf[n > 0 ? n : 0] = '\0';
	return n;
}

/* What follows the name, which may have blanks and parentheses; NULL: nothing is told. */
static const char *stat_peek(pid_t pid, char *buf, size_t size)
{
	return process_read(pid, "stat", buf, size) ? strrchr(buf, ')') : NULL;
}

/* State, and the processor time as far as stat tells it. */
static bool read_stat(pid_t pid, char *out_state, int64_t *out_us)
{
	char buf[1024];
	unsigned long long user = 0, system = 0;
	const char *p = stat_peek(pid, buf, sizeof(buf));
	if (p == NULL || sscanf(p, ") %c %*d %*d %*d %*d %*d %*u %*u %*u %*u %*u %llu %llu",
				 out_state, &user, &system) != 3)
		return false;
	*out_us = (int64_t)(user + system) * 1000000 / sysconf(_SC_CLK_TCK);
	return true;
}

/* Finer than a hundredth of a second, where the kernel keeps it. */
static void read_time(pid_t pid, int64_t *us)
{
	char buf[128];
	if (process_read(pid, "schedstat", buf, sizeof(buf)))
		*us = (int64_t)(strtoull(buf, NULL, 10) / 1000);
}

static void add(pid_t pid, bool is_root, struct pulse_look *out)
{
	char state;
	int64_t us;
	if (!read_stat(pid, &state, &us)) {
		/* A child may end at any moment: the next look finds less time in the sum. */
		out->told = out->told && !is_root && (errno == ENOENT || errno == ESRCH);
		return;
	}
	if (state == 'Z' || state == 'X') {
		out->told = out->told && !is_root;
		return;
	}
	read_time(pid, &us);
	out->processes++;
	out->worked_us += us;
	out->running += state == 'R';
	out->waiting += state == 'D';
	bool stopped = state == 'T' || state == 't';
	out->stopped += stopped;
	out->deaf |= is_root && stopped;
}

bool process_each_child(pid_t parent, void (*fn)(pid_t child, void *arg), void *arg)
{
	char path[64], buf[4096];
	long number = 0;
	ssize_t n;
	snprintf(path, sizeof(path), "/proc/%d/task/%d/children", (int)parent, (int)parent);
	int fd = parent > 1 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	if (fd < 0)
		return false;
	while ((n = read(fd, buf, sizeof(buf))) > 0) {
		for (ssize_t i = 0; i < n; i++) {
			if (buf[i] >= '0' && buf[i] <= '9') {
				number = number * 10 + (buf[i] - '0');
			} else if (number > 0) {
				fn((pid_t)number, arg);
				number = 0;
			}
		}
	}
	close(fd);
	return n == 0;
}

static void add_child(pid_t child, void *out)
{
	add(child, false, out);
}

void look_at(pid_t postmaster, struct pulse_look *out)
{
	out->told = postmaster > 1;
	if (!out->told)
		return;
	add(postmaster, true, out);
	bool listed = process_each_child(postmaster, add_child, out);
	out->told = out->told && listed && out->processes > 1;
}

bool process_read(pid_t pid, const char *file, char *buf, size_t size)
{
	char path[64];
	snprintf(path, sizeof(path), "/proc/%d/%s", (int)pid, file);
	return read_text(path, buf, size) > 0;
}

bool process_waits_for_disk(pid_t pid)
{
	char state;
	int64_t us;
	return read_stat(pid, &state, &us) && state == 'D';
}

bool process_is_startup(pid_t pid)
{
	char title[256];
	if (process_waits_for_disk(pid) || !process_read(pid, "cmdline", title, sizeof(title)))
		return false;
	/* The name of the cluster comes first, and may be any text. */
	const char *kind = strrchr(title, ':');
	return kind != NULL && str_starts(kind, ": startup");
}

int64_t process_cpu_ms(pid_t parent, pid_t child)
{
	char buf[1024];
	int found = 0;
	long long ticks[4];
	const char *p = stat_peek(child, buf, sizeof(buf));
	if (p == NULL ||
		sscanf(p, ") %*c %d %*d %*d %*d %*d %*u %*u %*u %*u %*u %lld %lld %lld %lld",
			&found, &ticks[0], &ticks[1], &ticks[2], &ticks[3]) != 5 ||
		found != parent)
		return 0;
	return (ticks[0] + ticks[1] + ticks[2] + ticks[3]) * 1000 / sysconf(_SC_CLK_TCK);
}

bool process_signal_child(pid_t parent, pid_t child, int signo)
{
	char buf[1024];
	int found = 0;
	/* The descriptor keeps naming this process, even if its pid is reused after the check. */
	AUTO_FD fd = pidfd_open(child, 0);
	if (fd < 0)
		return false;
	const char *p = stat_peek(child, buf, sizeof(buf));
	if (p == NULL || sscanf(p, ") %*c %d", &found) != 1 || found != parent) {
		errno = ESRCH;
		return false;
	}
	return pidfd_send_signal(fd, signo, NULL, 0) == 0;
}

bool look_stopped(struct look_file *f, pid_t pid)
{
	char text[80]; /* the state follows number and name */
	if (f->pid != pid) {
		if (f->pid != 0)
			close(f->fd);
		snprintf(text, sizeof(text), "/proc/%d/stat", (int)pid);
		f->fd = pid > 1 ? open(text, O_RDONLY | O_CLOEXEC) : -1;
		f->pid = f->fd >= 0 ? pid : 0;
	}
	ssize_t n = f->pid != 0 ? pread(f->fd, text, sizeof(text) - 1, 0) : 0;
	text[n > 0 ? n : 0] = '\0';
	const char *p = strrchr(text, ')');
	return p != NULL && (str_starts(p, ") T") || str_starts(p, ") t"));
}

/* 0 if the process is not visible. */
static pid_t parent_of(pid_t pid)
{
	char buf[1024];
	int parent = 0;
	const char *p = stat_peek(pid, buf, sizeof(buf));
	return p != NULL && sscanf(p, ") %*c %d", &parent) == 1 ? parent : 0;
}

/* A backend that is not visible beside a visible postmaster is of another user or container. The
 * grandparent counts too, because postgresql.bin_name may be a script. */
bool process_is_foreign(pid_t postmaster, pid_t backend)
{
	char self[24] = "";
	if (postmaster == 0)
		return true;
	pid_t parent = parent_of(backend);
	if (parent == postmaster || parent_of(parent) == postmaster)
		return false;
	bool own_namespace = readlink("/proc/self", self, sizeof(self) - 1) > 0 &&
			     strtol(self, NULL, 10) == getpid();
	char buf[1024];
	return own_namespace && (stat_peek(postmaster, buf, sizeof(buf)) != NULL ||
					(kill(postmaster, 0) < 0 && errno == ESRCH));
}
