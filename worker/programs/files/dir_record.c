/* Records about the data directory. See dir_record.h. */
#include "worker/programs/files/dir_record.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <linux/magic.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/vfs.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/programs/files/crc32c.h"
#include "worker/programs/files/mounts.h"

#define ATTRIBUTE_PREFIX "user.pgregent."
#define ATTRIBUTE_MAX	 4096 /* ext4 stores no more than one block */
#define HOME_SUBDIR	 "/.pgregent"

/* In the order in which they are read. */
enum place { ON_DIR, BESIDE, IN_HOME, IN_RUNTIME_DIR, PLACE_COUNT };

static int open_data_dir(const struct fs *fs)
{
	return open(fs->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static bool lacks_attributes(const struct fs *fs)
{
	return getxattr(fs->data_dir, ATTRIBUTE_PREFIX "test", NULL, 0) < 0 && errno == ENOTSUP;
}

static bool is_in_memory(const char *path)
{
	struct statfs sf;
	return statfs(path, &sf) == 0 &&
	       ((uint32_t)sf.f_type == TMPFS_MAGIC || (uint32_t)sf.f_type == RAMFS_MAGIC);
}

/* Whether a reboot empties dir and keeps the data directory. */
static bool is_volatile(const struct fs *fs, const char *dir)
{
	return is_in_memory(dir) && access(fs->data_dir, F_OK) == 0 && !is_in_memory(fs->data_dir);
}

/* Several machines may share a home directory, and a member may get another data directory. So the
 * file's name has both SCOPE.NAME, which ends the runtime directory's path, and a hash of the data
 * directory's path. No other layout touches the home directory, which may be on a slow server. */
static bool home_file(const struct fs *fs, const char *name, char out[static LIMIT_PATH])
{
	const char *member = strrchr(fs->runtime_dir, '/');
	const struct passwd *user =
		member != NULL && lacks_attributes(fs) ? getpwuid(geteuid()) : NULL;
	return user != NULL && user->pw_dir[0] == '/' && !is_volatile(fs, user->pw_dir) &&
	       str_format(out, LIMIT_PATH, "%s" HOME_SUBDIR "%s.%08x.%s", user->pw_dir, member,
		       crc32c(0, fs->data_dir, strlen(fs->data_dir)), name);
}

/* The name of the file or attribute. Returns false if this layout has no such place. */
static bool locate(
	const struct fs *fs, enum place place, const char *name, char out[static LIMIT_PATH])
{
	switch (place) {
	case ON_DIR: return str_format(out, LIMIT_PATH, ATTRIBUTE_PREFIX "%s", name);
	case BESIDE: return str_format(out, LIMIT_PATH, "%s.%s", fs->data_dir, name);
	case IN_HOME: return home_file(fs, name, out);
	default:
		return fs->runtime_dir[0] != '\0' &&
		       str_format(out, LIMIT_PATH, "%s/%s", fs->runtime_dir, name);
	}
}

/* ---- writing ---- */

static enum err_code store_attribute(
	const struct fs *fs, const char *attribute, const char *text, struct err *err)
{
	AUTO_FD dir = open_data_dir(fs);
	if (strlen(text) > ATTRIBUTE_MAX)
		errno = E2BIG;
	else if (dir >= 0 && fsetxattr(dir, attribute, text, strlen(text), 0) == 0 &&
		 fsync(dir) == 0)
		return ERR_OK;
	return err_set(err, ERR_SYS, errno, "could not set the extended attribute %s of %s",
		attribute, fs->data_dir);
}

/* Never in place, as fs_write() may: a power cut could leave the file empty. */
static enum err_code store_file(
	const struct fs *fs, enum place place, const char *path, const char *text, struct err *err)
{
	char copy[LIMIT_PATH];
	bool made;
	snprintf(copy, sizeof(copy), "%s", path);
	const char *dir = dirname(copy);
	if (place == BESIDE && is_volatile(fs, dir))
		return err_set(err, ERR_STATE, 0, "a reboot empties %s", dir);
	if (place != IN_RUNTIME_DIR && access(dir, F_OK) < 0) {
		enum err_code rc = fs_mkdir(fs, dir, 0700, &made, err);
		if (rc != ERR_OK)
			return rc;
	}
	return file_write(path, text, strlen(text), (struct file_options){ .mode = 0600 }, err);
}

static enum err_code drop_attribute(const struct fs *fs, const char *attribute, struct err *err)
{
	AUTO_FD dir = open_data_dir(fs);
	if (dir < 0 || fgetxattr(dir, attribute, NULL, 0) < 0 ||
		(fremovexattr(dir, attribute) == 0 && fsync(dir) == 0))
		return ERR_OK;
	return err_set(err, ERR_SYS, errno, "could not remove the extended attribute %s of %s",
		attribute, fs->data_dir);
}

static enum err_code drop_file(const char *path, struct err *err)
{
	struct stat st;
	if (stat(path, &st) < 0 ? errno == ENOENT || errno == ENOTDIR || errno == EACCES ||
					  errno == ENAMETOOLONG
				: !S_ISREG(st.st_mode))
		return ERR_OK;
	if (unlink(path) == 0)
		return file_sync_dir_of(path, err);
	/* The directory's owner may have changed since the file was written. */
	int why = errno;
	AUTO_FD fd = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	return fd >= 0 && fsync(fd) == 0 ? ERR_OK
					 : err_set(err, ERR_SYS, why, "could not remove %s", path);
}

static enum err_code store(
	const struct fs *fs, const char *name, const char *text, enum place *out, struct err *err)
{
	bool mounted = mounts_is_mount_point(fs->data_dir);
	const enum place order[PLACE_COUNT] = { mounted ? ON_DIR : BESIDE,
		mounted ? BESIDE : ON_DIR, IN_HOME, IN_RUNTIME_DIR };
	AUTO(buf) reasons = BUF_INIT(PLACE_COUNT * (sizeof(err->text) + 2));
	for (unsigned i = 0; i < PLACE_COUNT; i++) {
		char where[LIMIT_PATH];
		struct err why = ERR_INIT;
		if (!locate(fs, order[i], name, where))
			continue;
		if ((order[i] == ON_DIR ? store_attribute(fs, where, text, &why)
					: store_file(fs, order[i], where, text, &why)) != ERR_OK) {
			buf_addf(&reasons, "%s%s", reasons.len > 0 ? "; " : "", why.text);
			continue;
		}
		if (order[i] == IN_RUNTIME_DIR)
			log_warning(
				"could not store a marker durably, so a reboot will lose %s: %s",
				where, buf_str(&reasons));
		*out = order[i];
		return ERR_OK;
	}
	return err_set(err, ERR_SYS, 0, "%s", buf_str(&reasons));
}

enum err_code dir_record_write(
	const struct fs *fs, const char *name, const char *text, struct err *err)
{
	enum place used = PLACE_COUNT;
	enum err_code rc = text[0] != '\0' ? store(fs, name, text, &used, err) : ERR_OK;
	/* The place that is read first is cleared last, so an older text never reappears. */
	for (int place = PLACE_COUNT - 1; place >= 0 && rc == ERR_OK; place--) {
		char where[LIMIT_PATH];
		if (place != (int)used && locate(fs, (enum place)place, name, where))
			rc = place == ON_DIR ? drop_attribute(fs, where, err)
					     : drop_file(where, err);
	}
	return rc;
}

/* ---- reading ---- */

/* The agent cannot have written to a place that it may not read. */
static bool means_absent(int error)
{
	return error == ENOENT || error == ENOTDIR || error == ENAMETOOLONG || error == EACCES ||
	       error == EPERM || error == ENODATA || error == ENOTSUP;
}

static enum err_code read_attribute(
	const struct fs *fs, const char *attribute, struct buf *out, struct err *err)
{
	char value[ATTRIBUTE_MAX];
	ssize_t n = getxattr(fs->data_dir, attribute, value, sizeof(value));
	if (n < 0)
		return err_set(err, ERR_SYS, errno,
			"could not read the extended attribute %s of %s", attribute, fs->data_dir);
	if ((size_t)n < out->max)
		buf_add(out, value, (size_t)n);
	return ERR_OK;
}

enum err_code dir_record_read(
	const struct fs *fs, const char *name, struct buf *out, struct err *err)
{
	for (enum place place = 0; place < PLACE_COUNT && out->len == 0; place++) {
		char where[LIMIT_PATH];
		struct err why = ERR_INIT;
		if (!locate(fs, place, name, where))
			continue;
		enum err_code rc = place == ON_DIR
					   ? read_attribute(fs, where, out, &why)
					   : fs_read(where, 0, out->max - 1, out, NULL, &why);
		/* ERR_INVAL: something else has that name, such as a directory. */
		if (rc != ERR_OK && rc != ERR_INVAL && !means_absent(why.sys_errno)) {
			buf_reset(out);
			*err = why;
			return rc;
		}
	}
	return ERR_OK;
}

bool dir_record_is_attribute(const struct fs *fs, const char *name)
{
	char attribute[LIMIT_PATH];
	return locate(fs, ON_DIR, name, attribute) &&
	       getxattr(fs->data_dir, attribute, NULL, 0) > 0;
}

static bool is_writable(const char *dir)
{
	return faccessat(AT_FDCWD, dir, W_OK | X_OK, AT_EACCESS) == 0;
}

bool dir_record_lacks_durable_place(const struct fs *fs)
{
	char path[LIMIT_PATH];
	if (!lacks_attributes(fs))
		return false;
	snprintf(path, sizeof(path), "%s", fs->data_dir);
	const char *dir = dirname(path);
	if (is_writable(dir) && !is_volatile(fs, dir))
		return false;
	if (!home_file(fs, "test", path))
		return true;
	char *subdir = dirname(path);
	return !is_writable(access(subdir, F_OK) == 0 ? subdir : dirname(subdir));
}
