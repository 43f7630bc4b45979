/* The mark of the data directory. See unfinished_mark.h. */
#include "worker/programs/files/unfinished_mark.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <string.h>
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/runfile.h"
#include "common/core/str.h"
#include "worker/programs/files/dir_identity.h"
#include "worker/programs/files/dir_record.h"
#include "worker/programs/files/mounts.h"

#define WORD_MAX      32
#define CLAIM_MAX     160
#define BY_BASEBACKUP " pg_basebackup\n"

static const char boot_file[] = "unfinished-boot", record[] = "unfinished",
		  claim_record[] = "unfinished-dir";

static const char *const words[PG_MARK_COUNT] = {
	[PG_MARK_NONE] = "",
	[PG_MARK_REPLACING] = "replacing\n",
	[PG_MARK_COPYING] = "copying\n",
	[PG_MARK_BOOTSTRAP] = "bootstrap\n",
	[PG_MARK_ROLES] = "roles\n",
	[PG_MARK_REWIND] = "rewind\n",
};

/* Where it cannot be written the mark passes for an old one. */
static void note_boot(const struct fs *fs)
{
	char boot[64];
	struct err err = ERR_INIT;
	runfile_boot_id(boot);
	if (fs->runtime_dir[0] != '\0')
		(void)!runfile_write(fs->runtime_dir, boot_file, boot, strlen(boot), &err);
}

bool mark_of_this_boot(const struct fs *fs)
{
	char boot[64];
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(sizeof(boot));
	runfile_boot_id(boot);
	return fs->runtime_dir[0] != '\0' && boot[0] != '\0' &&
	       runfile_read(fs->runtime_dir, boot_file, &text, &err) == ERR_OK &&
	       str_eq(buf_str(&text), boot);
}

static bool allows_removal(uint64_t mark)
{
	return mark != PG_MARK_NONE && mark != PG_MARK_REWIND;
}

/* The claim names the parent. If that cannot be created, the step that needs it reports why. */
static void make_parent(const struct fs *fs)
{
	char path[LIMIT_PATH];
	struct err ignored = ERR_INIT;
	bool made;
	memcpy(path, fs->data_dir, sizeof(path));
	const char *parent = dirname(path);
	if (access(parent, F_OK) < 0)
		(void)!fs_mkdir(fs, parent, 0700, &made, &ignored);
}

/* The claim is written before its mark and removed after it. A mark without a claim is of an
 * earlier release, and counts for any directory. */
static enum err_code write_mark(
	const struct fs *fs, uint64_t mark, const char *claim_end, struct err *err)
{
	AUTO(buf) claim = BUF_INIT(CLAIM_MAX);
	if (mark == PG_MARK_REWIND)
		note_boot(fs);
	if (mark >= PG_MARK_COUNT)
		return err_set(err, ERR_INVAL, EINVAL, "mark %llu of the data directory, limit %d",
			(unsigned long long)mark, PG_MARK_COUNT - 1);
	if (!allows_removal(mark)) {
		enum err_code rc = dir_record_write(fs, record, words[mark], err);
		return rc == ERR_OK ? dir_record_write(fs, claim_record, "", err) : rc;
	}
	make_parent(fs);
	dir_claim_format(fs->data_dir, &claim);
	buf_adds(&claim, claim_end);
	enum err_code rc = dir_record_write(fs, claim_record, buf_str(&claim), err);
	return rc == ERR_OK ? dir_record_write(fs, record, words[mark], err) : rc;
}

enum err_code mark_set(const struct fs *fs, uint64_t mark, struct err *err)
{
	return write_mark(fs, mark, "\n", err);
}

enum err_code mark_set_for_basebackup(const struct fs *fs, uint64_t mark, struct err *err)
{
	bool made;
	enum err_code rc = fs_mkdir(fs, fs->data_dir, 0700, &made, err);
	if (rc == ERR_OK && faccessat(AT_FDCWD, fs->data_dir, W_OK | X_OK, AT_EACCESS) < 0)
		rc = err_set(err, ERR_SYS, errno, "could not write to %s", fs->data_dir);
	if (rc == ERR_OK)
		return write_mark(fs, mark, BY_BASEBACKUP, err);
	mounts_explain(fs->data_dir, err);
	return rc;
}

static bool has_file(const struct fs *fs, const char *name)
{
	char path[LIMIT_PATH];
	return str_format(path, sizeof(path), "%s/%s", fs->data_dir, name) &&
	       access(path, F_OK) == 0;
}

static bool claim_holds(const struct fs *fs, const char *claim)
{
	if (claim[0] == '\0' || fs_data_dir_empty(fs))
		return true;
	/* pg_basebackup does not copy postmaster.opts, so a user has put these files here. */
	if (str_ends(claim, BY_BASEBACKUP) && has_file(fs, "postmaster.opts") &&
		has_file(fs, "global/pg_control"))
		return false;
	return dir_record_is_attribute(fs, record) || dir_claim_covers(claim, fs->data_dir);
}

enum err_code mark_get(const struct fs *fs, enum pg_mark *out_mark, struct err *err)
{
	char identity[DIR_IDENTITY_TEXT_BYTES];
	AUTO(buf) word = BUF_INIT(WORD_MAX);
	AUTO(buf) claim = BUF_INIT(CLAIM_MAX);
	enum pg_mark mark = PG_MARK_NONE;
	enum err_code rc = dir_record_read(fs, record, &word, err);
	for (unsigned m = PG_MARK_NONE + 1; m < PG_MARK_COUNT; m++) {
		if (str_eq(buf_str(&word), words[m]))
			mark = (enum pg_mark)m;
	}
	if (rc == ERR_OK && allows_removal(mark))
		rc = dir_record_read(fs, claim_record, &claim, err);
	if (rc == ERR_OK && !claim_holds(fs, buf_str(&claim))) {
		log_warning(
			"keeping the data in %s, which the unfinished operation did not write %s",
			fs->data_dir, dir_identity_describe(fs->data_dir, identity));
		mark = PG_MARK_NONE;
		rc = mark_set(fs, mark, err);
	}
	if (rc == ERR_OK)
		*out_mark = mark;
	return rc;
}

enum err_code mark_check_disposable(const struct fs *fs, int64_t token, struct err *err)
{
	char identity[DIR_IDENTITY_TEXT_BYTES];
	enum pg_mark mark;
	if (fs_data_dir_empty(fs) || dir_identity_token(fs->data_dir) == token)
		return ERR_OK;
	enum err_code rc = mark_get(fs, &mark, err);
	if (rc != ERR_OK || allows_removal(mark))
		return rc;
	return err_set(err, ERR_STATE, 0,
		"%s now has data that this operation did not write, which is kept (%s)",
		fs->data_dir, dir_identity_describe(fs->data_dir, identity));
}

enum err_code mark_check_allowed(const struct fs *fs, uint64_t mark, int64_t token, struct err *err)
{
	if (token == 0 || mark == PG_MARK_REWIND)
		return dir_identity_check(fs->data_dir, token, err);
	enum err_code rc = mounts_check(MOUNTS_FSTAB, fs->data_dir, err);
	if (rc == ERR_OK && mark == PG_MARK_REPLACING)
		rc = mounts_check_guarded(fs->data_dir, err);
	return rc == ERR_OK ? mark_check_disposable(fs, token, err) : rc;
}
