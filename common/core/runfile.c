/* See runfile.h. */
#include "common/core/runfile.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/file.h"
#include "common/core/limits.h"
#include "common/core/str.h"

static enum err_code path_of(
	const char *dir, const char *name, char out[LIMIT_PATH], struct err *err)
{
	return str_format(out, LIMIT_PATH, "%s/%s", dir, name)
		       ? ERR_OK
		       : err_set(err, ERR_LIMIT, 0, "%s: the name is too long", dir);
}

enum err_code runfile_write(
	const char *dir, const char *name, const char *text, size_t len, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = path_of(dir, name, path, err);
	return rc != ERR_OK
		       ? rc
		       : file_write(path, text, len, (struct file_options){ .no_sync = true }, err);
}

enum err_code runfile_write_even_if_full(
	const char *dir, const char *name, const char *text, size_t len, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = runfile_write(dir, name, text, len, err);
	if (rc == ERR_OK || err->sys_errno != ENOSPC ||
		!str_format(path, sizeof(path), "%s/%s", dir, name))
		return rc;
	AUTO_FD fd = open(path, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
	/* A text that needs more space must fail before it has replaced a part of the old one. */
	if (fd < 0 || (len > 0 && posix_fallocate(fd, 0, (off_t)len) != 0))
		return rc;
	if (write(fd, text, len) != (ssize_t)len || ftruncate(fd, (off_t)len) < 0)
		return rc;
	*err = (struct err)ERR_INIT;
	return ERR_OK;
}

enum err_code runfile_read(const char *dir, const char *name, struct buf *out, struct err *err)
{
	char path[LIMIT_PATH], piece[8192];
	struct stat st;
	enum err_code rc = path_of(dir, name, path, err);
	if (rc != ERR_OK)
		return rc;
	AUTO_FD fd = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0 || fstat(fd, &st) < 0)
		return err_set(err, ERR_SYS, errno, "%s", path);
	if (st.st_uid != geteuid() || !S_ISREG(st.st_mode))
		return err_set(err, ERR_STATE, 0, "%s is not a regular file of this user", path);
	ssize_t n;
	while ((n = read(fd, piece, sizeof(piece))) > 0)
		buf_add(out, piece, (size_t)n);
	if (n < 0 || out->failed)
		return err_set(err, ERR_PARSE, 0, "%s cannot be read", path);
	return ERR_OK;
}

void runfile_boot_id(char out[static 64])
{
	AUTO_FD fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);
	ssize_t n = fd >= 0 ? read(fd, out, 63) : -1;
	out[n > 0 ? n : 0] = '\0';
	out[strcspn(out, "\n")] = '\0';
}
