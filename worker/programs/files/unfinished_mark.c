/* The mark of the data directory. See unfinished_mark.h. */
#include "worker/programs/files/unfinished_mark.h"

#include <errno.h>
#include <string.h>

#include "common/core/runfile.h"
#include "common/core/str.h"
#include "worker/programs/files/dir_record.h"

#define WORD_MAX 32

static const char boot_file[] = "unfinished-boot", record[] = "unfinished";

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

enum err_code mark_set(const struct fs *fs, uint64_t mark, struct err *err)
{
	if (mark == PG_MARK_REWIND)
		note_boot(fs);
	if (mark >= PG_MARK_COUNT)
		return err_set(err, ERR_INVAL, EINVAL, "mark %llu of the data directory, limit %d",
			(unsigned long long)mark, PG_MARK_COUNT - 1);
	return dir_record_write(fs, record, words[mark], err);
}

enum err_code mark_get(const struct fs *fs, enum pg_mark *out_mark, struct err *err)
{
	AUTO(buf) word = BUF_INIT(WORD_MAX);
	enum err_code rc = dir_record_read(fs, record, &word, err);
	if (rc != ERR_OK)
		return rc;
	*out_mark = PG_MARK_NONE;
	for (unsigned m = PG_MARK_NONE + 1; m < PG_MARK_COUNT; m++) {
		if (str_eq(buf_str(&word), words[m]))
			*out_mark = (enum pg_mark)m;
	}
	return ERR_OK;
}
