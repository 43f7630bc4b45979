/* File operations that end the step when they fail. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <libgen.h>
#include <string.h>
#include <unistd.h>

#include "worker/programs/files/dir_identity.h"
#include "worker/programs/files/fs.h"
#include "worker/programs/files/tree.h"
#include "worker/programs/files/sync_data.h"
#include "worker/programs/step/step.h"

#define REMOVE_SLICE 4096

/* The parent of the data directory, which also has the operation's own directory. */
static struct path pinned;
static int64_t pinned_token;

void files_pin(const char *data_dir)
{
	struct path parent = path_of("%s", data_dir);
	pinned = path_of("%s", dirname(parent.s));
	pinned_token = files_exist(pinned.s) ? dir_identity_token(pinned.s) : 0;
}

void files_walk(const char *root, const char *below, visit_fn fn, void *arg)
{
	struct path top = path_of("%s%s%s", root, below[0] != '\0' ? "/" : "", below);
	char *const tops[] = { top.s, NULL };
	FTS *walk = fts_open(tops, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
	if (walk == NULL)
		fail("could not read %s: %m", top.s);
	for (;;) {
		errno = 0;
		const FTSENT *e = fts_read(walk);
		if (e == NULL && errno != 0)
			fail("could not read %s: %m", top.s);
		if (e == NULL)
			break;
		if (e->fts_info == FTS_DNR || e->fts_info == FTS_ERR || e->fts_info == FTS_NS)
			fail("could not read %s: %s", e->fts_path, strerror(e->fts_errno));
		if (e->fts_info != FTS_DP && (e->fts_level > 0 || below[0] != '\0'))
			fn(e->fts_path, e->fts_path + strlen(root) + 1, e->fts_statp, arg);
	}
	fts_close(walk);
}

json_t *files_list(const char *dir)
{
	json_t *names = json_array();
	DIR *d = opendir(dir);
	if (d == NULL && errno != ENOENT)
		fail("could not read %s: %m", dir);
	for (const struct dirent *e; d != NULL;) {
		errno = 0;
		if ((e = readdir(d)) == NULL && errno != 0)
			fail("could not read %s: %m", dir);
		if (e == NULL)
			break;
		if (!str_eq(e->d_name, ".") && !str_eq(e->d_name, "..") &&
			json_array_append_new(names, json_string_nocheck(e->d_name)) < 0)
			fail("could not read %s: out of memory", dir);
	}
	if (d != NULL)
		closedir(d);
	return names;
}

bool files_exist(const char *path)
{
	struct stat st;
	if (lstat(path, &st) == 0)
		return true;
	if (errno != ENOENT && errno != ENOTDIR)
		fail("could not read %s: %m", path);
	return false;
}

bool files_read(const char *path, struct buf *out)
{
	struct err err = ERR_INIT;
	int64_t size = 0;
	return fs_read(path, 0, out->max - 1, out, &size, &err) == ERR_OK &&
	       (uint64_t)size < out->max;
}

void files_read_end(const char *path, struct buf *out)
{
	struct err err = ERR_INIT;
	struct stat st;
	buf_reset(out);
	int64_t room = (int64_t)out->max - 1, size = stat(path, &st) == 0 ? st.st_size : 0;
	if (fs_read(path, size > room ? size - room : 0, (size_t)room, out, NULL, &err) != ERR_OK)
		buf_adds(out, err.text);
}

void files_write(const char *path, const char *text)
{
	static const struct fs fs = { .umask = 077 };
	struct err err = ERR_INIT;
	if (fs_write(&fs, path, text, strlen(text), 0600, &err) != ERR_OK)
		fail("%s", err.text);
}

void files_sync_dir_of(const char *path)
{
	struct err err = ERR_INIT;
	if (file_sync_dir_of(path, &err) != ERR_OK)
		fail("%s", err.text);
}

void files_remove(const char *path)
{
	static struct tree tree; /* large */
	struct err err = ERR_INIT;
	enum tree_step step = TREE_MORE;
	if (dir_identity_check(pinned.s, pinned_token, &err) != ERR_OK)
		fail_for_now("not removing %s: %s", path, err.text);
	if (file_remove(path, &err) == ERR_OK)
		return;
	if (err.sys_errno != EISDIR && err.sys_errno != EPERM)
		fail("%s", err.text);
	if (tree_open(&tree, path, TREE_REMOVE, &err) != ERR_OK)
		step = TREE_FAILED;
	while (step == TREE_MORE)
		step = tree_slice(&tree, REMOVE_SLICE, &err);
	tree_done(&tree);
	if (step == TREE_FAILED)
		fail("could not remove %s: %s", path, err.text);
	files_sync_dir_of(path);
}

void files_make_dir(const char *path, mode_t mode)
{
	struct err err = ERR_INIT;
	if (file_make_dir(path, mode, &err) != ERR_OK)
		fail("could not create the directory %s: %s", path, strerror(err.sys_errno));
}

/* Syncs the whole file system, which is faster than an fsync() for each of thousands of files. */
void files_sync(const char *path)
{
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0 || syncfs(fd) < 0)
		fail("could not sync the file system of %s: %m", path);
}

void files_sync_data(const char *data_dir)
{
	struct err err = ERR_INIT;
	if (sync_data_dir(data_dir, &err) != ERR_OK)
		fail("%s", err.text);
}

void write_all(int fd, const void *bytes, size_t len, const char *path)
{
	if (!file_write_all(fd, bytes, len))
		fail("could not write %s: %m", path);
}
