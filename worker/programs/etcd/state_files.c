/* See state_files.h. pgregent-store process, and its command --recover-store. */
#include "worker/programs/etcd/state_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <mntent.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/file.h"
#include "common/core/log.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "worker/programs/etcd/process.h"

#define LOCK_WAIT_MS	5000
#define RECOVER_WAIT_MS 80000
#define REFUSED_FILE	"recover.refused"
#define REFUSED_MAX	1024

enum err_code files_lock(const struct raft_settings *s, struct err *err)
{
	char path[LIMIT_PATH];
	struct flock l = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
	if (!raft_file(s, "lock", path, sizeof(path)))
		return err_set(err, ERR_LIMIT, 0, "raft.data_dir is too long");
	int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return err_set(err, ERR_SYS, errno, "%s", path);
	for (struct wait w = wait_begin(LOCK_WAIT_MS, 50); fcntl(fd, F_SETLK, &l) < 0;) {
		if (!wait_more(&w))
			return err_set(err, ERR_CONFLICT, errno,
				"another pgregent-store runs on %s", s->dir);
	}
	return ERR_OK; /* until this process ends */
}

/* Without slashes at its end, which fstab may have. */
static size_t dir_len(const char *dir)
{
	size_t n = strlen(dir);
	while (n > 1 && dir[n - 1] == '/')
		n--;
	return n;
}

static bool is_mounted(const char *mounts, const char *dir)
{
	size_t n = dir_len(dir);
	bool found = false;
	char text[4 * LIMIT_PATH];
	struct mntent m;
	FILE *f = setmntent(mounts, "re");
	while (f != NULL && !found && getmntent_r(f, &m, text, sizeof(text)) != NULL)
		found = strlen(m.mnt_dir) == n && memcmp(m.mnt_dir, dir, n) == 0;
	if (f != NULL)
		endmntent(f);
	return found || f == NULL; /* without /proc nobody can tell */
}

/* The root is always there, and not always in the list. */
static bool is_above(const char *dir, const char *path)
{
	size_t n = dir_len(dir);
	return dir[0] == '/' && n > 1 && strncmp(path, dir, n) == 0 && path[n] == '/';
}

enum err_code files_mounted(
	const struct raft_settings *s, const char *fstab, const char *mounts, struct err *err)
{
	enum err_code rc = ERR_OK;
	char text[4 * LIMIT_PATH];
	struct mntent m;
	FILE *f = setmntent(fstab, "re");
	while (f != NULL && rc == ERR_OK && getmntent_r(f, &m, text, sizeof(text)) != NULL) {
		if (is_above(m.mnt_dir, s->dir) && hasmntopt(&m, MNTOPT_NOAUTO) == NULL &&
			!is_mounted(mounts, m.mnt_dir))
			rc = err_set(err, ERR_STATE, 0,
				"%s is not mounted yet, although %s lists it, and %s has no etcd data: waiting for the mount",
				m.mnt_dir, fstab, s->dir);
	}
	if (f != NULL)
		endmntent(f);
	return rc;
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	(void)st;
	(void)type;
	(void)ftw;
	return remove(path);
}

enum err_code files_put_aside(const struct raft_settings *s, struct err *err)
{
	char data[LIMIT_PATH], aside[LIMIT_PATH];
	if (!raft_file(s, "data", data, sizeof(data)) ||
		!raft_file(s, "data.removed", aside, sizeof(aside)))
		return err_set(err, ERR_LIMIT, 0, "raft.data_dir is too long");
	(void)nftw(aside, remove_one, 16, FTW_DEPTH | FTW_PHYS);
	if (rename(data, aside) < 0 && errno != ENOENT)
		return err_set(err, ERR_SYS, errno, "%s", data);
	return file_sync_dir_of(data, err);
}

bool files_recovery_wanted(const struct raft_settings *s)
{
	char path[LIMIT_PATH];
	return raft_file(s, "recover", path, sizeof(path)) && access(path, F_OK) == 0;
}

/* If a power cut brought the file back, this node would leave the others and continue alone. */
void files_recovery_done(const struct raft_settings *s)
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	if (raft_file(s, "recover", path, sizeof(path)) && file_remove(path, &err) != ERR_OK)
		log_error("%s", err.text);
}

/* If the reason cannot be stored the request stays, or the command would report a success. */
void files_recovery_refuse(const struct raft_settings *s, const char *why)
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	if (raft_file(s, REFUSED_FILE, path, sizeof(path)) &&
		file_write(path, why, strlen(why), (struct file_options){ 0 }, &err) == ERR_OK)
		files_recovery_done(s);
	else
		log_error("%s", err.text);
}

static bool print_refusal(const struct raft_settings *s)
{
	struct err err = ERR_INIT;
	AUTO(buf) why = BUF_INIT(REFUSED_MAX);
	if (runfile_read(s->dir, REFUSED_FILE, &why, &err) != ERR_OK)
		return false;
	fprintf(stderr, "pgregent: the embedded etcd was not recovered: %s\n", buf_str(&why));
	return true;
}

/* In nanoseconds; 0 = there is no such file. */
static int64_t newest_change(const struct raft_settings *s, const char *dir, const char *suffix)
{
	char path[LIMIT_PATH];
	int64_t newest = 0;
	DIR *d = raft_file(s, dir, path, sizeof(path)) ? opendir(path) : NULL;
	if (d == NULL)
		return 0;
	for (struct dirent *f; (f = readdir(d)) != NULL;) {
		struct stat st;
		if (!str_ends(f->d_name, suffix) || fstatat(dirfd(d), f->d_name, &st, 0) < 0)
			continue;
		int64_t changed = st.st_mtim.tv_sec * INT64_C(1000000000) + st.st_mtim.tv_nsec;
		newest = changed > newest ? changed : newest;
	}
	closedir(d);
	return newest;
}

/* etcd writes the file first, and ignores a file that its log does not name. */
bool files_have_snapshot(const struct raft_settings *s)
{
	int64_t saved = newest_change(s, "data/member/snap", ".snap");
	return saved != 0 && newest_change(s, "data/member/wal", ".wal") >= saved;
}

/* Nodes that reach no remaining node cannot learn of the recovery. */
static void warn_of_lost_machines(void)
{
	printf("Keep the lost machines off while they cannot reach this node: together they would elect a second primary.\n");
}

int files_recover(const struct raft_settings *s)
{
	char path[LIMIT_PATH];
	struct flock l = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
	struct err err = ERR_INIT;
	bool there;
	if (etcd_has_data(s, &there, &err) != ERR_OK) {
		fprintf(stderr, "pgregent: %s\n", err.text);
		return 1;
	}
	if (!there && !s->managed) {
		fprintf(stderr,
			"pgregent: this node has no etcd data in %s: run the command on one that has\n",
			s->dir);
		return 1;
	}
	if (raft_file(s, REFUSED_FILE, path, sizeof(path)))
		unlink(path);
	if (!raft_file(s, "recover", path, sizeof(path)))
		return 1;
	if (file_write(path, "", 0, (struct file_options){ .many_writers = true }, &err) !=
		ERR_OK) {
		fprintf(stderr, "pgregent: %s\n", err.text);
		return 1;
	}
	if (!raft_file(s, "lock", path, sizeof(path)))
		return 1;
	int fd = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0 || fcntl(fd, F_GETLK, &l) < 0 || l.l_type == F_UNLCK) {
		printf("The agent of this node is not running: at its next start, etcd continues with this node's data and without the lost members, unless they have a majority by then.\n");
		warn_of_lost_machines();
		return 0;
	}
	if (l.l_pid > 0) /* 0: it runs in another container, and looks by itself */
		kill(l.l_pid, SIGUSR1);
	for (struct wait w = wait_begin(RECOVER_WAIT_MS, 100); files_recovery_wanted(s);) {
		if (!wait_more(&w)) {
			fprintf(stderr,
				"pgregent: the embedded etcd does not respond after %d s; see the agent's log\n",
				RECOVER_WAIT_MS / 1000);
			return 1;
		}
	}
	if (print_refusal(s))
		return 1;
	printf("The embedded etcd responds again. A lost member rejoins when it returns and reaches this node.\n");
	warn_of_lost_machines();
	return 0;
}
