/* The copies of the data beside the data directory: restoring one, setting the data directory
 * aside, and putting a copy in its place. Nothing is copied after the restore; all else is a
 * rename. Part of pgregent-backup. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "worker/programs/backup/backup.h"
#include "worker/programs/files/datadir.h"
#include "worker/programs/files/external_dirs.h"

#define TABLESPACES_MAX 40

static void add_link(json_t *links, const char *dir, const char *name)
{
	char target[PATH_MAX] = "";
	struct path link = path_of("%s/%s", dir, name);
	if (readlink(link.s, target, sizeof(target) - 1) < 0)
		return;
	if (target[0] != '/' && realpath(link.s, target) == NULL)
		fail("could not follow the symbolic link %s: %m", link.s);
	if (strlen(target) > 1 && str_ends(target, "/"))
		target[strlen(target) - 1] = '\0';
	json_object_set_new(links, name, json_string_nocheck(target));
}

json_t *copies_links(const char *dir)
{
	json_auto_t *oids = files_list(path_of("%s/pg_tblspc", dir).s);
	json_t *links = json_object(), *oid;
	size_t i;
	add_link(links, dir, "pg_wal");
	json_array_foreach(oids, i, oid)
	{
		add_link(links, dir, path_of("pg_tblspc/%s", json_string_value(oid)).s);
	}
	return links;
}

static bool is_ours(const char *place)
{
	return str_starts(strrchr(place, '/') + 1, OUTSIDE_PREFIX);
}

static struct path parent_of(const char *path)
{
	const char *slash = strrchr(path, '/');
	return path_of("%.*s", slash == path ? 1 : (int)(slash - path), path);
}

void copies_check_place(const struct job *j)
{
	struct path parent = parent_of(j->data.s);
	struct stat data, above;
	if (access(parent.s, W_OK) < 0 || stat(parent.s, &above) < 0)
		fail("could not create %s: %m", j->work.s);
	if (stat(j->data.s, &data) == 0 && data.st_dev != above.st_dev)
		fail("the data directory %s is a mount point, so it cannot be set aside: use a "
		     "directory below it",
			j->data.s);
	if (data_major(j->work.s) != 0)
		fail("%s is a data directory: give it another name", j->work.s);
	data_refuse_mounts(j);
}

void copies_remove(const char *dir)
{
	json_auto_t *links = copies_links(dir);
	const char *name;
	json_t *place;
	/* What is left of an interrupted removal must not pass for a data directory. */
	files_remove(path_of("%s/global/pg_control", dir).s);
	json_object_foreach(links, name, place)
	{
		if (is_ours(json_string_value(place)))
			files_remove(json_string_value(place));
	}
	files_remove(dir);
}

/* Moves PostgreSQL's files from where a link leads, and then the link. It can be repeated. */
static void move_outside(const char *dir, const char *name, const char *from, const char *to)
{
	json_auto_t *entries = files_list(from);
	struct path link = path_of("%s/%s", dir, name), next = path_of("%s/link.new", dir);
	struct path version = path_of("PG_%d_", data_major(dir));
	json_t *entry;
	size_t i;
	files_make_dir(to, 0700);
	json_array_foreach(entries, i, entry)
	{
		const char *file = json_string_value(entry);
		if (str_eq(name, "pg_wal") ? !outside_is_wal(file) : !str_starts(file, version.s))
			continue;
		if (rename(path_of("%s/%s", from, file).s, path_of("%s/%s", to, file).s) < 0)
			fail("could not move %s/%s to %s: %m", from, file, to);
	}
	files_sync(to);
	files_remove(next.s);
	if (symlink(to, next.s) < 0 || rename(next.s, link.s) < 0)
		fail("could not change the symbolic link %s: %m", link.s);
	if (is_ours(from))
		rmdir(from);
}

void copies_restore(const struct repo *r, const char *label, const char *name)
{
	const struct job *j = r->j;
	static struct path maps[TABLESPACES_MAX];
	struct path dir = path_of("%s/%s", j->work.s, name);
	json_auto_t *live = copies_links(j->data.s), *spaces = repo_tablespaces(r, label);
	const char *args[TABLESPACES_MAX + 8] = { "restore", "--type=none", "--set", label,
		"--pg1-path", dir.s };
	const char *oid;
	json_t *place;
	unsigned n = 0;
	if (json_object_size(spaces) > TABLESPACES_MAX)
		fail("the backup has more than %d tablespaces", TABLESPACES_MAX);
	json_object_foreach(spaces, oid, place)
	{
		const json_t *here = json_object_get(live, path_of("pg_tblspc/%s", oid).s);
		struct path to = path_of("%s/" OUTSIDE_PREFIX "%s",
			json_string_value(here != NULL ? here : place), name);
		files_remove(to.s);
		maps[n] = path_of("--tablespace-map=%s=%s", oid, to.s);
		args[6 + n] = maps[n].s;
		n++;
	}
	files_make_dir(j->work.s, 0700);
	files_make_dir(dir.s, 0700);
	repo_run(r, request_number(j, "timeout"), args);
	const char *wal = json_string_value(json_object_get(live, "pg_wal"));
	if (wal == NULL)
		return;
	struct path link = path_of("%s/pg_wal", dir.s),
		    to = path_of("%s/" OUTSIDE_PREFIX "%s", wal, name);
	files_remove(link.s);
	files_remove(to.s);
	if (symlink(to.s, link.s) < 0)
		fail("could not create the symbolic link %s: %m", link.s);
	files_make_dir(to.s, 0700);
}

struct path copies_before(const struct job *j, int64_t id)
{
	return path_of("%s/before-%" PRId64, j->work.s, id);
}

static void rename_durably(const char *from, const char *to)
{
	struct err err = ERR_INIT;
	if (rename(from, to) < 0)
		fail("could not rename %s to %s: %m", from, to);
	if (fs_sync_dir_of(from, &err) != ERR_OK || fs_sync_dir_of(to, &err) != ERR_OK)
		fail("could not sync the directory of %s: %s", to, err.text);
}

/* The rename is last: until then the rules see the old data, and order this step again. */
void copies_set_aside(const struct job *j, int64_t id)
{
	/* The agent may have written it into the empty directory. */
	if (data_major(j->data.s) == 0)
		files_remove(path_of("%s/patroni.dynamic.json", j->data.s).s);
	json_auto_t *links = copies_links(j->data.s), *entries = files_list(j->data.s);
	struct path to = copies_before(j, id);
	pid_t user = datadir_user(j->data.s);
	const char *name;
	json_t *place;
	if (json_array_size(entries) == 0)
		return;
	if (user != 0)
		fail_for_now("process %d still uses %s", (int)user, j->data.s);
	if (files_exist(to.s))
		fail("could not set %s aside: %s exists already", j->data.s, to.s);
	copies_check_place(j);
	files_make_dir(j->work.s, 0700);
	json_object_foreach(links, name, place)
	{
		const char *from = json_string_value(place);
		if (!is_ours(from) && files_exist(from))
			move_outside(j->data.s, name, from,
				path_of("%s/" OUTSIDE_PREFIX "before-%" PRId64, from, id).s);
	}
	rename_durably(j->data.s, to.s);
	files_make_dir(j->data.s, 0700);
}

/* The backup has the configuration and certificates of another time, or of another member. */
static void take_user_files(const struct job *j, const char *dir, int64_t id)
{
	struct job between = *j;
	between.data = copies_before(j, id);
	between.other = path_of("%s", dir);
	json_auto_t *names = files_list(between.data.s);
	json_t *name;
	size_t i;
	if (!files_exist(path_of("%s/PG_VERSION", between.data.s).s))
		return;
	json_array_foreach(names, i, name)
	{
		if (!data_belongs_to_version(json_string_value(name)))
			files_remove(path_of("%s/%s", dir, json_string_value(name)).s);
	}
	data_carry_user_files(&between);
}

/* The volumes of WAL and tablespaces still have the files of a data directory that was lost. Those
 * in the way of the copy are kept like other old data, until --finish. It can be repeated. */
static void clear_the_way(const struct job *j, const char *name, const char *from, int64_t id)
{
	json_auto_t *entries = files_list(from);
	struct path place = parent_of(from), before = copies_before(j, id);
	struct path kept = path_of("%s/" OUTSIDE_PREFIX "before-%" PRId64, place.s, id);
	struct path link = path_of("%s/%s", before.s, name);
	json_t *entry;
	size_t i;
	json_array_foreach(entries, i, entry)
	{
		struct path old = path_of("%s/%s", place.s, json_string_value(entry));
		if (!files_exist(old.s))
			continue;
		files_make_dir(before.s, 0700);
		files_make_dir(path_of("%s/pg_tblspc", before.s).s, 0700);
		files_make_dir(kept.s, 0700);
		if (symlink(kept.s, link.s) < 0 && errno != EEXIST)
			fail("could not create the symbolic link %s: %m", link.s);
		rename_durably(old.s, path_of("%s/%s", kept.s, json_string_value(entry)).s);
	}
}

void copies_activate(const struct job *j, const char *dir, int64_t id)
{
	json_auto_t *links = copies_links(dir);
	const char *name;
	json_t *place;
	struct stat st;
	if (data_major(j->data.s) != 0)
		fail("%s is not empty", j->data.s);
	take_user_files(j, dir, id);
	files_write(path_of("%s/" RESTORE_MARK_FILE, dir).s, path_of("%" PRId64 "\n", id).s);
	if (stat(copies_before(j, id).s, &st) == 0 && chmod(dir, st.st_mode & 07777) < 0)
		fail("could not set the mode of %s: %m", dir);
	json_object_foreach(links, name, place)
	{
		const char *from = json_string_value(place);
		if (!is_ours(from))
			continue;
		clear_the_way(j, name, from, id);
		move_outside(dir, name, from, parent_of(from).s);
	}
	files_sync(dir);
	files_remove(path_of("%s/patroni.dynamic.json", j->data.s).s);
	rename_durably(dir, j->data.s);
}
