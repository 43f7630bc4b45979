/* See external_dirs.h. */
#include "worker/programs/files/external_dirs.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/ipc/ipc.h"
#include "common/core/log.h"
#include "common/core/pgproc.h"
#include "common/core/str.h"
#include "worker/programs/files/crc32c.h"
#include "worker/programs/files/dir_identity.h"
#include "worker/programs/files/dir_record.h"
#include "worker/programs/files/mounts.h"

#define RECORD_MAX    DATADIR_TARGETS_BYTES
#define WAL_DEPTH_MAX 9 /* of the subdirectories pg_wal; the answer has one digit for it */
#define XLP_LONG_HEADER                                                                            \
	0x0002 /* in the second word of a segment; its system identifier is at 24                  \
		*/

static bool is_hex(const char *s, size_t n)
{
	return strspn(s, "0123456789ABCDEF") >= n;
}

bool outside_is_wal(const char *name)
{
	static const char *const others[] = { "archive_status", "summaries", "RECOVERYXLOG",
		"RECOVERYHISTORY", NULL };
	return str_among(name, others) ||
	       (is_hex(name, 24) && (name[24] == '\0' || name[24] == '.')) ||
	       (is_hex(name, 8) && strcmp(name + 8, ".history") == 0) ||
	       str_starts(name, "xlogtemp.");
}

/* ---- whose is it ---- */

static bool same_dir(const char *path, const struct stat *want)
{
	struct stat st;
	return stat(path, &st) == 0 && st.st_dev == want->st_dev && st.st_ino == want->st_ino;
}

/* Has the data directory in which pid works this directory as its WAL or one of its locations? */
static bool reaches(const char *pid, const struct stat *want)
{
	char path[LIMIT_PATH];
	if (!str_format(path, sizeof(path), "/proc/%s/cwd/pg_wal", pid))
		return false;
	if (same_dir(path, want))
		return true;
	if (!str_format(path, sizeof(path), "/proc/%s/cwd/pg_tblspc", pid))
		return false;
	DIR *dir = opendir(path);
	struct dirent *e;
	bool found = false;
	while (dir != NULL && !found && (e = readdir(dir)) != NULL)
		found = e->d_name[0] != '.' &&
			str_format(
				path, sizeof(path), "/proc/%s/cwd/pg_tblspc/%s", pid, e->d_name) &&
			same_dir(path, want);
	if (dir != NULL)
		closedir(dir);
	return found;
}

pid_t outside_user(const char *path)
{
	struct stat want;
	fs_progress();
	if (stat(path, &want) < 0)
		return 0;
	pid_t found = 0;
	DIR *proc = opendir("/proc");
	struct dirent *e;
	while (proc != NULL && found == 0 && (e = readdir(proc)) != NULL) {
		int64_t pid;
		/* Others may work on a disk that does not answer: nothing of theirs is looked at.
		 */
		if (str_to_i64(e->d_name, &pid) && pid > 0 && pgproc_is_server((pid_t)pid) &&
			reaches(e->d_name, &want))
			found = (pid_t)pid;
	}
	if (proc != NULL)
		closedir(proc);
	return found;
}

/* Of the first segment that says it, 0 = none does. */
static uint64_t wal_system_id(const char *path)
{
	uint64_t id = 0;
	DIR *dir = opendir(path);
	struct dirent *e;
	while (dir != NULL && id == 0 && (e = readdir(dir)) != NULL) {
		uint16_t words[16];
		if (!is_hex(e->d_name, 24))
			continue;
		AUTO_FD fd = openat(dirfd(dir), e->d_name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
		if (fd >= 0 && read(fd, words, sizeof(words)) == (ssize_t)sizeof(words) &&
			(words[1] & XLP_LONG_HEADER) != 0)
			memcpy(&id, words + 12, sizeof(id));
	}
	if (dir != NULL)
		closedir(dir);
	return id;
}

/* ---- the record ---- */

/* What outlives the data directory's files (dir_record.h):
 * - SPACES: tablespace locations and the WAL directory that a copy of ours was to fill, one a line;
 * there before the copy begins, and until one has succeeded. From then on they belong to a cluster,
 * also while its data directory looks empty, because its disk is not mounted. Each has a
 * second line with a hash of its path and a claim of dir_identity.h;
 * - WAL: where pg_wal led when the data directory was removed, until a copy has succeeded. */
#define SPACES "tablespaces"
#define WAL    "waldir"

static bool has_line(const struct buf *lines, const char *line)
{
	size_t n = strlen(line);
	for (const char *p = lines->len > 0 ? lines->data : NULL; p != NULL && *p != '\0';) {
		const char *end = strchr(p, '\n');
		if (end == NULL)
			return false;
		if ((size_t)(end - p) == n && memcmp(p, line, n) == 0)
			return true;
		p = end + 1;
	}
	return false;
}

#define CLAIM_KEY_BYTES 12

/* The start of the line with the path's claim. */
static const char *claim_key(const char *path, char out[static CLAIM_KEY_BYTES])
{
	snprintf(out, CLAIM_KEY_BYTES, "\n#%08x ", crc32c(0, path, strlen(path)));
	return out;
}

/* Whether a copy of ours was to fill the very directory that is at this path now. An earlier
 * release has stored no claim. */
static bool was_ours_to_fill(const struct buf *record, const char *path)
{
	char key[CLAIM_KEY_BYTES];
	if (!has_line(record, path))
		return false;
	const char *line = strstr(buf_str(record), claim_key(path, key));
	if (line == NULL || dir_claim_covers(line + strlen(key), path))
		return true;
	log_warning(
		"keeping the files in %s, which the unfinished base backup did not write", path);
	return false;
}

void outside_wal_link(const struct fs *fs, struct buf *out)
{
	char path[LIMIT_PATH], target[4];
	struct err err = ERR_INIT;
	if (!str_format(path, sizeof(path), "%s/pg_wal", fs->data_dir))
		return;
	/* Removed, perhaps in part, and no copy has succeeded since. */
	if (access(path, F_OK) < 0) {
		if (dir_record_read(fs, WAL, out, &err) != ERR_OK)
			log_warning("%s", err.text);
		return;
	}
	AUTO_FREE char *real =
		readlink(path, target, sizeof(target)) > 0 ? realpath(path, NULL) : NULL;
	if (real != NULL && outside_user(real) == 0)
		buf_adds(out, real);
	if (dir_record_write(fs, WAL, buf_str(out), &err) != ERR_OK)
		log_warning("could not record the target of the pg_wal link: %s", err.text);
}

/* ---- before a copy ---- */

static bool version_ok(const char *s)
{
	return str_starts(s, "PG_") && strchr(s, '/') == NULL;
}

static enum err_code add_wal(struct slow *s, const char *path, const char *system_id,
	const struct buf *record, struct err *err)
{
	if (path[0] != '/' || access(path, F_OK) < 0)
		return ERR_OK;
	pid_t user = outside_user(path);
	if (user != 0)
		return err_set(err, ERR_STATE, EBUSY,
			"WAL directory %s belongs to a running server, process %d", path,
			(int)user);
	uint64_t found = wal_system_id(path), ours = 0;
	if (found != 0 && str_to_u64(system_id, &ours) && ours != 0 && found != ours)
		return err_set(err, ERR_STATE, EEXIST,
			"WAL directory %s has WAL of another cluster (system identifier %" PRIu64
			", ours is %" PRIu64 "): empty it, or name another one",
			path, found, ours);
	if (was_ours_to_fill(record, path))
		slow_add(s, PART_WAL, path);
	return ERR_OK;
}

static void add_location(
	struct slow *s, const char *location, const char *version, const struct buf *record)
{
	char path[LIMIT_PATH];
	const char *const names[] = { version, OUTSIDE_DETOUR };
	if (!was_ours_to_fill(record, location))
		return;
	pid_t user = outside_user(location);
	if (user != 0) {
		log_warning("tablespace location %s belongs to a running server, process %d",
			location, (int)user);
		return;
	}
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		if (str_format(path, sizeof(path), "%s/%s", location, names[i]) &&
			access(path, F_OK) == 0)
			slow_add(s, PART_SPACE, path);
	}
}

enum err_code outside_leftovers(struct slow *s, const char *strings, size_t len, struct err *err)
{
	const char *system_id = ipc_tail_next(strings, len, NULL);
	const char *wal = system_id != NULL ? ipc_tail_next(strings, len, system_id) : NULL;
	const char *version = wal != NULL ? ipc_tail_next(strings, len, wal) : NULL;
	if (version == NULL || (version[0] != '\0' && !version_ok(version)))
		return err_set(err, ERR_INVAL, EINVAL,
			"system identifier, WAL directory and version are expected");
	/* They would be the present cluster's, not left over. */
	if (!fs_data_dir_empty(s->fs))
		return err_set(err, ERR_STATE, ENOTEMPTY, "%s is not empty", s->fs->data_dir);
	AUTO(buf) below = BUF_INIT(LIMIT_PATH);
	AUTO(buf) record = BUF_INIT(RECORD_MAX + 1);
	enum err_code rc = dir_record_read(s->fs, SPACES, &record, err);
	if (rc == ERR_OK)
		rc = add_wal(s, wal, system_id, &record, err);
	buf_adds(&below, wal);
	for (int depth = 1; rc == ERR_OK && depth <= WAL_DEPTH_MAX; depth++) {
		buf_adds(&below, OUTSIDE_WAL_DETOUR);
		if (has_line(&record, buf_str(&below)))
			rc = add_wal(s, buf_str(&below), system_id, &record, err);
	}
	const char *location = version;
	while (rc == ERR_OK && (location = ipc_tail_next(strings, len, location)) != NULL)
		add_location(s, location, version, &record);
	return rc;
}

/* '=' empty or not there, '+' files of others, '!' what the copy would make is there already. */
static char state_of(const char *location, const char *version)
{
	char path[LIMIT_PATH];
	if (!str_format(path, sizeof(path), "%s/%s", location, version))
		return '!';
	rmdir(path); /* an empty one is nobody's loss */
	if (access(path, F_OK) == 0)
		return '!';
	char state = '=';
	DIR *dir = opendir(location);
	struct dirent *e;
	while (dir != NULL && (e = readdir(dir)) != NULL) {
		if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
			state = '+';
	}
	if (dir != NULL)
		closedir(dir);
	return state;
}

/* '=' empty or not there, '+' files of others alone, '!' WAL, '?' cannot be read. */
static char wal_state_of(const char *path)
{
	DIR *dir = path[0] == '/' ? opendir(path) : NULL;
	if (dir == NULL)
		return path[0] == '/' && errno == ENOENT ? '=' : '?';
	char state = '=';
	struct dirent *e;
	while (state != '!' && (e = readdir(dir)) != NULL) {
		if (outside_is_wal(e->d_name))
			state = '!';
		else if (strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0)
			state = '+';
	}
	closedir(dir);
	return state;
}

static void remember(struct buf *record, const char *path)
{
	char key[CLAIM_KEY_BYTES];
	if (strchr(path, '\n') != NULL)
		return;
	if (!has_line(record, path))
		buf_addf(record, "%s\n", path);
	char *old = record->failed ? NULL : strstr(record->data, claim_key(path, key));
	const char *after = old != NULL ? strchr(old + 1, '\n') : NULL;
	if (after != NULL) {
		record->len -= (size_t)(after - old);
		memmove(old, after, strlen(after) + 1);
	}
	buf_adds(record, claim_key(path, key) + 1);
	dir_claim_format(path, record);
	buf_adds(record, "\n");
}

/* An earlier copy may have used the subdirectory already, and a restore or an upgrade may since
 * have left files there. So the WAL goes to the first level that is empty. */
static char place_wal(const char *path, struct buf *record)
{
	AUTO(buf) place = BUF_INIT(LIMIT_PATH);
	char state = wal_state_of(path);
	int depth = 0;
	buf_adds(&place, path);
	for (; state == '+' && depth < WAL_DEPTH_MAX; depth++) {
		buf_adds(&place, OUTSIDE_WAL_DETOUR);
		state = place.failed ? '!' : wal_state_of(buf_str(&place));
	}
	if (state != '=')
		return depth == 0 ? state : '!';
	remember(record, buf_str(&place));
	return depth == 0 ? '=' : depth == 1 ? '+' : (char)('0' + depth);
}

enum err_code outside_places(
	const struct fs *fs, const char *strings, size_t len, struct buf *out, struct err *err)
{
	const char *wal = ipc_tail_next(strings, len, NULL);
	const char *version = wal != NULL ? ipc_tail_next(strings, len, wal) : NULL;
	if (version == NULL || (version[0] != '\0' && !version_ok(version)))
		return err_set(err, ERR_INVAL, EINVAL, "WAL directory and version are expected");
	/* What an earlier copy was to fill may still be there. */
	AUTO(buf) record = BUF_INIT(RECORD_MAX);
	if (dir_record_read(fs, SPACES, &record, err) != ERR_OK ||
		mounts_check(MOUNTS_FSTAB, wal, err) != ERR_OK)
		return err->code;
	char state = place_wal(wal, &record);
	buf_add(out, &state, 1);
	const char *location = version;
	while ((location = ipc_tail_next(strings, len, location)) != NULL) {
		if (mounts_check(MOUNTS_FSTAB, location, err) != ERR_OK)
			return err->code;
		state = state_of(location, version);
		buf_add(out, &state, 1);
		if (state != '!')
			remember(&record, location);
	}
	return record.failed ? err_set(err, ERR_LIMIT, 0, "too many tablespaces")
			     : dir_record_write(fs, SPACES, buf_str(&record), err);
}

/* ---- after a copy ---- */

/* <location>/pgregent.copy/PG_15_... becomes <location>/PG_15_...; again after a crash in between.
 */
static enum err_code move_up(const char *link, const char *detour, struct err *err)
{
	char location[LIMIT_PATH], from[LIMIT_PATH], to[LIMIT_PATH], fresh[LIMIT_PATH];
	if (!str_copy_n(location, sizeof(location), detour,
		    strlen(detour) - strlen("/" OUTSIDE_DETOUR)) ||
		!str_format(fresh, sizeof(fresh), "%s.new", link))
		return err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s", detour);
	DIR *dir = opendir(detour);
	struct dirent *e;
	while (dir != NULL && (e = readdir(dir)) != NULL) {
		if (!version_ok(e->d_name))
			continue;
		if (!str_format(from, sizeof(from), "%s/%s", detour, e->d_name) ||
			!str_format(to, sizeof(to), "%s/%s", location, e->d_name) ||
			rename(from, to) < 0) {
			int saved = errno;
			closedir(dir);
			return err_set(err, ERR_SYS, saved, "rename %s to %s", from, to);
		}
	}
	if (dir != NULL)
		closedir(dir);
	unlink(fresh);
	if (symlink(location, fresh) < 0 || rename(fresh, link) < 0)
		return err_set(err, ERR_SYS, errno, "link %s to %s", link, location);
	rmdir(detour);
	enum err_code rc = file_sync_dir_of(detour, err);
	return rc == ERR_OK ? file_sync_dir_of(link, err) : rc;
}

enum err_code outside_settle(const struct fs *fs, int64_t *out_count, struct err *err)
{
	char path[LIMIT_PATH], target[LIMIT_PATH];
	if (!str_format(path, sizeof(path), "%s/pg_tblspc", fs->data_dir))
		return err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s", fs->data_dir);
	enum err_code rc = ERR_OK;
	DIR *dir = opendir(path);
	struct dirent *e;
	while (rc == ERR_OK && dir != NULL && (e = readdir(dir)) != NULL) {
		ssize_t n = readlinkat(dirfd(dir), e->d_name, target, sizeof(target) - 1);
		if (n < 0 ||
			!str_format(path, sizeof(path), "%s/pg_tblspc/%s", fs->data_dir, e->d_name))
			continue;
		target[n] = '\0';
		if (!str_ends(target, "/" OUTSIDE_DETOUR))
			continue;
		rc = move_up(path, target, err);
		*out_count += rc == ERR_OK;
	}
	if (dir != NULL)
		closedir(dir);
	if (rc == ERR_OK)
		rc = dir_record_write(fs, SPACES, "", err);
	return rc == ERR_OK ? dir_record_write(fs, WAL, "", err) : rc;
}
