/* See rewind_dirs.h. */
#include "worker/programs/files/rewind_dirs.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/programs/files/external_dirs.h"

/* The names differ, because a WAL directory may also be a tablespace location. */
#define TABLESPACE_SUBDIR "/pgregent.rewind"
#define WAL_SUBDIR	  "/pgregent.rewind-wal"
#define VERSION_BYTES	  24

/* A symbolic link of the data directory. */
struct link {
	const char *data_dir;
	struct slow *slow; /* NULL = nothing is to be removed */
	bool wal;
	bool in_subdir;		     /* the link leads to .subdir */
	char version[VERSION_BYTES]; /* "PG_17_", or "" if PG_VERSION cannot be read */
	char path[LIMIT_PATH];
	char target[LIMIT_PATH]; /* the text of the link, without the subdirectory */
	char dir[LIMIT_PATH], subdir[LIMIT_PATH];
};

typedef enum err_code (*link_fn)(const struct link *l, struct err *err);

static void read_version(const char *data_dir, char out[static VERSION_BYTES])
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(VERSION_BYTES);
	out[0] = '\0';
	if (str_format(path, sizeof(path), "%s/PG_VERSION", data_dir) &&
		fs_read(path, 0, 8, &text, NULL, &err) == ERR_OK && text.len > 0)
		snprintf(out, VERSION_BYTES, "PG_%.*s_", (int)strcspn(text.data, "\n"), text.data);
}

static const char *subdir_name(const struct link *l)
{
	return l->wal ? WAL_SUBDIR : TABLESPACE_SUBDIR;
}

static enum err_code visit(
	struct link *l, const char *parent, const char *name, link_fn fn, struct err *err)
{
	if (!str_format(l->path, sizeof(l->path), "%s/%s", parent, name))
		return err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s/%s", parent, name);
	ssize_t n = readlink(l->path, l->target, sizeof(l->target) - 1);
	if (n < 0 && errno != EINVAL && errno != ENOENT && errno != ENOTDIR)
		return err_set(err, ERR_SYS, errno, "could not read the link %s", l->path);
	if (n < 0)
		return ERR_OK;
	l->target[n] = '\0';
	l->in_subdir = str_ends(l->target, subdir_name(l));
	if (l->in_subdir)
		l->target[(size_t)n - strlen(subdir_name(l))] = '\0';
	bool absolute = l->target[0] == '/';
	if (!str_format(l->dir, sizeof(l->dir), "%s%s%s", absolute ? "" : parent,
		    absolute ? "" : "/", l->target) ||
		!str_format(l->subdir, sizeof(l->subdir), "%s%s", l->dir, subdir_name(l)))
		return err_set(err, ERR_LIMIT, ENAMETOOLONG, "the target of %s", l->path);
	fs_progress();
	return fn(l, err);
}

static enum err_code each_link(const char *data_dir, struct slow *s, link_fn fn, struct err *err)
{
	struct link l = { .data_dir = data_dir, .slow = s, .wal = true };
	char parent[LIMIT_PATH];
	read_version(data_dir, l.version);
	if (!str_format(parent, sizeof(parent), "%s/pg_tblspc", data_dir))
		return err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s", data_dir);
	enum err_code rc = visit(&l, data_dir, "pg_wal", fn, err);
	if (rc == ERR_OK)
		rc = visit(&l, data_dir, "pg_xlog", fn, err);
	l.wal = false;
	/* The list is read first, because fn replaces entries. */
	struct dirent **entries = NULL;
	int count = scandir(parent, &entries, NULL, NULL);
	for (int i = 0; i < count; i++) {
		if (rc == ERR_OK && entries[i]->d_name[0] != '.')
			rc = visit(&l, parent, entries[i]->d_name, fn, err);
		free(entries[i]);
	}
	free(entries);
	return rc;
}

static bool is_live(const struct link *l, const char *name)
{
	return l->wal ? outside_is_wal(name)
		      : l->version[0] != '\0' && str_starts(name, l->version);
}

static enum err_code move_live(
	const struct link *l, const char *from, const char *to, struct err *err)
{
	AUTO_FD source = open(from, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	AUTO_FD dest = source >= 0 ? open(to, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
	struct dirent **entries = NULL;
	int count = dest >= 0 ? scandir(from, &entries, NULL, NULL) : -1;
	enum err_code rc = ERR_OK;
	if (count < 0)
		return err_set(err, ERR_SYS, errno, "could not read %s", source < 0 ? from : to);
	for (int i = 0; i < count; i++) {
		const char *name = entries[i]->d_name;
		if (rc == ERR_OK && is_live(l, name) && renameat(source, name, dest, name) < 0)
			rc = err_set(
				err, ERR_SYS, errno, "could not move %s/%s to %s", from, name, to);
		free(entries[i]);
	}
	free(entries);
	if (rc == ERR_OK && (fsync(dest) < 0 || fsync(source) < 0))
		rc = err_set(err, ERR_SYS, errno, "could not sync %s", to);
	return rc;
}

static enum err_code point(const struct link *l, const char *suffix, struct err *err)
{
	char target[LIMIT_PATH], next[LIMIT_PATH];
	if (!str_format(target, sizeof(target), "%s%s", l->target, suffix) ||
		!str_format(next, sizeof(next), "%s/pgsql_tmp.link", l->data_dir))
		return err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s", l->path);
	unlink(next);
	if (symlink(target, next) < 0 || rename(next, l->path) < 0)
		return err_set(err, ERR_SYS, errno, "could not change the link %s", l->path);
	return file_sync_dir_of(l->path, err);
}

/* ---- after pg_rewind ---- */

static enum err_code move_back(const struct link *l, struct err *err)
{
	if (!l->in_subdir)
		return ERR_OK;
	if (!l->wal && l->version[0] == '\0')
		return err_set(err, ERR_STATE, 0, "could not read %s/PG_VERSION", l->data_dir);
	enum err_code rc = move_live(l, l->subdir, l->dir, err);
	if (rc == ERR_OK)
		rc = point(l, "", err);
	if (rc == ERR_OK && rmdir(l->subdir) < 0 && l->slow != NULL)
		slow_add(l->slow, PART_SPACE, l->subdir);
	return rc;
}

enum err_code rewind_dirs_move_back(const char *data_dir, struct err *err)
{
	return each_link(data_dir, NULL, move_back, err);
}

/* Adds the entries of dir that have the prefix, except those with the longer prefix `but`. */
static void remove_entries(struct slow *s, const char *dir, const char *prefix, const char *but)
{
	char path[LIMIT_PATH];
	DIR *d = opendir(dir);
	for (const struct dirent *e; d != NULL && (e = readdir(d)) != NULL;) {
		if (str_starts(e->d_name, prefix) && (but == NULL || !str_starts(e->d_name, but)) &&
			(e->d_type == DT_DIR || e->d_type == DT_UNKNOWN) &&
			str_format(path, sizeof(path), "%s/%s", dir, e->d_name))
			slow_add(s, PART_SPACE, path);
	}
	if (d != NULL)
		closedir(d);
}

/* No copy is kept in a pg_wal that is not a link, so any there has come from the source. */
enum err_code rewind_dirs_end(struct slow *s, struct err *err)
{
	char wal[LIMIT_PATH];
	struct stat st;
	if (str_format(wal, sizeof(wal), "%s/pg_wal", s->fs->data_dir) && lstat(wal, &st) == 0 &&
		S_ISDIR(st.st_mode)) {
		remove_entries(s, wal, "pgregent.", NULL);
		remove_entries(s, wal, "pg_wal_", NULL);
	}
	return each_link(s->fs->data_dir, s, move_back, err);
}

/* ---- before pg_rewind ---- */

static bool is_inside(const char *dir, const char *data_dir)
{
	AUTO_FREE char *inner = realpath(dir, NULL);
	AUTO_FREE char *outer = realpath(data_dir, NULL);
	return inner != NULL && outer != NULL && str_starts(inner, outer) &&
	       (inner[strlen(outer)] == '/' || inner[strlen(outer)] == '\0');
}

/* A member on the same machine has the same locations, unless its base backup has mapped them. */
static bool is_shared(const struct link *l)
{
	char cwd[64], version[VERSION_BYTES];
	pid_t user = outside_user(l->dir);
	if (user == 0)
		return false;
	snprintf(cwd, sizeof(cwd), "/proc/%d/cwd", (int)user);
	read_version(cwd, version);
	if (version[0] != '\0' && !str_eq(version, l->version))
		return false;
	log_warning("pg_rewind will change files of another server: process %d also uses %s",
		(int)user, l->dir);
	return true;
}

static enum err_code move_down(const struct link *l, struct err *err)
{
	struct stat st;
	if (l->version[0] == '\0')
		return err_set(err, ERR_STATE, 0, "could not read %s/PG_VERSION", l->data_dir);
	if (stat(l->dir, &st) < 0)
		return errno == ENOENT ? ERR_OK /* pg_rewind reports it. */
				       : err_set(err, ERR_SYS, errno, "could not read %s", l->dir);
	/* pg_rewind reaches all of the data directory without a link, so nothing can be hidden in
	 * it. There it would overwrite or remove another version's files anyway. */
	if (is_inside(l->dir, l->data_dir)) {
		if (!l->wal)
			remove_entries(l->slow, l->dir, "PG_", l->version);
		return ERR_OK;
	}
	if (!l->in_subdir && is_shared(l))
		return ERR_OK;
	if (mkdir(l->subdir, st.st_mode & 0750) < 0 && errno != EEXIST)
		return err_set(err, ERR_SYS, errno, "could not create %s", l->subdir);
	enum err_code rc = file_sync_dir_of(l->subdir, err);
	if (rc == ERR_OK)
		rc = point(l, subdir_name(l), err);
	return rc == ERR_OK ? move_live(l, l->dir, l->subdir, err) : rc;
}

enum err_code rewind_dirs_begin(struct slow *s, struct err *err)
{
	pid_t user = datadir_user(s->fs->data_dir);
	if (user != 0)
		return err_set(
			err, ERR_STATE, EBUSY, "process %d runs in %s", (int)user, s->fs->data_dir);
	return each_link(s->fs->data_dir, s, move_down, err);
}
