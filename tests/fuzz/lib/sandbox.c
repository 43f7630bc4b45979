/* Keeps a fuzz target away from real processes, the network, the clock and all files but its own.
 * Inputs name pids and absolute paths, and the tests may run as root.
 *
 * fuzz.mk passes --wrap=NAME to the linker for each __wrap_NAME that is defined here or in the
 * target. That applies to the product and to the target, and not to libFuzzer, replay.c or shared
 * libraries. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/killtree.h"
#include "common/core/last_fence.h"
#include "common/core/str.h"
#include "tests/fuzz/lib/fuzz.h"

/* Only the linker refers to a wrapper, and a stub ignores most of its parameters. */
#pragma GCC diagnostic ignored "-Wmissing-prototypes"
#pragma GCC diagnostic ignored "-Wunused-parameter"

#define WALL_OFFSET_MS 1700000000000
#define JAILED_MAX     (2 * PATH_MAX)

int64_t sandbox_now_ms;
bool sandbox_invents_files;

static struct {
	char top[PATH_MAX];  /* from mkdtemp; no input can name it or change its mode */
	char root[PATH_MAX]; /* below top: what the target sees as "/" */
	bool changed;
	unsigned kill_count;
} box;

/* ---- calls that no target may make ---- */

#define FORBID(name)                                                                               \
	void __wrap_##name(void)                                                                   \
	{                                                                                          \
		fprintf(stderr, "%s() is forbidden in a fuzz target: %s\n", #name, __FILE__);      \
		abort();                                                                           \
	}

/* The list also has calls that the product does not make, so that a new use of one aborts. */
/* clang-format off */
FORBID(fork) FORBID(vfork) FORBID(clone) FORBID(posix_spawn) FORBID(posix_spawnp) FORBID(execv)
FORBID(execve) FORBID(execvp) FORBID(execvpe) FORBID(execl) FORBID(execlp) FORBID(fexecve)
FORBID(killpg) FORBID(tgkill) FORBID(sigqueue) FORBID(ptrace) FORBID(syscall) FORBID(reboot)
FORBID(setpriority) FORBID(prlimit) FORBID(sched_setaffinity) FORBID(sched_setscheduler)
FORBID(_exit) FORBID(exit) FORBID(chdir) FORBID(fchdir) FORBID(chroot) FORBID(mount)
FORBID(socket) FORBID(connect) FORBID(bind) FORBID(getaddrinfo) FORBID(ares_init_options)
FORBID(curl_easy_init) FORBID(PQconnectStartParams) FORBID(PQconnectdbParams) FORBID(dlopen)
FORBID(creat) FORBID(freopen) FORBID(truncate) FORBID(remove) FORBID(renameat) FORBID(link)
FORBID(linkat) FORBID(symlinkat) FORBID(mkdirat) FORBID(mkfifo) FORBID(mknod) FORBID(mkstemp)
FORBID(mkdtemp) FORBID(fchmodat) FORBID(chown) FORBID(lchown) FORBID(fchownat) FORBID(utimes)
FORBID(utimensat) FORBID(setxattr) FORBID(lsetxattr) FORBID(removexattr) FORBID(nftw)
FORBID(statvfs) FORBID(getnameinfo)
/* Some compiler flags make the C library's headers use these names for the calls below. */
FORBID(open64) FORBID(openat64) FORBID(fopen64) FORBID(mkostemp64) FORBID(__open_2)
FORBID(__open64_2) FORBID(__openat_2) FORBID(__openat64_2)
	/* clang-format on */

	/* ---- time and chance ---- */

	int64_t clock_boot_ms(void)
{
	return sandbox_now_ms;
}

int64_t clock_boot_us(void)
{
	return sandbox_now_ms * 1000;
}

int64_t clock_monotonic_us(void)
{
	return sandbox_now_ms * 1000;
}

int64_t clock_wall_us(void)
{
	return (WALL_OFFSET_MS + sandbox_now_ms) * 1000;
}

int64_t clock_wall_offset_ms(void)
{
	return WALL_OFFSET_MS;
}

/* This timer never fires. */
int clock_timerfd_new(void)
{
	return eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
}

int clock_timerfd_arm(int fd, int64_t at_ms)
{
	INVARIANT(fd >= 0);
	return 0;
}

int __wrap_nanosleep(const struct timespec *length, struct timespec *out_left)
{
	sandbox_now_ms += length->tv_sec * 1000 + (length->tv_nsec + 999999) / 1000000;
	return 0;
}

/* An input has to take the same path in every run. */
ssize_t __wrap_getrandom(void *out, size_t len, unsigned flags)
{
	memset(out, 0x5a, len);
	return (ssize_t)len;
}

/* ---- processes ---- */

int __wrap_kill(pid_t pid, int signo)
{
	/* 0 and -1 would signal whole groups, and 1 is init. */
	INVARIANT((pid > 1 || pid < -1) && signo > 0);
	box.kill_count++;
	return 0;
}

/* The pid decides whether its process is unknown, has exited (the descriptor is readable) or runs.
 */
int __wrap_pidfd_open(pid_t pid, unsigned flags)
{
	if (pid % 3 == 0) {
		errno = ESRCH;
		return -1;
	}
	return eventfd(pid % 3 == 1, EFD_CLOEXEC | EFD_NONBLOCK);
}

int __wrap_pidfd_send_signal(int pidfd, int signo, void *info, unsigned flags)
{
	INVARIANT(pidfd >= 0 && signo > 0);
	return 0;
}

void killtree_run(struct killtree *kt, const struct killtree_target *t, bool by_holders,
	struct killtree_report *out)
{
	INVARIANT(t->root == 0 || t->root > 1);
	*out = (struct killtree_report){ .root_signalled = true,
		.root_stopped = true,
		.denied = (unsigned)(sandbox_now_ms % 7 == 0) };
}

unsigned killtree_kill_holders(struct killtree *kt, const struct killtree_target *t,
	const pid_t *spare, unsigned spare_count, struct killtree_report *out)
{
	killtree_run(kt, t, true, out);
	return 0;
}

void killtree_learn_exe(struct killtree_target *t)
{
	t->exe = (struct killtree_exe){ .dev = 1, .ino = (ino_t)t->root };
}

bool killtree_root_holds_life(struct killtree *kt, const struct killtree_target *t)
{
	return t->root % 2 == 0;
}

void last_fence_prepare(
	const char *data_dir, const char *runtime_dir, int sup_fd, int64_t started_ms)
{
	INVARIANT(data_dir[0] == '/' && runtime_dir[0] == '/');
}

void last_fence_on_duty(void)
{
}

bool last_fence_due(void)
{
	return false;
}

void last_fence_run(last_fence_root_fn root)
{
	INVARIANT(last_fence_due());
}

/* ---- files ---- */

extern __typeof__(mkdtemp) __real_mkdtemp;
extern __typeof__(mkdir) __real_mkdir;
extern __typeof__(nftw) __real_nftw;
extern __typeof__(remove) __real_remove;
extern __typeof__(openat) __real_openat;
extern __typeof__(access) __real_access;
extern __typeof__(realpath) __real_realpath;
extern __typeof__(readlinkat) __real_readlinkat;
extern __typeof__(mkostemp) __real_mkostemp;

static int remove_one(const char *path, const struct stat *st, int kind, struct FTW *at)
{
	return __real_remove(path);
}

static void remove_tree(const char *path)
{
	__real_nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
}

static void remove_top(void)
{
	remove_tree(box.top);
}

/* Most targets use no file, so the directory is made on first use. */
static const char *root(void)
{
	char pattern[PATH_MAX];
	const char *tmp = getenv("TMPDIR");
	if (box.root[0] != '\0')
		return box.root;
	bool made = str_format(pattern, sizeof(pattern), "%s/pgregent-fuzz.XXXXXX",
			    tmp != NULL ? tmp : "/tmp") &&
		    __real_mkdtemp(pattern) != NULL && __real_realpath(pattern, box.top) != NULL &&
		    str_format(box.root, sizeof(box.root), "%s/root", box.top) &&
		    __real_mkdir(box.root, 0700) == 0;
	INVARIANT(made);
	atexit(remove_top);
	return box.root;
}

void sandbox_clear(void)
{
	remove_tree(root());
	int rc = __real_mkdir(root(), 0700);
	INVARIANT(rc == 0);
}

bool sandbox_take_changed(void)
{
	bool changed = box.changed;
	box.changed = false;
	return changed;
}

static bool climbs(const char *path)
{
	for (const char *p = path; (p = strstr(p, "..")) != NULL; p += 2)
		if ((p == path || p[-1] == '/') && (p[2] == '\0' || p[2] == '/'))
			return true;
	return false;
}

/* The real path for one that is relative to dir. Every directory descriptor and every symbolic link
 * comes from a path that passed through here, so only ".." could lead out of the root. Such a path
 * becomes "", for which every call fails with ENOENT. */
static const char *jailed_at(int dir, const char *path, char out[static JAILED_MAX])
{
	if (path[0] == '\0' || climbs(path))
		return "";
	if (path[0] != '/' && dir != AT_FDCWD)
		return path;
	return str_format(out, JAILED_MAX, "%s%s%s", root(), path[0] == '/' ? "" : "/", path) ? out
											      : "";
}

static const char *jailed(const char *path, char out[static JAILED_MAX])
{
	return jailed_at(AT_FDCWD, path, out);
}

/* The reverse of jailed, for a path that the kernel returns. */
static const char *unjailed(const char *real)
{
	const char *path = str_starts(real, root()) ? real + strlen(root()) : real;
	return path[0] != '\0' ? path : "/";
}

/* The owner keeps all permissions, or a user other than root could not remove the tree. */
#define OWNED(mode) ((mode) | S_IRWXU)

#define WRAP(type, name, writes, parameters, arguments)                                            \
	extern __typeof__(name) __real_##name;                                                     \
	type __wrap_##name parameters                                                              \
	{                                                                                          \
		char a[JAILED_MAX], b[JAILED_MAX] __attribute__((unused));                         \
		box.changed |= (writes);                                                           \
		return __real_##name arguments;                                                    \
	}

WRAP(int, stat, false, (const char *p, struct stat *st), (jailed(p, a), st))
WRAP(int, lstat, false, (const char *p, struct stat *st), (jailed(p, a), st))
WRAP(int, fstatat, false, (int d, const char *p, struct stat *st, int f),
	(d, jailed_at(d, p, a), st, f))
WRAP(int, statx, false, (int d, const char *p, int f, unsigned m, struct statx *st),
	(d, jailed_at(d, p, a), f, m, st))
WRAP(int, faccessat, false, (int d, const char *p, int m, int f), (d, jailed_at(d, p, a), m, f))
WRAP(DIR *, opendir, false, (const char *p), (jailed(p, a)))
WRAP(int, scandir, false,
	(const char *p, struct dirent ***l, int (*f)(const struct dirent *),
		int (*c)(const struct dirent **, const struct dirent **)),
	(jailed(p, a), l, f, c))
WRAP(FILE *, fopen, strcmp(m, "re") != 0, (const char *p, const char *m), (jailed(p, a), m))
WRAP(int, rename, true, (const char *p, const char *q), (jailed(p, a), jailed(q, b)))
WRAP(int, renameat2, true, (int d, const char *p, int e, const char *q, unsigned f),
	(d, jailed_at(d, p, a), e, jailed_at(e, q, b), f))
WRAP(int, unlink, true, (const char *p), (jailed(p, a)))
WRAP(int, unlinkat, true, (int d, const char *p, int f), (d, jailed_at(d, p, a), f))
WRAP(int, mkdir, true, (const char *p, mode_t m), (jailed(p, a), OWNED(m)))
WRAP(int, rmdir, true, (const char *p), (jailed(p, a)))
WRAP(int, chmod, true, (const char *p, mode_t m), (jailed(p, a), OWNED(m)))
WRAP(int, symlink, true, (const char *p, const char *q), (jailed(p, a), jailed(q, b)))

int __wrap_openat(int dir, const char *path, int flags, mode_t mode)
{
	char a[JAILED_MAX];
	if (sandbox_invents_files)
		return memfd_create("invented", MFD_CLOEXEC);
	box.changed |= (flags & (O_CREAT | O_TRUNC | O_ACCMODE)) != 0;
	return __real_openat(dir, jailed_at(dir, path, a), flags, mode);
}

int __wrap_open(const char *path, int flags, mode_t mode)
{
	return __wrap_openat(AT_FDCWD, path, flags, mode);
}

int __wrap_access(const char *path, int mode)
{
	char a[JAILED_MAX];
	return sandbox_invents_files && path[0] == '/' ? 0 : __real_access(jailed(path, a), mode);
}

ssize_t __wrap_readlinkat(int dir, const char *path, char *out, size_t size)
{
	char a[JAILED_MAX], real[JAILED_MAX];
	ssize_t n = __real_readlinkat(dir, jailed_at(dir, path, a), real, sizeof(real) - 1);
	if (n < 0)
		return n;
	real[n] = '\0';
	size_t len = strnlen(unjailed(real), size);
	memcpy(out, unjailed(real), len);
	return (ssize_t)len;
}

ssize_t __wrap_readlink(const char *path, char *out, size_t size)
{
	return __wrap_readlinkat(AT_FDCWD, path, out, size);
}

char *__wrap_realpath(const char *path, char *out)
{
	char a[JAILED_MAX];
	char *real = __real_realpath(jailed(path, a), out);
	return real != NULL ? memmove(real, unjailed(real), strlen(unjailed(real)) + 1) : NULL;
}

int __wrap_mkostemp(char *pattern, int flags)
{
	char a[JAILED_MAX];
	size_t len = strlen(pattern);
	if (jailed(pattern, a) != a) {
		errno = ENOENT;
		return -1;
	}
	box.changed = true;
	int fd = __real_mkostemp(a, flags);
	memcpy(pattern, a + strlen(a) - len, len);
	return fd;
}

/* Nothing here has to survive a crash, and waiting for the disk would take most of the time. */
int __wrap_fsync(int fd)
{
	return 0;
}

/* Both probes are harmless if they reach the kernel. The calls are redirected within this file too,
 * because the file does not define kill or access itself. */
void sandbox_check(void)
{
	int rc = kill(getpid(), SIGCONT);
	INVARIANT(rc == 0 && box.kill_count == 1);
	INVARIANT(access("/..", F_OK) < 0);
}
