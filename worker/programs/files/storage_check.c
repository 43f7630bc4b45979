/* See storage_check.h. */
#include "worker/programs/files/storage_check.h"

#include <dirent.h>
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>

#include "worker/programs/files/mounts.h"

#define FREE_BYTES_MIN (16 * 1024 * 1024) /* one WAL segment of the default size */

/* A directory that is simply missing is damage, not a fault of the storage. */
static enum err_code check_directory(const char *path, struct err *err)
{
	struct stat st;
	struct statvfs vfs;
	if (lstat(path, &st) < 0 && errno == ENOENT)
		return ERR_OK;
	if (mounts_check(MOUNTS_FSTAB, path, err) != ERR_OK)
		return err->code;
	if (statvfs(path, &vfs) < 0) {
		err_set(err, ERR_SYS, errno, "could not access %s", path);
		mounts_explain(path, err);
		return err->code;
	}
	if (vfs.f_flag & ST_RDONLY)
		return err_set(err, ERR_STATE, 0, "the volume of %s is read-only", path);
	if ((vfs.f_blocks != 0 && (uint64_t)vfs.f_bavail * vfs.f_frsize < FREE_BYTES_MIN) ||
		(vfs.f_files != 0 && vfs.f_favail == 0))
		return err_set(err, ERR_STATE, 0, "the volume of %s is full", path);
	return ERR_OK;
}

/* Files there show that the directory is in use as it is, whatever fstab says. */
static enum err_code check_mounted(const char *path, struct err *err)
{
	return mounts_has_files(path) ? ERR_OK : mounts_check(MOUNTS_FSTAB, path, err);
}

static enum err_code each_directory(const struct fs *fs,
	enum err_code (*check)(const char *path, struct err *err), struct err *err)
{
	char path[LIMIT_PATH + 300];
	snprintf(path, sizeof(path), "%s/pg_wal", fs->data_dir);
	enum err_code rc = check(fs->data_dir, err);
	if (rc == ERR_OK)
		rc = check(path, err);
	snprintf(path, sizeof(path), "%s/pg_tblspc", fs->data_dir);
	DIR *dir = opendir(path);
	if (dir == NULL)
		return rc;
	for (struct dirent *e; rc == ERR_OK && (e = readdir(dir)) != NULL;) {
		snprintf(path, sizeof(path), "%s/pg_tblspc/%s", fs->data_dir, e->d_name);
		if (e->d_name[0] != '.')
			rc = check(path, err);
	}
	closedir(dir);
	return rc;
}

enum err_code storage_check(const struct fs *fs, struct err *err)
{
	return each_directory(fs, check_directory, err);
}

enum err_code storage_check_mounted(const struct fs *fs, struct err *err)
{
	return each_directory(fs, check_mounted, err);
}
