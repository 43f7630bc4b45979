/* The operations of files_msgs.h. See ops.h. */
#include "worker/programs/files/ops.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/ipc/ipc.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/programs/files/basebackup.h"
#include "worker/programs/files/data_record.h"
#include "worker/programs/files/unfinished_mark.h"
#include "worker/programs/files/dir_identity.h"
#include "worker/programs/files/disk_space.h"
#include "worker/programs/files/external_dirs.h"
#include "worker/programs/files/pgdir.h"
#include "worker/programs/files/rewind_dirs.h"
#include "worker/programs/files/inspect_dir.h"
#include "worker/programs/files/socket_locks.h"
#include "worker/programs/files/storage_check.h"
#include "worker/programs/files/timelines.h"
#include "worker/programs/files/wal_scan.h"

struct args {
	const struct msg_files_req *req;
	const char *str[2]; /* leading strings; those that are not there are NULL */
	const char *rest;   /* what follows them */
	size_t rest_len;
};

typedef enum err_code (*op_fn)(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err);

/* First string of a request as an absolute path. */
static enum err_code path_of(const struct ops *o, const struct args *a, int i,
	char out[static LIMIT_PATH], struct err *err)
{
	return fs_path(&o->fs, a->str[i], out, err);
}

static enum err_code op_probe(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)a;
	struct pg_files p;
	out->value = dir_identity_token(o->fs.data_dir);
	enum err_code rc = probe_data_dir(&o->fs, &p, err);
	if (rc == ERR_OK)
		buf_add(&out->data, &p, sizeof(p));
	return rc;
}

static enum err_code op_space(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	struct pg_space space;
	if (disk_space_measure(&o->fs, &space, err) != ERR_OK)
		return err->code;
	buf_add(&out->data, &space, sizeof(space));
	if (a->req->arg == 1) {
		int64_t temporary_bytes = disk_space_temporary(&o->fs);
		buf_add(&out->data, &temporary_bytes, sizeof(temporary_bytes));
	}
	return ERR_OK;
}

static enum err_code op_check_data_dir(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)a;
	enum err_code rc = probe_check_dir(&o->fs, &out->value, err);
	return rc == ERR_OK ? storage_check_mounted(&o->fs, err) : rc;
}

static enum err_code op_read(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = path_of(o, a, 0, path, err);
	if (rc != ERR_OK)
		return rc;
	int64_t max = a->req->max_bytes != 0 ? a->req->max_bytes : FILES_READ_MAX;
	if (max < 0 || max > FILES_READ_MAX || a->req->offset < 0)
		return err_set(err, ERR_INVAL, EINVAL,
			"read of %" PRId64 " bytes at %" PRId64 ", limit %d", max, a->req->offset,
			FILES_READ_MAX);
	rc = fs_read(path, a->req->offset, (size_t)max, &out->data, &out->value, err);
	if (rc == ERR_OK && (a->req->arg & FILES_F_PARTIAL) == 0 &&
		out->value - a->req->offset > max)
		return err_set(err, ERR_LIMIT, EFBIG, "%s has %" PRId64 " bytes, limit %" PRId64,
			path, out->value, max);
	return rc;
}

static enum err_code op_write_atomic(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = path_of(o, a, 0, path, err);
	if (rc != ERR_OK)
		return rc;
	if (a->req->offset == 0) {
		buf_reset(&o->write_bytes);
		if (!str_copy(o->write_path, sizeof(o->write_path), path))
			return err_set(
				err, ERR_LIMIT, ENAMETOOLONG, "path over %d bytes", LIMIT_PATH);
	} else if (strcmp(o->write_path, path) != 0 ||
		   a->req->offset != (int64_t)o->write_bytes.len) {
		return err_set(err, ERR_STATE, 0,
			"%s: a piece at %" PRId64 " of content that is not held", path,
			a->req->offset);
	}
	buf_add(&o->write_bytes, a->rest, a->rest_len);
	if (o->write_bytes.failed)
		return err_set(
			err, ERR_LIMIT, EFBIG, "%s: content over %d bytes", path, FILES_WRITE_MAX);
	out->value = (int64_t)o->write_bytes.len;
	if (a->req->arg & FILES_F_MORE)
		return ERR_OK;
	const char *bytes = buf_str(&o->write_bytes);
	size_t len = o->write_bytes.len;
	out->value =
		!((a->req->arg & FILES_F_IF_CHANGED) && fs_same(path, bytes, len, a->req->mode));
	rc = out->value ? fs_write(&o->fs, path, bytes, len, a->req->mode, err) : ERR_OK;
	o->write_path[0] = '\0';
	buf_done(&o->write_bytes);
	return rc;
}

static enum err_code op_append(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char path[LIMIT_PATH];
	AUTO(buf) content = BUF_INIT(FILES_WRITE_MAX);
	enum err_code rc = path_of(o, a, 0, path, err);
	if (rc == ERR_OK)
		rc = fs_read(path, 0, FILES_WRITE_MAX + 1, &content, NULL, err);
	if (rc != ERR_OK && rc != ERR_NOTFOUND)
		return rc;
	buf_add(&content, a->rest, a->rest_len);
	if (content.failed)
		return err_set(
			err, ERR_LIMIT, EFBIG, "%s: content over %d bytes", path, FILES_WRITE_MAX);
	out->value = (int64_t)content.len;
	return fs_write(&o->fs, path, buf_str(&content), content.len, a->req->mode, err);
}

static enum err_code op_create_empty(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = path_of(o, a, 0, path, err);
	if (rc != ERR_OK)
		return rc;
	struct stat st;
	out->value = stat(path, &st) < 0;
	if (out->value == 0 && st.st_size == 0 && S_ISREG(st.st_mode))
		return ERR_OK;
	if (out->value == 1 && (a->req->arg & FILES_F_FLEETING) != 0) {
		AUTO_FD fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC,
			fs_file_mode(&o->fs, path));
		return fd >= 0 ? ERR_OK : err_set(err, ERR_SYS, errno, "create %s", path);
	}
	return fs_write(&o->fs, path, "", 0, a->req->mode, err);
}

static enum err_code op_remove(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = path_of(o, a, 0, path, err);
	if (rc != ERR_OK)
		return rc;
	if (unlink(path) < 0)
		return errno == ENOENT ? ERR_OK : err_set(err, ERR_SYS, errno, "remove %s", path);
	out->value = 1;
	return file_sync_dir_of(path, err);
}

static enum err_code op_mkdir(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = path_of(o, a, 0, path, err);
	if (rc != ERR_OK)
		return rc;
	if ((a->req->arg & FILES_F_SKIP_EMPTY) && fs_below_data_dir(&o->fs, path) &&
		fs_data_dir_empty(&o->fs))
		return ERR_OK;
	bool made = false;
	rc = fs_mkdir(&o->fs, path, a->req->mode, &made, err);
	out->value = made;
	if (rc == ERR_OK && (a->req->arg & FILES_F_TEST_WRITE))
		rc = fs_test_write(path, err);
	return rc;
}

static enum err_code op_rename(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char from[LIMIT_PATH], to[LIMIT_PATH];
	enum err_code rc = path_of(o, a, 0, from, err);
	if (rc == ERR_OK)
		rc = path_of(o, a, 1, to, err);
	if (rc != ERR_OK)
		return rc;
	unsigned flags = (a->req->arg & FILES_F_IF_ABSENT) ? RENAME_NOREPLACE : 0;
	int n = renameat2(AT_FDCWD, from, AT_FDCWD, to, flags);
	if (n < 0 && errno == EINVAL && flags != 0) {
		/* A file system without that flag: nobody else makes files here. */
		if (access(to, F_OK) == 0)
			return ERR_OK;
		n = rename(from, to);
	}
	if (n < 0 && errno == EEXIST && flags != 0)
		return ERR_OK;
	if (n < 0)
		return err_set(err, errno == ENOENT ? ERR_NOTFOUND : ERR_SYS, errno,
			"rename %s to %s", from, to);
	out->value = 1;
	rc = file_sync_dir_of(to, err);
	return rc == ERR_OK ? file_sync_dir_of(from, err) : rc;
}

static char entry_letter(const char *dir, const struct dirent *e)
{
	unsigned char type = e->d_type;
	if (type == DT_UNKNOWN) {
		char path[LIMIT_PATH + 300];
		struct stat st;
		snprintf(path, sizeof(path), "%s/%s", dir, e->d_name);
		type = lstat(path, &st) < 0 ? DT_UNKNOWN : (unsigned char)IFTODT(st.st_mode);
	}
	return type == DT_REG ? 'f' : type == DT_DIR ? 'd' : type == DT_LNK ? 'l' : 'o';
}

static enum err_code op_list(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	char path[LIMIT_PATH];
	enum err_code rc = path_of(o, a, 0, path, err);
	if (rc != ERR_OK)
		return rc;
	struct dirent **entries;
	int n = scandir(path, &entries, NULL, alphasort);
	if (n < 0)
		return err_set(
			err, errno == ENOENT ? ERR_NOTFOUND : ERR_SYS, errno, "list %s", path);
	for (int i = 0; i < n; i++) {
		const char *name = entries[i]->d_name;
		if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0) {
			buf_addf(&out->data, "%c%s", entry_letter(path, entries[i]), name);
			buf_add(&out->data, "", 1);
			out->value++;
		}
		free(entries[i]);
	}
	free(entries);
	return out->value > FILES_LIST_MAX
		       ? err_set(err, ERR_LIMIT, 0, "over %d files in %s", FILES_LIST_MAX, path)
		       : ERR_OK;
}

static enum err_code op_stat(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	for (const char *s = NULL; (s = ipc_tail_next(a->rest, a->rest_len, s)) != NULL;) {
		char path[LIMIT_PATH];
		enum err_code rc = fs_path(&o->fs, s, path, err);
		if (rc != ERR_OK)
			return rc;
		struct stat st;
		struct files_stat row = { 0 };
		if (stat(path, &st) < 0)
			row.sys_errno = errno;
		else
			row = (struct files_stat){ .size = st.st_size,
				.inode = st.st_ino,
				.mode = (uint16_t)st.st_mode,
				.own = st.st_uid == geteuid(),
				.mtime_us = (int64_t)st.st_mtim.tv_sec * 1000000 +
					    st.st_mtim.tv_nsec / 1000 };
		buf_add(&out->data, &row, sizeof(row));
		out->value++;
	}
	return ERR_OK;
}

static enum err_code op_history(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	return pgdir_history(&o->fs, a->req->arg, &out->data, &out->value, err);
}

static enum err_code op_wal_scan(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	struct files_wal_scan scan;
	if (a->rest_len != sizeof(scan))
		return err_set(err, ERR_INVAL, EINVAL, "request of %zu bytes", a->rest_len);
	memcpy(&scan, a->rest, sizeof(scan));
	enum err_code rc = wal_scan(&o->fs, &scan, err);
	if (rc == ERR_OK)
		buf_add(&out->data, &scan, sizeof(scan));
	return rc;
}

static enum err_code op_wal_written(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	struct files_wal_scan scan;
	struct files_wal_written written;
	if (a->rest_len != sizeof(scan))
		return err_set(err, ERR_INVAL, EINVAL, "request of %zu bytes", a->rest_len);
	memcpy(&scan, a->rest, sizeof(scan));
	enum err_code rc = wal_written_end(&o->fs, &scan, &written, err);
	if (rc == ERR_OK)
		buf_add(&out->data, &written, sizeof(written));
	return rc;
}

static enum err_code op_wal_last(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	struct files_wal_last last;
	enum err_code rc = wal_find_last(&o->fs, a->req->arg, &last, err);
	if (rc == ERR_OK)
		buf_add(&out->data, &last, sizeof(last));
	return rc;
}

static enum err_code op_check_storage(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)a;
	(void)out;
	return storage_check(&o->fs, err);
}

static enum err_code op_timelines_hold(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	if (a->req->arg > UINT32_MAX || a->req->max_bytes < 0 || a->req->max_bytes >= UINT32_MAX)
		return err_set(err, ERR_INVAL, EINVAL, "timelines %" PRIu64 " to %" PRId64,
			a->req->arg, a->req->max_bytes);
	return timelines_hold(
		&o->fs, (uint32_t)a->req->arg, (uint32_t)a->req->max_bytes, &out->value, err);
}

static enum err_code op_timelines_drop(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	if (a->req->arg > UINT32_MAX)
		return err_set(err, ERR_INVAL, EINVAL, "timeline %" PRIu64, a->req->arg);
	return timelines_drop(
		&o->fs, (uint32_t)a->req->arg, a->req->max_bytes == 1, &out->value, err);
}

static enum err_code op_slow(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	if (o->slow.kind != SLOW_NONE || o->slow_unanswered)
		return err_set(err, ERR_STATE, EBUSY, "another slow file operation is in progress");
	enum slow_kind kind = a->req->op == FILES_SIZE		    ? SLOW_SIZE
			      : a->req->op == FILES_CLEAR_DIR	    ? SLOW_CLEAR
			      : a->req->op == FILES_REMOVE_DATA_DIR ? SLOW_REMOVE
			      : a->req->op == FILES_CLEAR_LEFTOVERS ? SLOW_LEFTOVERS
			      : a->req->op == FILES_REWIND_BEGIN    ? SLOW_REWIND_BEGIN
			      : a->req->op == FILES_REWIND_END	    ? SLOW_REWIND_END
								    : SLOW_SET_ASIDE;
	enum err_code rc = slow_start(&o->slow, kind, &o->fs, a->str[0] != NULL ? a->str[0] : "",
		a->rest, a->rest_len, err);
	if (rc == ERR_OK && a->req->max_bytes == FILES_DIR_DISPOSABLE &&
		(rc = mark_check_disposable(&o->fs, FILES_DIR_DISPOSABLE, err)) != ERR_OK)
		slow_done(&o->slow);
	out->later = o->slow_unanswered = rc == ERR_OK;
	return rc;
}

static enum err_code op_backup(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	return pgdir_backup_configs(&o->fs, a->str[0], a->rest, a->rest_len, &out->value, err);
}

static enum err_code op_restore(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	return pgdir_restore_configs(&o->fs, a->str[0], a->rest, a->rest_len, &out->value, err);
}

static enum err_code op_auto_conf(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	return pgdir_clean_auto_conf(&o->fs, a->rest, a->rest_len, &out->value, err);
}

static enum err_code op_slot(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)out;
	return pgdir_write_slot(&o->fs, a->str[0], a->rest, a->rest_len, err);
}

static enum err_code op_archive_list(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	unsigned max = a->req->arg == 0 || a->req->arg > FILES_ARCHIVE_MAX ? FILES_ARCHIVE_MAX
									   : (unsigned)a->req->arg;
	return pgdir_archive_list(&o->fs, max, &out->data, &out->value, err);
}

static enum err_code op_archive_done(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)out;
	return pgdir_archive_done(&o->fs, a->str[0], err);
}

static enum err_code op_mark(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	if (mark_check_allowed(&o->fs, a->req->arg, a->req->max_bytes, err) != ERR_OK)
		return err->code;
	/* Only a data directory without a mark is started, so one that is replaced may be broken.
	 */
	enum err_code rc = rewind_dirs_move_back(o->fs.data_dir, err);
	if (rc != ERR_OK && a->req->arg == PG_MARK_NONE)
		return rc;
	if (rc != ERR_OK)
		log_warning("%s", err->text);
	rc = a->req->mode == FILES_MARK_FOR_BASEBACKUP
		     ? mark_set_for_basebackup(&o->fs, a->req->arg, err)
		     : mark_set(&o->fs, a->req->arg, err);
	out->value = dir_identity_token(o->fs.data_dir);
	bool replaces = a->req->arg == PG_MARK_REPLACING || a->req->arg == PG_MARK_COPYING;
	if (rc == ERR_OK && replaces)
		rc = data_record_write(&o->fs, CHECKSUM_RECORD, "", err);
	return rc == ERR_OK && replaces ? data_record_write(&o->fs, RESET_RECORD, "", err) : rc;
}

static enum err_code op_data_record(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	bool reset = a->req->op == FILES_RESET_RECORD || a->req->op == FILES_SET_RESET_RECORD;
	const char *record = reset ? RESET_RECORD : CHECKSUM_RECORD;
	return a->str[0] == NULL ? data_record_read(&o->fs, record, &out->data, err)
				 : data_record_write(&o->fs, record, a->str[0], err);
}

static enum err_code op_socket_locks(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	return socklock_clear(&o->fs, a->req->arg, a->rest, a->rest_len, &out->value, err);
}

static enum err_code op_places(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	return outside_places(&o->fs, a->rest, a->rest_len, &out->data, err);
}

static enum err_code op_settle(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	if (dir_identity_check(o->fs.data_dir, a->req->max_bytes, err) != ERR_OK)
		return err->code;
	if (a->req->max_bytes != 0)
		basebackup_adopt_mode(o->fs.data_dir);
	return outside_settle(&o->fs, &out->value, err);
}

static enum err_code op_wal_link(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)a;
	if (rewind_dirs_move_back(o->fs.data_dir, err) != ERR_OK)
		log_warning("%s", err->text);
	outside_wal_link(&o->fs, &out->data);
	return ERR_OK;
}

static enum err_code op_write_test_begin(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)a;
	(void)out;
	return write_test_begin(&o->write_test, &o->fs, err);
}

static enum err_code op_write_test_result(
	struct ops *o, const struct args *a, struct ops_answer *out, struct err *err)
{
	(void)a;
	struct files_write_test result;
	enum err_code rc = write_test_result(&o->write_test, &result, err);
	if (rc == ERR_OK)
		buf_add(&out->data, &result, sizeof(result));
	return rc;
}

/* What a tail looks like: so many leading strings, and whether strings or bytes may follow them. */
enum rest { REST_NONE, REST_STRINGS, REST_BYTES };
static const struct op {
	const char *name;
	op_fn fn;
	unsigned strings;
	enum rest rest;
} table[FILES_OP_COUNT] = {
	[FILES_PROBE] = { "probe", op_probe, 0, REST_NONE },
	[FILES_SPACE] = { "measure disk space", op_space, 0, REST_NONE },
	[FILES_CHECK_DATA_DIR] = { "check data directory", op_check_data_dir, 0, REST_NONE },
	[FILES_READ] = { "read", op_read, 1, REST_NONE },
	[FILES_WRITE_ATOMIC] = { "write", op_write_atomic, 1, REST_BYTES },
	[FILES_APPEND] = { "append", op_append, 1, REST_BYTES },
	[FILES_CREATE_EMPTY] = { "create", op_create_empty, 1, REST_NONE },
	[FILES_REMOVE] = { "remove", op_remove, 1, REST_NONE },
	[FILES_MKDIR] = { "make directory", op_mkdir, 1, REST_NONE },
	[FILES_RENAME] = { "rename", op_rename, 2, REST_NONE },
	[FILES_LIST] = { "list", op_list, 1, REST_NONE },
	[FILES_STAT] = { "stat", op_stat, 0, REST_STRINGS },
	[FILES_HISTORY] = { "history", op_history, 0, REST_NONE },
	[FILES_TIMELINES_HOLD] = { "reserve timeline IDs", op_timelines_hold, 0, REST_NONE },
	[FILES_TIMELINES_DROP] = { "release timeline IDs", op_timelines_drop, 0, REST_NONE },
	[FILES_WAL_SCAN] = { "scan WAL", op_wal_scan, 0, REST_BYTES },
	[FILES_WAL_WRITTEN] = { "find the end of the WAL", op_wal_written, 0, REST_BYTES },
	[FILES_WAL_LAST] = { "find the last WAL", op_wal_last, 0, REST_NONE },
	[FILES_CHECK_STORAGE] = { "check storage", op_check_storage, 0, REST_NONE },
	[FILES_WRITE_TEST_BEGIN] = { "begin the write test", op_write_test_begin, 0, REST_NONE },
	[FILES_WRITE_TEST_RESULT] = { "read the write test", op_write_test_result, 0, REST_NONE },
	[FILES_SIZE] = { "size", op_slow, 1, REST_NONE },
	[FILES_REMOVE_DATA_DIR] = { "remove data directory", op_slow, 0, REST_NONE },
	[FILES_RENAME_FAILED] = { "rename data directory", op_slow, 0, REST_NONE },
	[FILES_CLEAR_DIR] = { "clear directory", op_slow, 1, REST_NONE },
	[FILES_BACKUP_CONFIGS] = { "back up configuration", op_backup, 1, REST_STRINGS },
	[FILES_RESTORE_CONFIGS] = { "restore configuration", op_restore, 1, REST_STRINGS },
	[FILES_AUTO_CONF_CLEAN] = { "clean postgresql.auto.conf", op_auto_conf, 0, REST_STRINGS },
	[FILES_REPL_SLOT_WRITE] = { "write slot", op_slot, 1, REST_BYTES },
	[FILES_ARCHIVE_LIST] = { "list archive status", op_archive_list, 0, REST_NONE },
	[FILES_ARCHIVE_DONE] = { "mark archived", op_archive_done, 1, REST_NONE },
	[FILES_MARK] = { "mark data directory", op_mark, 0, REST_NONE },
	[FILES_CHECKSUM_RECORD] = { "read checksum failures", op_data_record, 0, REST_NONE },
	[FILES_SET_CHECKSUM_RECORD] = { "record checksum failures", op_data_record, 1, REST_NONE },
	[FILES_RESET_RECORD] = { "read the leader's reset", op_data_record, 0, REST_NONE },
	[FILES_SET_RESET_RECORD] = { "record the leader's reset", op_data_record, 1, REST_NONE },
	[FILES_CLEAR_SOCKET_LOCKS] = { "clear socket lock files", op_socket_locks, 0,
		REST_STRINGS },
	[FILES_CLEAR_LEFTOVERS] = { "remove base backup leftovers", op_slow, 0, REST_STRINGS },
	[FILES_COPY_PLACES] = { "check tablespace locations", op_places, 0, REST_STRINGS },
	[FILES_WAL_LINK] = { "read link pg_wal", op_wal_link, 0, REST_NONE },
	[FILES_SETTLE_COPY] = { "finish cloned tablespaces", op_settle, 0, REST_NONE },
	[FILES_REWIND_BEGIN] = { "hide kept copies from pg_rewind", op_slow, 0, REST_NONE },
	[FILES_REWIND_END] = { "move files back after pg_rewind", op_slow, 0, REST_NONE },
};

const char *ops_name(uint32_t op)
{
	return op < FILES_OP_COUNT && table[op].name != NULL ? table[op].name : "?";
}

void ops_init(struct ops *o, const char *data_dir, mode_t umask)
{
	memset(o, 0, sizeof(*o));
	o->fs.umask = umask;
	o->write_bytes = (struct buf)BUF_INIT(FILES_WRITE_MAX);
	/* It fits: WELCOME was checked. */
	str_copy_or_empty(o->fs.data_dir, sizeof(o->fs.data_dir), data_dir);
}

void ops_done(struct ops *o)
{
	slow_done(&o->slow);
	buf_done(&o->write_bytes);
}

static enum err_code parse(const struct op *op, const struct msg_files_req *req, const char *tail,
	size_t len, struct args *a, struct err *err)
{
	*a = (struct args){ .req = req };
	for (unsigned i = 0; i < op->strings; i++) {
		const char *zero = len > 0 ? memchr(tail, '\0', len) : NULL;
		if (zero == NULL)
			return err_set(err, ERR_INVAL, EINVAL, "%s: a string is missing", op->name);
		a->str[i] = tail;
		len -= (size_t)(zero + 1 - tail);
		tail = zero + 1;
	}
	unsigned count;
	if ((op->rest == REST_NONE && len > 0) ||
		(op->rest == REST_STRINGS && len > 0 && !ipc_tail_valid(tail, len, &count)))
		return err_set(
			err, ERR_INVAL, EINVAL, "%s: malformed tail of %zu bytes", op->name, len);
	a->rest = tail;
	a->rest_len = len;
	return ERR_OK;
}

enum err_code ops_run(struct ops *o, const struct msg_files_req *req, const char *tail,
	size_t tail_len, struct ops_answer *out, struct err *err)
{
	if (req->op >= FILES_OP_COUNT || table[req->op].fn == NULL)
		return err_set(err, ERR_INVAL, ENOSYS, "unknown operation %u", req->op);
	struct args a;
	enum err_code rc = parse(&table[req->op], req, tail, tail_len, &a, err);
	if (rc == ERR_OK)
		rc = table[req->op].fn(o, &a, out, err);
	if (rc == ERR_OK && out->data.failed)
		rc = err_set(err, ERR_LIMIT, EFBIG, "%s: answer over %zu bytes", ops_name(req->op),
			out->data.max);
	return rc;
}

enum answer_code ops_answer_code(enum err_code rc)
{
	switch (rc) {
	case ERR_OK: return ANSWER_OK;
	case ERR_STATE:
	case ERR_INVAL:
	case ERR_CONFLICT: return ANSWER_REFUSED;
	default: return ANSWER_FAILED;
	}
}
