/* See sync_data.h. */
#include "worker/programs/files/sync_data.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/limits.h"
#include "common/core/str.h"

#define VOLUMES_MAX 64 /* further volumes are synced once for each of their directories */

struct volumes {
	dev_t synced[VOLUMES_MAX];
	unsigned count;
};

static enum err_code sync_volume(struct volumes *v, const char *dir, struct err *err)
{
	struct stat st;
	if (stat(dir, &st) < 0)
		return errno == ENOENT ? ERR_OK /* a link that leads nowhere has no files */
				       : err_set(err, ERR_SYS, errno, "could not read %s", dir);
	if (!S_ISDIR(st.st_mode))
		return ERR_OK;
	for (unsigned i = 0; i < v->count; i++) {
		if (v->synced[i] == st.st_dev)
			return ERR_OK;
	}
	AUTO_FD fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	/* The agent's user cannot have written to a directory that it may not open. */
	if (fd < 0 && errno == EACCES)
		return ERR_OK;
	if (fd < 0 || syncfs(fd) < 0)
		return err_set(err, ERR_SYS, errno, "could not sync the file system of %s", dir);
	if (v->count < VOLUMES_MAX)
		v->synced[v->count++] = st.st_dev;
	return ERR_OK;
}

/* Any entry may be a mount point, or a link to another volume. */
static enum err_code sync_entries(
	struct volumes *v, const char *data_dir, const char *subdir, struct err *err)
{
	char dir[LIMIT_PATH], path[LIMIT_PATH];
	if (!str_format(dir, sizeof(dir), "%s%s", data_dir, subdir))
		return err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s", data_dir);
	struct dirent **entries;
	int count = scandir(dir, &entries, NULL, NULL);
	if (count < 0)
		return errno == ENOENT ? ERR_OK
				       : err_set(err, ERR_SYS, errno, "could not read %s", dir);
	enum err_code rc = ERR_OK;
	for (int i = 0; i < count; i++) {
		if (rc == ERR_OK && !str_eq(entries[i]->d_name, ".."))
			rc = str_format(path, sizeof(path), "%s/%s", dir, entries[i]->d_name)
				     ? sync_volume(v, path, err)
				     : err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s", dir);
		free(entries[i]);
	}
	free(entries);
	return rc;
}

enum err_code sync_data_dir(const char *data_dir, struct err *err)
{
	static const char *const subdirs[] = { "", "/pg_tblspc", "/base" };
	struct volumes v = { .count = 0 };
	enum err_code rc = ERR_OK;
	for (unsigned i = 0; i < ARRAY_LEN(subdirs) && rc == ERR_OK; i++)
		rc = sync_entries(&v, data_dir, subdirs[i], err);
	return rc;
}
