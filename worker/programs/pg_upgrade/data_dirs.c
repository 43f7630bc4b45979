/* The two data directories of a member: completing the new one, exchanging them, and removing the
 * one that is no longer used. Part of pgregent-pgupgrade. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "worker/programs/files/datadir.h"
#include "worker/programs/files/external_dirs.h"
#include "worker/programs/pg_upgrade/upgrade.h"

static bool linked_wal_dir(const char *dir, char out[static PATH_MAX])
{
	struct path link = path_of("%s/pg_wal", dir);
	struct stat st;
	return lstat(link.s, &st) == 0 && S_ISLNK(st.st_mode) && realpath(link.s, out) != NULL;
}

static bool named_for_version(const char *dir, int major)
{
	return str_ends(dir, path_of("/pg_wal_%d", major).s);
}

/* Below the old WAL directory, which may be a mount point. After an earlier upgrade, beside it. */
bool data_wal_dir(const struct job *j, struct path *out)
{
	char real[PATH_MAX];
	if (!linked_wal_dir(j->data.s, real))
		return false;
	if (named_for_version(real, j->u.from))
		*strrchr(real, '/') = '\0';
	*out = path_of("%s/pg_wal_%d", real, (int)j->u.to);
	return true;
}

json_t *data_tablespaces(const char *dir, int major)
{
	json_auto_t *oids = files_list(path_of("%s/pg_tblspc", dir).s);
	json_t *found = json_array(), *oid, *name;
	size_t i, k;
	json_array_foreach(oids, i, oid)
	{
		struct path link = path_of("pg_tblspc/%s", json_string_value(oid));
		json_auto_t *names = files_list(path_of("%s/%s", dir, link.s).s);
		json_array_foreach(names, k, name)
		{
			if (str_starts(json_string_value(name), path_of("PG_%d_", major).s))
				json_array_append_new(found,
					json_sprintf("%s/%s", link.s, json_string_value(name)));
		}
	}
	return found;
}

/* A mount would move away with the old directory, and be emptied with it. After a reboot it would
 * hide the files of the new one, such as its WAL. */
void data_refuse_mounts(const struct job *j)
{
	struct path below = path_of("%s/", j->data.s);
	FILE *mounts = setmntent("/proc/self/mounts", "re");
	if (mounts == NULL)
		fail("could not read /proc/self/mounts: %m");
	for (const struct mntent *m; (m = getmntent(mounts)) != NULL;) {
		if (str_starts(m->mnt_dir, below.s))
			fail("%s is a mount point inside the data directory: mount it elsewhere, and make a symbolic link to it",
				m->mnt_dir);
	}
	endmntent(mounts);
}

/* ---- the user's files ---- */

void data_complete(const struct job *j)
{
	struct stat st;
	data_carry_user_files(j);
	if (stat(j->data.s, &st) < 0 || chmod(j->other.s, st.st_mode & 07777) < 0)
		fail("could not set the mode of %s: %m", j->other.s);
	files_write(path_of("%s/" PGU_BIN_DIR_FILE, j->other.s).s, path_of("%s\n", j->new_bin.s).s);
	files_sync_data(j->other.s);
}

/* ---- the exchange ---- */

/* One atomic rename, so the data directory is wholly old or wholly new at every moment. */
void data_exchange(const struct job *j)
{
	pid_t user = datadir_user(j->data.s);
	if (user != 0)
		fail_for_now("process %d still uses %s", (int)user, j->data.s);
	if (renameat2(AT_FDCWD, j->other.s, AT_FDCWD, j->data.s, RENAME_EXCHANGE) < 0)
		fail("could not exchange %s and %s: %m", j->other.s, j->data.s);
	files_sync_dir_of(j->data.s);
	files_sync_dir_of(j->other.s);
}

void step_activate(struct job *j)
{
	bool exchanged = data_major(j->data.s) == j->u.to;
	struct pg_control control = data_control(exchanged ? j->data.s : j->other.s);
	if (!control.valid || !str_eq(path_of("%" PRIu64, control.system_id).s, j->u.new_system_id))
		fail("%s is not the upgraded data directory", j->other.s);
	if (!exchanged)
		data_exchange(j);
	json_object_set_new(
		j->response, STEP_FIELD_DONE, json_string("the new data directory is in place"));
}

/* The new version opens the shared files for writing only after the exchange, which has not
 * happened if the old directory is still in its place. */
void step_undo(struct job *j)
{
	struct path control = path_of("%s/global/pg_control", j->data.s);
	if (data_major(j->data.s) != j->u.from)
		fail("%s is not a data directory of PostgreSQL %d", j->data.s, (int)j->u.from);
	/* The key of an aborted upgrade stays in the DCS. If somebody runs pg_upgrade --link by
	 * hand later, the new server may already have written to these files. */
	if (!files_exist(control.s) && data_major(j->other.s) != j->u.to)
		fail("not restoring %s, because %s is missing: pg_upgrade was probably run by hand, so move its new data directory into place",
			control.s, j->other.s);
	if (!files_exist(control.s) && rename(path_of("%s.old", control.s).s, control.s) < 0)
		fail("could not restore %s: %m", control.s);
	files_sync_dir_of(control.s);
	json_object_set_new(
		j->response, STEP_FIELD_DONE, json_string("the old data directory is usable"));
}

/* ---- removal ---- */

static void remove_tablespaces(const char *dir, int major)
{
	json_auto_t *names = data_tablespaces(dir, major);
	json_t *name;
	size_t i;
	json_array_foreach(names, i, name)
	{
		files_remove(path_of("%s/%s", dir, json_string_value(name)).s);
	}
}

static void remove_wal(const struct job *j, int major)
{
	char unused[PATH_MAX], used[PATH_MAX];
	json_t *name;
	size_t i;
	if (!linked_wal_dir(j->other.s, unused) ||
		(linked_wal_dir(j->data.s, used) && str_eq(used, unused)))
		return;
	json_auto_t *names = files_list(unused);
	json_array_foreach(names, i, name)
	{
		if (outside_is_wal(json_string_value(name)))
			files_remove(path_of("%s/%s", unused, json_string_value(name)).s);
	}
	if (named_for_version(unused, major))
		rmdir(unused);
}

/* A base backup refuses a WAL directory that has another database system's segments. They are not
 * removed, because the archive may lack some. The link changes last, so this can be repeated. */
static void move_old_wal(const struct job *j)
{
	char old[PATH_MAX], used[PATH_MAX];
	json_t *name;
	size_t i;
	if (!linked_wal_dir(j->other.s, old) || named_for_version(old, j->u.from) ||
		!linked_wal_dir(j->data.s, used) || str_eq(used, old))
		return;
	struct path to = path_of("%s/pg_wal_%d", old, (int)j->u.from);
	struct path link = path_of("%s/pg_wal", j->other.s), next = path_of("%s.new", link.s);
	json_auto_t *names = files_list(old);
	files_make_dir(to.s, 0700);
	json_array_foreach(names, i, name)
	{
		const char *file = json_string_value(name);
		if (outside_is_wal(file) &&
			rename(path_of("%s/%s", old, file).s, path_of("%s/%s", to.s, file).s) < 0)
			fail("could not move %s/%s to %s: %m", old, file, to.s);
	}
	files_sync(to.s);
	files_remove(next.s);
	if (symlink(to.s, next.s) < 0 || rename(next.s, link.s) < 0)
		fail("could not change the symbolic link %s: %m", link.s);
	files_sync_dir_of(link.s);
}

/* Once the new version has run, the old one cannot use the linked files any more. In a tablespace
 * they are beside the live ones, where pg_rewind would copy them, or write through the links. */
void step_unlink(struct job *j)
{
	if (data_major(j->data.s) != j->u.to || data_major(j->other.s) != j->u.from)
		return;
	remove_tablespaces(j->other.s, j->u.from);
	move_old_wal(j);
}

/* What lies outside of the unused directory goes first, because only its links lead there. */
void step_discard(struct job *j)
{
	int used = data_major(j->data.s), unused = data_major(j->other.s);
	if (!files_exist(j->work.s))
		return;
	if (data_major(j->work.s) != 0)
		fail("not removing %s, which is a data directory: give it another name", j->work.s);
	if (used == 0 || !data_control(j->data.s).valid)
		fail("not removing %s while %s has no valid pg_control", j->work.s, j->data.s);
	if (unused != 0 && unused != used) {
		remove_tablespaces(j->other.s, unused);
		if (unused > used)
			remove_tablespaces(j->data.s, unused);
	}
	remove_wal(j, unused);
	files_remove(j->work.s);
	json_object_set_new(
		j->response, STEP_FIELD_DONE, json_string("removed the unused data directory"));
}

void step_clean(struct job *j)
{
	step_discard(j);
	files_remove(path_of("%s/" PACK_FILE, j->data.s).s);
	files_remove(j->sockets.s);
}
