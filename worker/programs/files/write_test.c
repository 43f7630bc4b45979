/* See write_test.h. */
#include "worker/programs/files/write_test.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/utf8.h"

/* pg_basebackup, pg_rewind and pgBackRest skip names with this prefix. */
#define FILE_NAME	"pgsql_tmp.pgregent-write-test"
#define PAGE_BYTES	8192
#define VOLUMES_MAX	64
#define DESCRIPTORS_MAX 256 /* pgregent-files has about ten */

struct tested {
	dev_t devices[VOLUMES_MAX];
	unsigned count;
	struct files_write_test *result;
};

/* Returns an errno, or 0. A file without a name cannot be left behind, but NFS has none. */
static int write_and_sync(int dir)
{
	static const char page[PAGE_BYTES] = { 1 };
	int fd = openat(dir, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
	bool named = fd < 0 && (errno == EOPNOTSUPP || errno == EISDIR || errno == EINVAL);
	if (named)
		fd = openat(dir, FILE_NAME, O_CREAT | O_TRUNC | O_WRONLY | O_NOFOLLOW | O_CLOEXEC,
			0600);
	if (fd < 0)
		return errno;
	ssize_t written = write(fd, page, sizeof(page));
	int error = written < 0			       ? errno
		    : written != (ssize_t)sizeof(page) ? ENOSPC
		    : fdatasync(fd) < 0		       ? errno
						       : 0;
	close(fd);
	if (named)
		unlinkat(dir, FILE_NAME, 0);
	return error;
}

static bool is_new_volume(struct tested *t, int dir)
{
	struct stat st;
	if (fstat(dir, &st) < 0)
		return true;
	for (unsigned i = 0; i < t->count; i++) {
		if (t->devices[i] == st.st_dev)
			return false;
	}
	if (t->count < VOLUMES_MAX)
		t->devices[t->count++] = st.st_dev;
	return true;
}

static void count_inodes(struct files_write_test *r, int dir, const char *path)
{
	struct statvfs vfs;
	if (fstatvfs(dir, &vfs) < 0 || vfs.f_files == 0 ||
		(r->inodes_total != 0 && vfs.f_favail >= r->inodes_free))
		return;
	r->inodes_free = vfs.f_favail;
	r->inodes_total = vfs.f_files;
	utf8_copy(r->inodes_path, sizeof(r->inodes_path), path);
}

/* False: the test has failed. */
static bool test_directory(struct tested *t, const char *path)
{
	struct files_write_test *r = t->result;
	char real[PATH_MAX];
	struct stat st;
	utf8_copy(r->path, sizeof(r->path), path);
	int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0) {
		r->sys_errno = errno;
		/* DROP TABLESPACE has removed the link. A link that leads nowhere is a failure. */
		if (r->sys_errno == ENOENT && lstat(path, &st) < 0 && t->count > 0)
			r->sys_errno = 0;
		return r->sys_errno == 0;
	}
	if (is_new_volume(t, dir)) {
		utf8_copy(r->path, sizeof(r->path), realpath(path, real) != NULL ? real : path);
		count_inodes(r, dir, r->path);
		r->sys_errno = write_and_sync(dir);
	}
	close(dir);
	return r->sys_errno == 0;
}

static void test_volumes(const char *data_dir, struct files_write_test *result)
{
	struct tested t = { .result = result };
	char path[LIMIT_PATH + 300];
	snprintf(path, sizeof(path), "%s/pg_wal", data_dir);
	if (!test_directory(&t, data_dir) || !test_directory(&t, path))
		return;
	snprintf(path, sizeof(path), "%s/pg_tblspc", data_dir);
	DIR *dir = opendir(path);
	for (struct dirent *e; dir != NULL && (e = readdir(dir)) != NULL;) {
		snprintf(path, sizeof(path), "%s/pg_tblspc/%s", data_dir, e->d_name);
		if (e->d_name[0] != '.' && (e->d_type == DT_LNK || e->d_type == DT_UNKNOWN) &&
			!test_directory(&t, path))
			break;
	}
}

/* A child that hangs on its disk must not keep the sockets of pgregent-files open. */
static _Noreturn void run_child(const char *data_dir, struct files_write_test *result)
{
	for (int fd = STDERR_FILENO + 1; fd < DESCRIPTORS_MAX; fd++)
		close(fd);
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_NAME, "pgregent-sync");
	test_volumes(data_dir, result);
	_exit(0);
}

enum err_code write_test_begin(struct write_test *t, const struct fs *fs, struct err *err)
{
	if (t->pid != 0 && waitpid(t->pid, NULL, WNOHANG) == 0)
		return ERR_OK;
	t->pid = 0;
	if (t->shared == NULL) {
		void *page = mmap(NULL, sizeof(*t->shared), PROT_READ | PROT_WRITE,
			MAP_SHARED | MAP_ANONYMOUS, -1, 0);
		if (page == MAP_FAILED)
			return err_set(err, ERR_SYS, errno, "mmap");
		t->shared = page;
	}
	memset(t->shared, 0, sizeof(*t->shared));
	pid_t pid = fork();
	if (pid < 0)
		return err_set(err, ERR_SYS, errno, "fork");
	if (pid == 0)
		run_child(fs->data_dir, t->shared);
	t->pid = pid;
	return ERR_OK;
}

enum err_code write_test_result(struct write_test *t, struct files_write_test *out, struct err *err)
{
	int status = 0;
	if (t->pid == 0)
		return err_set(err, ERR_STATE, 0, "no write test was begun");
	pid_t ended = waitpid(t->pid, &status, WNOHANG);
	*out = *t->shared;
	out->runs = ended == 0;
	if (out->runs)
		return ERR_OK;
	t->pid = 0;
	return ended > 0 && status == 0 ? ERR_OK
					: err_set(err, ERR_STATE, 0, "the write test was killed");
}
