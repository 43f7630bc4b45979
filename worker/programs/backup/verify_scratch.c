/* The scratch copy of a verification: who may use it, and its removal however the run ends. Part of
 * pgregent-backup. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "worker/programs/backup/verify.h"

#define COPY_LOCK "vfy" /* also the directory of the socket, whose path must be short */
/* Taken before COPY_LOCK by those that give way, so that other steps wait only for them. */
#define AUTOMATIC_LOCK "autoverify"
/* The space below which the agent warns of a full WAL volume. */
#define RESERVE_SHARE 10
#define RESERVE_MAX   (INT64_C(2) << 30)

struct room scratch_room(const char *dir)
{
	struct statvfs fs;
	if (statvfs(dir, &fs) < 0)
		fail("could not read the free space of %s: %m", dir);
	int64_t share = (int64_t)(fs.f_blocks * fs.f_frsize) / RESERVE_SHARE;
	return (struct room){ .free_bytes = (int64_t)(fs.f_bavail * fs.f_frsize),
		.reserve_bytes = share < RESERVE_MAX ? share : RESERVE_MAX };
}

/* Unlike a restore, a scratch copy never takes the place of the data directory, which may therefore
 * be a mount point. */
void scratch_check_place(const struct job *j)
{
	struct path parent = j->work;
	strrchr(parent.s, '/')[1] = '\0';
	if (access(files_exist(j->work.s) ? j->work.s : parent.s, W_OK) < 0)
		fail("could not create a scratch directory in %s: %m", j->work.s);
	if (data_major(j->work.s) != 0)
		fail("%s is a data directory: give it another name", j->work.s);
}

/* If memory or disk time is short, the member's own server must get it. Both are only hints. */
void scratch_lower_priority(void)
{
	enum { WHO_PROCESS = 1, LOWEST_BEST_EFFORT = 2 << 13 | 7 };
	AUTO_FD fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
	if (fd >= 0)
		dprintf(fd, "1000");
	syscall(SYS_ioprio_set, WHO_PROCESS, 0, LOWEST_BEST_EFFORT);
}

struct path scratch_dir(const struct job *j)
{
	return path_of("%s/" SCRATCH_NAME, j->work.s);
}

/* A run that was killed early has parts on other volumes to which its copy has no link yet. */
void scratch_remove(const struct job *j)
{
	json_auto_t *links = copies_links(j->data.s);
	struct path dir = scratch_dir(j);
	const char *name;
	json_t *place;
	json_object_foreach(links, name, place)
	{
		files_remove(
			path_of("%s/" OUTSIDE_PREFIX SCRATCH_NAME, json_string_value(place)).s);
	}
	if (!files_exist(dir.s))
		return;
	copies_remove(dir.s);
	rmdir(j->work.s);
}

static pid_t guarded;

static void forward(int signo)
{
	kill(guarded, signo);
}

void scratch_guard(struct job *j, bool automatic)
{
	pid_t guard = getpid();
	int status = 0;
	if (automatic)
		step_lock(j, AUTOMATIC_LOCK);
	step_lock(j, COPY_LOCK);
	j->sockets = path_of("%s/" COPY_LOCK, request_text(j, STEP_REQUEST_RUNTIME_DIR));
	guarded = fork();
	if (guarded < 0)
		fail_for_now("could not fork: %m");
	if (guarded == 0) {
		if (prctl(PR_SET_PDEATHSIG, SIGTERM) < 0 || getppid() != guard)
			_exit(1);
		return;
	}
	signal(SIGTERM, forward);
	while (waitpid(guarded, &status, 0) < 0 && errno == EINTR)
		;
	signal(SIGTERM, SIG_IGN);
	if (status != 0)
		scratch_remove(j);
	_exit(status != 0);
}

/* The copy of a verification that a user has started stays. */
void scratch_reclaim(const struct job *j)
{
	AUTO_FD automatic = step_lock(j, AUTOMATIC_LOCK);
	AUTO_FD copy =
		open(path_of("%s/" COPY_LOCK ".lock", request_text(j, STEP_REQUEST_RUNTIME_DIR)).s,
			O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	(void)automatic;
	if (copy >= 0 && flock(copy, LOCK_EX | LOCK_NB) == 0)
		scratch_remove(j);
}

void step_verify_clean(struct job *j)
{
	scratch_reclaim(j);
}
