/* Numbers of timelines that are taken. See timelines.h. */
#include "worker/programs/files/timelines.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/model/history.h"
#include "common/model/timeline_placeholder.h"

static const char text[] = TIMELINE_PLACEHOLDER;

static void path_of(const struct fs *fs, uint32_t tli, char out[static LIMIT_PATH + 32])
{
	snprintf(out, LIMIT_PATH + 32, "%s/pg_wal/%08X.history", fs->data_dir, tli);
}

static bool is_there(const struct fs *fs, uint32_t tli)
{
	char path[LIMIT_PATH + 32];
	path_of(fs, tli, path);
	return access(path, F_OK) == 0;
}

/* The number in "0000000A.history"; 0 = another file. */
static uint32_t number_of(const char *name)
{
	if (strlen(name) != 16 || strcmp(name + 8, ".history") != 0 ||
		strspn(name, "0123456789ABCDEF") != 8)
		return 0;
	return (uint32_t)strtoul(name, NULL, 16);
}

/* A file that nobody could have got to by promotions is a foreign one. */
static enum err_code highest(const struct fs *fs, uint32_t own, uint32_t *last, struct err *err)
{
	char path[LIMIT_PATH + 32];
	snprintf(path, sizeof(path), "%s/pg_wal", fs->data_dir);
	DIR *dir = opendir(path);
	if (dir == NULL)
		return err_set(err, ERR_SYS, errno, "open %s", path);
	uint64_t most = (uint64_t)(*last > own ? *last : own) + TIMELINES_MAX / 2;
	for (struct dirent *e; (e = readdir(dir)) != NULL;) {
		uint32_t n = number_of(e->d_name);
		if (n > *last && n <= most)
			*last = n;
	}
	closedir(dir);
	return ERR_OK;
}

enum err_code timelines_hold(
	const struct fs *fs, uint32_t own, uint32_t last, int64_t *out_made, struct err *err)
{
	*out_made = 0;
	if (own == 0)
		return err_set(err, ERR_INVAL, EINVAL, "timeline 0");
	enum err_code rc = highest(fs, own, &last, err);
	if (rc != ERR_OK)
		return rc;
	if (last > own && last - own > TIMELINES_MAX)
		return err_set(err, ERR_LIMIT, 0,
			"timeline %u is in use and this server is on %u: at most %d timeline IDs can be skipped",
			last, own, TIMELINES_MAX);
	for (uint64_t n = (uint64_t)own + 1; n <= last; n++) {
		char path[LIMIT_PATH + 32];
		if (is_there(fs, (uint32_t)n))
			continue;
		path_of(fs, (uint32_t)n, path);
		rc = fs_write(fs, path, text, sizeof(text) - 1, 0, err);
		if (rc != ERR_OK)
			return rc;
		(*out_made)++;
	}
	return ERR_OK;
}

/* True also if that cannot be told. */
static bool has_later_segment(const struct fs *fs, uint32_t own)
{
	char path[LIMIT_PATH + 32], first[12];
	snprintf(path, sizeof(path), "%s/pg_wal", fs->data_dir);
	snprintf(first, sizeof(first), "%08X", own);
	DIR *dir = opendir(path);
	bool found = dir == NULL;
	for (struct dirent *e; !found && (e = readdir(dir)) != NULL;)
		found = strspn(e->d_name, "0123456789ABCDEF") == 24 &&
			strncmp(e->d_name, first, 8) > 0;
	if (dir != NULL)
		closedir(dir);
	return found;
}

static bool follows_restore(const char *path, uint32_t tli, uint32_t own)
{
	AUTO(buf) history = BUF_INIT(LIMIT_HISTORY_TEXT);
	struct err err = ERR_INIT;
	return fs_read(path, 0, LIMIT_HISTORY_TEXT - 1, &history, NULL, &err) == ERR_OK &&
	       history_last_restore(buf_str(&history), tli) > own;
}

enum err_code timelines_drop(
	const struct fs *fs, uint32_t own, bool restored_too, int64_t *out_removed, struct err *err)
{
	char path[LIMIT_PATH + 32];
	uint32_t top = own;
	*out_removed = 0;
	while (own != 0 && top < UINT32_MAX && top - own < TIMELINES_MAX && is_there(fs, top + 1))
		top++;
	for (; top > own; top--) {
		path_of(fs, top, path);
		if (!fs_same(path, text, sizeof(text) - 1, 0) &&
			!(restored_too && follows_restore(path, top, own) &&
				!has_later_segment(fs, own)))
			return ERR_OK;
		if (unlink(path) < 0)
			return err_set(err, ERR_SYS, errno, "remove %s", path);
		(*out_removed)++;
	}
	return ERR_OK;
}
