/* Removing, setting aside, clearing, measuring. See datadir.h. */
#include "worker/programs/files/datadir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/pgproc.h"
#include "common/core/str.h"
#include "worker/programs/files/dir_identity.h"
#include "worker/programs/files/external_dirs.h"
#include "worker/programs/files/pgcontrol.h"
#include "worker/programs/files/postmaster_pid.h"
#include "worker/programs/files/rewind_dirs.h"
#include "worker/programs/files/unfinished_mark.h"

#define SLICE_ENTRIES 200 /* some milliseconds on a disk that works */
#define FAILED_SUFFIX ".failed"

/* ---- who runs here ---- */

static bool runs_in(const char *pid, const char *real_dir)
{
	char link[64], cwd[LIMIT_PATH];
	if (!str_format(link, sizeof(link), "/proc/%s/cwd", pid))
		return false;
	ssize_t n = readlink(link, cwd, sizeof(cwd) - 1);
	if (n < 0)
		return false;
	cwd[n] = '\0';
	return strcmp(cwd, real_dir) == 0;
}

bool datadir_runs_in(pid_t pid, const char *data_dir)
{
	char text[16];
	char *real = realpath(data_dir, NULL);
	bool runs =
		real != NULL && str_format(text, sizeof(text), "%d", pid) && runs_in(text, real);
	free(real);
	return runs;
}

pid_t datadir_user(const char *data_dir)
{
	char *real = realpath(data_dir, NULL);
	if (real == NULL)
		return 0;
	struct msg_pmpid pm = { 0 };
	char owner[16] = "";
	if (pmpid_read(data_dir, &pm, NULL) == ERR_OK && pm.pid != 0)
		snprintf(owner, sizeof(owner), "%d", pm.pid < 0 ? -pm.pid : pm.pid);
	pid_t found = 0;
	DIR *proc = opendir("/proc");
	struct dirent *e;
	while (proc != NULL && found == 0 && (e = readdir(proc)) != NULL) {
		int64_t pid;
		if (!str_to_i64(e->d_name, &pid) || pid <= 0 || !runs_in(e->d_name, real))
			continue;
		if (strcmp(e->d_name, owner) == 0 || pgproc_is_server((pid_t)pid))
			found = (pid_t)pid;
	}
	if (proc != NULL)
		closedir(proc);
	free(real);
	return found;
}

/* ---- targets ---- */

/* A link to the file system's root, or to a directory that holds the data directory, is a mistake,
 * and following it would be a worse one. */
static bool sane_target(const struct fs *fs, const char *path)
{
	size_t n = strlen(path);
	char *real = realpath(fs->data_dir, NULL);
	bool holds_data_dir =
		real != NULL && strncmp(real, path, n) == 0 && (real[n] == '/' || real[n] == '\0');
	free(real);
	return n > 1 && !holds_data_dir;
}

void slow_add(struct slow *s, char part, const char *path)
{
	buf_add(&s->targets, &part, 1);
	buf_add(&s->targets, path, strlen(path) + 1);
}

/* Of this data directory in all of its tablespace locations; "" = cannot be told. */
static void own_version(const struct fs *fs, char out[static 64])
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	int64_t major = 0;
	AUTO(buf) text = BUF_INIT(32);
	AUTO_FD dir = open(fs->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	uint32_t catalog = dir >= 0 ? pgcontrol_catalog(dir) : 0;
	out[0] = '\0';
	if (catalog == 0 || !str_format(path, sizeof(path), "%s/PG_VERSION", fs->data_dir) ||
		fs_read(path, 0, 16, &text, NULL, &err) != ERR_OK || text.len == 0)
		return;
	text.data[strcspn(text.data, "\n")] = '\0';
	if (!str_to_i64(text.data, &major) ||
		!str_format(out, 64, "PG_%lld_%u", (long long)major, catalog))
		out[0] = '\0';
}

static void add_location(
	struct slow *s, const char *link, const char *location, const char *version)
{
	char path[LIMIT_PATH];
	if (version[0] == '\0')
		log_warning("%s links to %s: not removing it, because the version of this data "
			    "directory cannot be read",
			link, location);
	else if (str_format(path, sizeof(path), "%s/%s", location, version))
		slow_add(s, PART_SPACE, path);
}

static void add_target(struct slow *s, const char *link, const char *version)
{
	char name[LIMIT_PATH];
	ssize_t n = readlink(link, name, sizeof(name));
	if (n < 0)
		return; /* not a link: it lies below the data directory and goes with it */
	char *real = realpath(link, NULL);
	if (real == NULL) {
		if (errno != ENOENT)
			log_warning("could not follow link %s: %s", link, strerror(errno));
		return;
	}
	/* That server is not ours: none of ours runs, or nothing would be removed. */
	pid_t user = outside_user(real);
	if (user != 0)
		log_error("%s links to %s, which process %d uses: not removing it", link, real,
			(int)user);
	else if (version != NULL)
		add_location(s, link, real, version);
	else if (sane_target(s->fs, real))
		slow_add(s, PART_WAL, real);
	else
		log_error("%s links to %s: not removing it", link, real);
	free(real);
}

static void collect_targets(struct slow *s)
{
	char path[LIMIT_PATH + 300], version[64];
	static const char *const wal[] = { "pg_wal", "pg_xlog" };
	own_version(s->fs, version);
	for (size_t i = 0; i < ARRAY_LEN(wal); i++) {
		snprintf(path, sizeof(path), "%s/%s", s->fs->data_dir, wal[i]);
		add_target(s, path, NULL);
	}
	snprintf(path, sizeof(path), "%s/pg_tblspc", s->fs->data_dir);
	DIR *dir = opendir(path);
	struct dirent *e;
	while (dir != NULL && (e = readdir(dir)) != NULL) {
		if (e->d_name[0] == '.')
			continue;
		snprintf(path, sizeof(path), "%s/pg_tblspc/%s", s->fs->data_dir, e->d_name);
		add_target(s, path, version);
	}
	if (dir != NULL)
		closedir(dir);
	slow_add(s, PART_DATA, s->fs->data_dir);
}

/* ---- starting ---- */

static enum err_code start_data_dir(struct slow *s, struct err *err)
{
	pid_t user = datadir_user(s->fs->data_dir);
	if (user != 0)
		return err_set(
			err, ERR_STATE, EBUSY, "process %d runs in %s", (int)user, s->fs->data_dir);
	if (strcmp(s->fs->data_dir, "/") == 0)
		return err_set(err, ERR_INVAL, 0, "%s cannot be a data directory", s->fs->data_dir);
	collect_targets(s);
	return ERR_OK;
}

static enum err_code start_one(struct slow *s, const char *path, struct err *err)
{
	char full[LIMIT_PATH];
	enum err_code rc = fs_path(s->fs, path, full, err);
	if (rc != ERR_OK)
		return rc;
	rc = tree_open(&s->tree, full, s->kind == SLOW_SIZE ? TREE_SIZE : TREE_REMOVE, err);
	s->tree.keep_top = true;
	s->walking = rc == ERR_OK;
	return rc;
}

enum err_code slow_start(struct slow *s, enum slow_kind kind, const struct fs *fs, const char *path,
	const char *rest, size_t rest_len, struct err *err)
{
	*s = (struct slow){ .kind = kind, .fs = fs, .targets = BUF_INIT(DATADIR_TARGETS_BYTES) };
	enum err_code rc;
	s->data_dir_token = dir_identity_token(fs->data_dir);
	switch (kind) {
	case SLOW_REMOVE:
	case SLOW_SET_ASIDE: rc = start_data_dir(s, err); break;
	case SLOW_LEFTOVERS: rc = outside_leftovers(s, rest, rest_len, err); break;
	case SLOW_REWIND_BEGIN: rc = rewind_dirs_begin(s, err); break;
	case SLOW_REWIND_END: rc = rewind_dirs_end(s, err); break;
	default: rc = start_one(s, path, err); break;
	}
	if (rc == ERR_OK && s->targets.failed)
		rc = err_set(err, ERR_LIMIT, 0, "the paths of the tablespaces exceed %d bytes",
			DATADIR_TARGETS_BYTES);
	if (rc != ERR_OK)
		slow_done(s);
	return rc;
}

void slow_done(struct slow *s)
{
	if (s->walking)
		tree_done(&s->tree);
	buf_done(&s->targets);
	s->walking = false;
	s->kind = SLOW_NONE;
}

/* ---- slices ---- */

static const char *current(const struct slow *s)
{
	return s->next < s->targets.len ? s->targets.data + s->next : NULL;
}

static void advance(struct slow *s)
{
	s->taken = 0;
	s->next += strlen(s->targets.data + s->next) + 1;
}

/* The top of a mount point, or below a parent that is not ours, stays; empty it is as good as gone.
 */
static bool only_top_left(const struct err *err, const struct tree *t)
{
	char lost[LIMIT_PATH + 16];
	snprintf(lost, sizeof(lost), "%s/lost+found", t->top);
	int e = err->sys_errno;
	return t->top_failed &&
	       (e == EBUSY || e == EACCES || e == EPERM || e == EROFS || e == ENOTDIR ||
		       (e == ENOTEMPTY && (t->mine != NULL || access(lost, F_OK) == 0)));
}

/* What cannot be removed is set aside, so that the next clone finds an empty place. */
static void fall_back(struct slow *s, const struct err *why)
{
	log_warning("%s; renaming it to *" FAILED_SUFFIX, why->text);
	s->kind = SLOW_SET_ASIDE;
	s->removal_failed = true;
	s->value = 1;
	s->next = 0;
	s->walking = false;
}

/* The marker may be on another volume, and a power cut must not bring back what it says is gone. */
static enum err_code sync_removal(const char *target, struct err *err)
{
	char inside[LIMIT_PATH + 2];
	snprintf(inside, sizeof(inside), "%s/x", target);
	return file_sync_dir_of(access(target, F_OK) == 0 ? inside : target, err);
}

/* A large target takes long to remove, and meanwhile a disk may be mounted. An open tree is not
 * affected by that, but the next target and a rename are found by their paths. */
static bool data_dir_replaced(const struct slow *s, struct err *err)
{
	return dir_identity_check(s->fs->data_dir, s->data_dir_token, err) != ERR_OK;
}

static enum tree_step slice_remove(struct slow *s, struct err *err)
{
	const char *part = current(s);
	if (part == NULL)
		return TREE_DONE;
	const char *target = part + 1;
	bool leftovers = s->kind != SLOW_REMOVE;
	if (!s->walking) {
		char identity[DIR_IDENTITY_TEXT_BYTES];
		enum err_code rc = tree_open(&s->tree, target, TREE_REMOVE, err);
		s->walking = rc == ERR_OK;
		if (data_dir_replaced(s, err))
			return TREE_FAILED;
		if (rc == ERR_NOTFOUND) {
			advance(s);
			return TREE_MORE;
		}
		if (rc != ERR_OK && leftovers)
			return TREE_FAILED;
		if (rc != ERR_OK) {
			fall_back(s, err);
			return TREE_MORE;
		}
		log_info("remove %s %s", target, dir_identity_describe(target, identity));
		s->tree.keep_lost = true;
		s->tree.keep_top = leftovers && *part == PART_WAL;
		s->tree.mine = *part == PART_WAL ? outside_is_wal : NULL;
	}
	enum tree_step step = tree_slice(&s->tree, SLICE_ENTRIES, err);
	if (step == TREE_MORE)
		return step;
	s->walking = false;
	if (step == TREE_FAILED && !only_top_left(err, &s->tree)) {
		if (leftovers)
			return TREE_FAILED;
		fall_back(s, err);
		return TREE_MORE;
	}
	if (step == TREE_FAILED && err->sys_errno == ENOTEMPTY && *part == PART_WAL)
		log_warning("%s contains files that are not WAL: keeping them", target);
	if (sync_removal(target, err) != ERR_OK)
		return TREE_FAILED;
	s->value += leftovers;
	advance(s);
	return TREE_MORE;
}

/* <target>.failed; of a tablespace <location>.failed/PG_<major>_<catalog>. With a number where
 * those before it hold files of others. */
static bool failed_name(const char *part, unsigned taken, char out[static LIMIT_PATH])
{
	const char *target = part + 1, *version = strrchr(target, '/');
	if (*part == PART_SPACE)
		return str_format(out, LIMIT_PATH, "%.*s" FAILED_SUFFIX "%s",
			(int)(version - target), target, version);
	size_t n = strlen(target);
	while (n > 1 && target[n - 1] == '/')
		n--;
	return taken == 0 ? str_format(out, LIMIT_PATH, "%.*s" FAILED_SUFFIX, (int)n, target)
			  : str_format(out, LIMIT_PATH, "%.*s" FAILED_SUFFIX ".%u", (int)n, target,
				    taken);
}

/* Links in the data directory follow their targets, so that a directory set aside is still whole.
 */
static void relink(const char *link, const char *old_target, const char *new_target)
{
	char now[LIMIT_PATH];
	ssize_t n = readlink(link, now, sizeof(now) - 1);
	if (n < 0)
		return;
	now[n] = '\0';
	/* A relative link, or one by way of another, is left as it is: the name in the log tells.
	 */
	if (strcmp(now, old_target) != 0)
		return;
	if (unlink(link) < 0 || symlink(new_target, link) < 0)
		log_warning(
			"%s: link could not be moved to %s: %s", link, new_target, strerror(errno));
}

static void relink_all(const struct slow *s, const char *old_target, const char *new_target)
{
	char path[LIMIT_PATH + 300];
	snprintf(path, sizeof(path), "%s/pg_wal", s->fs->data_dir);
	relink(path, old_target, new_target);
	snprintf(path, sizeof(path), "%s/pg_tblspc", s->fs->data_dir);
	DIR *dir = opendir(path);
	struct dirent *e;
	while (dir != NULL && (e = readdir(dir)) != NULL) {
		if (e->d_name[0] == '.')
			continue;
		snprintf(path, sizeof(path), "%s/pg_tblspc/%s", s->fs->data_dir, e->d_name);
		relink(path, old_target, new_target);
	}
	if (dir != NULL)
		closedir(dir);
}

/* The directory that links lead to: of a tablespace its location. */
static void link_target(const char *part, const char *path, char out[static LIMIT_PATH])
{
	size_t n = *part == PART_SPACE ? (size_t)(strrchr(path, '/') - path) : strlen(path);
	if (!str_copy_n(out, LIMIT_PATH, path, n))
		out[0] = '\0';
}

static bool has_file(const struct fs *fs, const char *name)
{
	char path[LIMIT_PATH];
	return !str_format(path, sizeof(path), "%s/%s", fs->data_dir, name) ||
	       access(path, F_OK) == 0 || errno != ENOENT;
}

/* Whether the directory has only what an unfinished initdb or copy put there. That is certain if no
 * server was started in it, or if the first one has not ended its recovery. */
static bool has_no_commits_of_its_own(const struct fs *fs)
{
	enum pg_mark mark;
	struct err err = ERR_INIT;
	return mark_get(fs, &mark, &err) == ERR_OK &&
	       (mark == PG_MARK_BOOTSTRAP || mark == PG_MARK_COPYING || mark == PG_MARK_ROLES) &&
	       (!has_file(fs, "postmaster.opts") || has_file(fs, "recovery.signal"));
}

/* A mount point cannot be renamed, nor can a directory whose parent belongs to another user. */
static enum tree_step empty_instead(struct slow *s, struct err *err)
{
	int e = err->sys_errno;
	if (s->removal_failed || (e != EBUSY && e != EACCES && e != EPERM && e != EROFS))
		return TREE_FAILED;
	if (!has_no_commits_of_its_own(s->fs)) {
		err_wrap(err, "empty the directory by hand if its data is not needed");
		return TREE_FAILED;
	}
	log_warning("%s; emptying it instead, because no primary has run in it", err->text);
	s->kind = SLOW_REMOVE;
	return TREE_MORE;
}

static enum tree_step set_aside(
	struct slow *s, const char *part, const char *failed, struct err *err)
{
	const char *target = part + 1;
	char from[LIMIT_PATH], to[LIMIT_PATH];
	if (data_dir_replaced(s, err))
		return TREE_FAILED;
	if (access(target, F_OK) < 0 && errno == ENOENT) {
		advance(s);
		return TREE_MORE;
	}
	link_target(part, target, from);
	link_target(part, failed, to);
	if (*part == PART_SPACE && mkdir(to, 0700) < 0 && errno != EEXIST)
		log_warning("could not create directory %s: %s", to, strerror(errno));
	if (rename(target, failed) < 0) {
		err_set(err, ERR_SYS, errno, "rename %s to %s", target, failed);
		/* A tablespace that stays is a nuisance; a data directory that stays is a failure.
		 */
		if (*part == PART_DATA)
			return empty_instead(s, err);
		log_error("%s", err->text);
	} else {
		log_info("renamed %s to %s", target, failed);
		if (*part != PART_DATA)
			relink_all(s, from, to);
		if (file_sync_dir_of(failed, err) != ERR_OK ||
			file_sync_dir_of(target, err) != ERR_OK)
			return TREE_FAILED;
	}
	advance(s);
	return TREE_MORE;
}

/* For each target: an older <target>.failed goes first, in slices; then the rename. */
static enum tree_step slice_set_aside(struct slow *s, struct err *err)
{
	const char *part = current(s);
	if (part == NULL)
		return TREE_DONE;
	char failed[LIMIT_PATH];
	if (!failed_name(part, s->taken, failed)) {
		err_set(err, ERR_LIMIT, ENAMETOOLONG, "%s" FAILED_SUFFIX, part + 1);
		return TREE_FAILED;
	}
	if (!s->walking) {
		if (data_dir_replaced(s, err))
			return TREE_FAILED;
		enum err_code rc = access(part + 1, F_OK) < 0
					   ? ERR_NOTFOUND
					   : tree_open(&s->tree, failed, TREE_REMOVE, err);
		if (rc == ERR_NOTFOUND)
			return set_aside(s, part, failed, err);
		if (rc != ERR_OK)
			return TREE_FAILED;
		s->walking = true;
		s->tree.mine = *part == PART_WAL ? outside_is_wal : NULL;
	}
	enum tree_step step = tree_slice(&s->tree, SLICE_ENTRIES, err);
	if (step == TREE_MORE)
		return TREE_MORE;
	s->walking = false;
	if (step == TREE_FAILED && *part == PART_WAL && s->tree.top_failed) {
		log_warning("%s contains files that are not WAL: keeping them", failed);
		s->taken++;
		return TREE_MORE;
	}
	return step == TREE_DONE ? set_aside(s, part, failed, err) : TREE_FAILED;
}

enum tree_step slow_slice(struct slow *s, struct err *err)
{
	enum tree_step step;
	switch (s->kind) {
	case SLOW_SIZE:
	case SLOW_CLEAR:
		step = tree_slice(&s->tree, SLICE_ENTRIES, err);
		s->walking = step == TREE_MORE;
		s->value = (int64_t)(s->kind == SLOW_SIZE ? s->tree.bytes : s->tree.removed);
		break;
	case SLOW_LEFTOVERS:
	case SLOW_REWIND_BEGIN:
	case SLOW_REWIND_END:
	case SLOW_REMOVE: step = slice_remove(s, err); break;
	case SLOW_SET_ASIDE: step = slice_set_aside(s, err); break;
	default: step = TREE_DONE; break;
	}
	if (step != TREE_MORE)
		slow_done(s);
	return step;
}
