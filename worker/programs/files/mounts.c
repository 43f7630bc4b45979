/* See mounts.h. */
#include "worker/programs/files/mounts.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/buf.h"
#include "common/core/fd.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/str.h"

#define LINKS_MAX 8

bool mounts_is_mount_point(const char *path)
{
	struct statx sx;
	struct stat top, above;
	AUTO_FD dir = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0)
		return false;
	if (statx(dir, "", AT_EMPTY_PATH, 0, &sx) == 0 &&
		(sx.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0)
		return (sx.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
	/* Fallback for Linux before 5.8. It misses a bind mount within one file system. */
	return fstat(dir, &top) == 0 && fstatat(dir, "..", &above, 0) == 0 &&
	       top.st_dev != above.st_dev;
}

/* Cuts an absolute path down to its longest part that exists, or is a broken symbolic link. */
static void cut_to_existing(char *path)
{
	struct stat st;
	char *slash;
	while (lstat(path, &st) < 0 && (slash = strrchr(path, '/')) != NULL && path[1] != '\0')
		slash[slash == path] = '\0';
}

/* As realpath(), for a path whose end may be missing. */
static bool resolve(const char *path, char out[static PATH_MAX])
{
	char whole[PATH_MAX], head[PATH_MAX], target[PATH_MAX];
	bool fits = str_copy(whole, sizeof(whole), path);
	for (unsigned links = 0; fits && links < LINKS_MAX; links++) {
		memcpy(head, whole, sizeof(head));
		cut_to_existing(head);
		const char *rest = whole + strlen(head);
		if (realpath(head, target) != NULL)
			return str_format(out, PATH_MAX, "%s%s", target, rest);
		ssize_t n = readlink(head, target, sizeof(target) - 1);
		const char *name = strrchr(head, '/');
		if (n <= 0 || name == NULL)
			return false;
		target[n] = '\0';
		int kept = target[0] == '/' ? 0 : (int)(name + 1 - head);
		fits = str_format(out, PATH_MAX, "%.*s%s%s", kept, head, target, rest) &&
		       str_copy(whole, sizeof(whole), out);
	}
	return false;
}

/* The deepest mount point of the table that holds the path, other than the root; "" = none. The
 * paths are compared as text, because another entry may be a server that does not respond. */
static void find_mount_point(const char *table, const char *path, char out[static PATH_MAX])
{
	FILE *file = setmntent(table, "re");
	out[0] = '\0';
	for (const struct mntent *e; file != NULL && (e = getmntent(file)) != NULL;) {
		size_t n = strlen(e->mnt_dir);
		while (n > 0 && e->mnt_dir[n - 1] == '/')
			n--;
		if (n > strlen(out) && strncmp(path, e->mnt_dir, n) == 0 &&
			(path[n] == '/' || path[n] == '\0'))
			snprintf(out, PATH_MAX, "%.*s", (int)n, path);
	}
	if (file != NULL)
		endmntent(file);
}

enum err_code mounts_check(const char *fstab, const char *path, struct err *err)
{
	static const char mounted_table[] = "/proc/self/mounts";
	char real[PATH_MAX], listed[PATH_MAX], mounted[PATH_MAX];
	if (path[0] != '/' || !resolve(path, real) || access(mounted_table, R_OK) < 0)
		return ERR_OK;
	find_mount_point(fstab, real, listed);
	find_mount_point(mounted_table, real, mounted);
	if (strlen(listed) <= strlen(mounted))
		return ERR_OK;
	return err_set(err, ERR_STATE, 0, "the disk for %s is " FILES_NOT_MOUNTED ": %s lists %s",
		path, fstab, listed);
}

bool mounts_has_files(const char *path)
{
	unsigned count = 0;
	DIR *dir = opendir(path);
	if (dir == NULL)
		return errno != ENOENT;
	while (count <= 2 && readdir(dir) != NULL)
		count++;
	closedir(dir);
	return count > 2;
}

void mounts_explain(const char *path, struct err *err)
{
	char head[PATH_MAX];
	if (!str_copy(head, sizeof(head), path))
		return;
	cut_to_existing(head);
	if (access(head, F_OK) < 0 && errno == ENOENT)
		err_wrap(err, "the link %s is broken, so a disk is probably " FILES_NOT_MOUNTED,
			head);
	else if (!mounts_has_files(head) && !mounts_is_mount_point(head))
		err_wrap(err, "%s is empty, so its disk is probably " FILES_NOT_MOUNTED, head);
}

enum err_code mounts_check_guarded(const char *path, struct err *err)
{
	struct stat st;
	if (stat(path, &st) < 0 || st.st_uid == geteuid() || mounts_has_files(path) ||
		faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) == 0)
		return ERR_OK;
	err_set(err, ERR_SYS, errno, "could not write to %s", path);
	mounts_explain(path, err);
	return err->code;
}
