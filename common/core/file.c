#include "common/core/file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/limits.h"

bool file_write_all(int fd, const void *bytes, size_t len)
{
	for (size_t at = 0; at < len;) {
		ssize_t n = TEMP_FAILURE_RETRY(write(fd, (const char *)bytes + at, len - at));
		if (n < 0)
			return false;
		at += (size_t)n;
	}
	return true;
}

enum err_code file_sync_dir_of(const char *path, struct err *err)
{
	char copy[LIMIT_PATH];
	snprintf(copy, sizeof(copy), "%s", path);
	const char *dir = dirname(copy);
	AUTO_FD fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	/* As in PostgreSQL, it is no error if the directory may not be read, or if its file system
	 * has no sync for directories. */
	if (fd < 0 ? errno != EACCES : (fsync(fd) < 0 && errno != EINVAL && errno != ENOTSUP))
		return err_set(err, ERR_SYS, errno, "could not sync %s", dir);
	return ERR_OK;
}

enum err_code file_make_dir(const char *path, mode_t mode, struct err *err)
{
	if (mkdir(path, mode) == 0)
		return file_sync_dir_of(path, err);
	return errno == EEXIST ? ERR_OK : err_set(err, ERR_SYS, errno, "could not create %s", path);
}

enum err_code file_remove(const char *path, struct err *err)
{
	if (unlink(path) == 0)
		return file_sync_dir_of(path, err);
	return errno == ENOENT ? ERR_OK : err_set(err, ERR_SYS, errno, "could not remove %s", path);
}

/* Renames the temporary file `next` to `path`. no_replace needs two methods, because NFS has no
 * RENAME_NOREPLACE, and some other file systems have no hard links. */
static bool publish(const char *next, const char *path, bool no_replace)
{
	if (!no_replace)
		return rename(next, path) == 0;
	return renameat2(AT_FDCWD, next, AT_FDCWD, path, RENAME_NOREPLACE) == 0 ||
	       (errno != EEXIST && link(next, path) == 0 && unlink(next) == 0);
}

enum err_code file_write(
	const char *path, const void *bytes, size_t len, struct file_options o, struct err *err)
{
	char next[LIMIT_PATH + 32];
	snprintf(next, sizeof(next), o.many_writers ? "%s.pgregent-%d" : "%s.pgregent-new", path,
		(int)getpid());
	/* A killed writer may have left the temporary file, with another mode or owner. */
	(void)unlink(next);
	AUTO_FD fd = open(next, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
	if (fd >= 0 && (o.uid == 0 || geteuid() != 0 || fchown(fd, o.uid, o.gid) == 0) &&
		file_write_all(fd, bytes, len) && fchmod(fd, o.mode != 0 ? o.mode : 0600) == 0 &&
		(o.no_sync || fsync(fd) == 0) && publish(next, path, o.no_replace))
		return o.no_sync ? ERR_OK : file_sync_dir_of(path, err);
	int error = errno;
	(void)unlink(next);
	return err_set(err, ERR_SYS, error, "could not write %s", path);
}
