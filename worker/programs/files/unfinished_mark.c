/* The mark of the data directory. See unfinished_mark.h. */
#include "worker/programs/files/unfinished_mark.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "common/core/runfile.h"
#include "common/core/str.h"

#define WORD_MAX 32

static const char boot_file[] = "unfinished-boot", attribute[] = "user.pgregent.unfinished";

static const char *const words[PG_MARK_COUNT] = {
	[PG_MARK_REPLACING] = "replacing\n",
	[PG_MARK_COPYING] = "copying\n",
	[PG_MARK_BOOTSTRAP] = "bootstrap\n",
	[PG_MARK_ROLES] = "roles\n",
	[PG_MARK_REWIND] = "rewind\n",
};

/* The two places, best first; false: there is no such place. */
static bool place(const struct fs *fs, int i, char out[static LIMIT_PATH])
{
	if (i == 0)
		return str_format(out, LIMIT_PATH, "%s.unfinished", fs->data_dir);
	return fs->runtime_dir[0] != '\0' &&
	       str_format(out, LIMIT_PATH, "%s/unfinished", fs->runtime_dir);
}

/* ---- on the directory itself ---- */

static bool is_mount_point(int dir)
{
	struct statx sx;
	struct stat top, above;
	if (statx(dir, "", AT_EMPTY_PATH, 0, &sx) == 0 &&
		(sx.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0)
		return (sx.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
	/* Before Linux 5.8, which misses a directory that is mounted on its own file system. */
	return fstat(dir, &top) == 0 && fstatat(dir, "..", &above, 0) == 0 &&
	       top.st_dev != above.st_dev;
}

/* False: another place is needed. */
static bool write_on_dir(const struct fs *fs, const char *word)
{
	AUTO_FD dir = open(fs->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return dir >= 0 && is_mount_point(dir) &&
	       fsetxattr(dir, attribute, word, strlen(word), 0) == 0 && fsync(dir) == 0;
}

static enum err_code drop_from_dir(const struct fs *fs, struct err *err)
{
	AUTO_FD dir = open(fs->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0 || fgetxattr(dir, attribute, NULL, 0) < 0)
		return ERR_OK;
	if (fremovexattr(dir, attribute) == 0 && fsync(dir) == 0)
		return ERR_OK;
	return err_set(err, ERR_SYS, errno, "remove the progress marker of %s", fs->data_dir);
}

static void read_from_dir(const struct fs *fs, char out[static WORD_MAX])
{
	AUTO_FD dir = open(fs->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	ssize_t n = dir >= 0 ? fgetxattr(dir, attribute, out, WORD_MAX - 1) : -1;
	out[n > 0 ? n : 0] = '\0';
}

/* ---- in a file ---- */

static enum err_code drop(const char *path, struct err *err)
{
	if (unlink(path) == 0)
		return file_sync_dir_of(path, err);
	int why = errno;
	/* Where nothing could be written nothing can lie. A read-only file system refuses before it
	 * looks for the name. */
	if (why == ENOENT || why == ENOTDIR ||
		(why == EROFS && access(path, F_OK) < 0 && errno == ENOENT))
		return ERR_OK;
	return err_set(err, ERR_SYS, why, "remove %s", path);
}

/* Where it cannot be written the mark passes for an old one. */
static void note_boot(const struct fs *fs)
{
	char boot[64];
	struct err err = ERR_INIT;
	runfile_boot_id(boot);
	if (fs->runtime_dir[0] != '\0')
		(void)!runfile_write(fs->runtime_dir, boot_file, boot, strlen(boot), &err);
}

bool mark_of_this_boot(const struct fs *fs)
{
	char boot[64];
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(sizeof(boot));
	runfile_boot_id(boot);
	return fs->runtime_dir[0] != '\0' && boot[0] != '\0' &&
	       runfile_read(fs->runtime_dir, boot_file, &text, &err) == ERR_OK &&
	       str_eq(buf_str(&text), boot);
}

static enum err_code drop_files(const struct fs *fs, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = ERR_OK;
	/* Both: the parent may have become writable in between. */
	for (int i = 0; i < 2 && rc == ERR_OK; i++) {
		if (place(fs, i, path))
			rc = drop(path, err);
	}
	return rc;
}

static enum err_code write_file(const struct fs *fs, const char *word, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = ERR_OK;
	for (int i = 0; i < 2; i++) {
		if (!place(fs, i, path))
			continue;
		rc = fs_write(fs, path, word, strlen(word), 0600, err);
		if (rc != ERR_OK)
			continue;
		/* A newer word in the second place must not hide behind an older one in the first.
		 */
		if (i == 0 && place(fs, 1, path))
			rc = drop(path, err);
		return rc;
	}
	return rc;
}

enum err_code mark_set(const struct fs *fs, uint64_t mark, struct err *err)
{
	if (mark == PG_MARK_REWIND)
		note_boot(fs);
	if (mark >= PG_MARK_COUNT)
		return err_set(err, ERR_INVAL, EINVAL, "mark %llu of the data directory, limit %d",
			(unsigned long long)mark, PG_MARK_COUNT - 1);
	if (mark != PG_MARK_NONE && write_on_dir(fs, words[mark]))
		return drop_files(fs, err);
	enum err_code rc =
		mark == PG_MARK_NONE ? drop_files(fs, err) : write_file(fs, words[mark], err);
	return rc == ERR_OK ? drop_from_dir(fs, err) : rc;
}

static enum pg_mark mark_of(const char *word)
{
	for (unsigned m = PG_MARK_NONE + 1; m < PG_MARK_COUNT; m++) {
		if (strcmp(word, words[m]) == 0)
			return (enum pg_mark)m;
	}
	return PG_MARK_NONE;
}

enum pg_mark mark_get(const struct fs *fs)
{
	char path[LIMIT_PATH], word[WORD_MAX];
	read_from_dir(fs, word);
	enum pg_mark mark = mark_of(word);
	for (int i = 0; i < 2 && mark == PG_MARK_NONE; i++) {
		AUTO(buf) text = BUF_INIT(WORD_MAX);
		if (place(fs, i, path) && fs_read(path, 0, WORD_MAX, &text, NULL, NULL) == ERR_OK)
			mark = mark_of(buf_str(&text));
	}
	return mark;
}
