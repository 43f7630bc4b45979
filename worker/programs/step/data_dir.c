/* Reads the version and pg_control of a data directory, and copies the user's own files from one
 * data directory to another. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/str.h"
#include "worker/programs/files/pgcontrol.h"
#include "worker/programs/step/step.h"

#define COPY_BYTES_MAX (1 << 20)

int data_major(const char *dir)
{
	AUTO(buf) text = BUF_INIT(32);
	return files_read(path_of("%s/PG_VERSION", dir).s, &text)
		       ? (int)strtol(buf_str(&text), NULL, 10)
		       : 0;
}

struct pg_control data_control(const char *dir)
{
	struct pg_control control = { .fault = PG_CONTROL_ABSENT };
	AUTO_FD fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd >= 0)
		pgcontrol_read(fd, &control);
	return control;
}

bool data_belongs_to_version(const char *name)
{
	static const char *const names[] = { "PG_VERSION", "base", "global", "pg_commit_ts",
		"pg_dynshmem", "pg_logical", "pg_multixact", "pg_notify", "pg_replslot",
		"pg_serial", "pg_snapshots", "pg_stat", "pg_stat_tmp", "pg_subtrans", "pg_tblspc",
		"pg_twophase", "pg_wal", "pg_xact", "postmaster.pid", "postmaster.opts",
		"current_logfiles", "backup_manifest", "standby.signal", "recovery.signal",
		"promote", "pg_upgrade_output.d", "autoprewarm.blocks", "lost+found",
		PGU_BIN_DIR_FILE, PGU_KEPT_FILE, NULL };
	return str_among(name, names) || str_starts(name, "backup_label") ||
	       str_starts(name, "tablespace_map") || str_starts(name, "pgsql_tmp");
}

/* Copies a file, without its group and world permissions if another user owns it. The file may be a
 * group-readable TLS key, which PostgreSQL accepts only if root owns it. The copy belongs to
 * PostgreSQL's user, and would be refused with the same permissions. */
static void copy_file(const char *from, const char *to, const struct stat *st)
{
	char block[65536];
	ssize_t n;
	mode_t mode = st->st_mode & (st->st_uid == geteuid() ? 0777 : 0700);
	AUTO_FD in = open(from, O_RDONLY | O_CLOEXEC);
	AUTO_FD out = in >= 0 ? open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode) : -1;
	if (out < 0 || fchmod(out, mode) < 0)
		fail("could not copy %s: %m", from);
	while ((n = read(in, block, sizeof(block))) > 0)
		write_all(out, block, (size_t)n, to);
	if (n < 0)
		fail("could not read %s: %m", from);
	if (futimens(out, (const struct timespec[]){ st->st_atim, st->st_mtim }) < 0)
		fail("could not set the time of %s: %m", to);
}

static void copy_symlink(const char *from, const char *to)
{
	char target[PATH_MAX] = "";
	if (readlink(from, target, sizeof(target) - 1) < 0 || symlink(target, to) < 0)
		fail("could not copy the symbolic link %s: %m", from);
}

/* Whether a user file is copied into the other data directory, instead of hard-linked. Copying is
 * preferred, because a write to a linked file, by pg_rewind or an editor, changes both directories.
 * But it prolongs the downtime, so large files and those of a tablespace ("/PG_") are linked. */
static bool is_copied(const char *name, const struct stat *st)
{
	return S_ISREG(st->st_mode) && st->st_size <= COPY_BYTES_MAX &&
	       strstr(name, "/PG_") == NULL;
}

/* Recreates one entry in j->other. If link() fails, for example because another user owns the file,
 * the file is copied. */
static void carry(const char *path, const char *name, const struct stat *st, void *arg)
{
	const struct job *j = arg;
	struct path to = path_of("%s/%s", j->other.s, name);
	if (S_ISDIR(st->st_mode))
		files_make_dir(to.s, st->st_mode & 0777);
	else if (S_ISLNK(st->st_mode))
		copy_symlink(path, to.s);
	else if (is_copied(name, st) || (link(path, to.s) < 0 && S_ISREG(st->st_mode)))
		copy_file(path, to.s, st);
}

void data_carry_user_files(const struct job *j)
{
	json_auto_t *made = files_list(j->other.s), *names = files_list(j->data.s);
	json_t *entry;
	size_t i;
	json_array_foreach(made, i, entry)
	{
		if (str_ends(json_string_value(entry), ".conf"))
			files_remove(path_of("%s/%s", j->other.s, json_string_value(entry)).s);
	}
	json_array_foreach(names, i, entry)
	{
		const char *name = json_string_value(entry);
		struct path from = path_of("%s/%s", j->data.s, name);
		struct stat st;
		if (data_belongs_to_version(name) ||
			files_exist(path_of("%s/%s", j->other.s, name).s) || lstat(from.s, &st) < 0)
			continue;
		if (S_ISDIR(st.st_mode))
			files_walk(j->data.s, name, carry, (void *)j);
		else
			carry(from.s, name, &st, (void *)j);
	}
}
