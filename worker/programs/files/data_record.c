/* See data_record.h. */
#include "worker/programs/files/data_record.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "common/core/str.h"
#include "worker/programs/files/dir_record.h"

#define RECORD_BYTES 256

/* The time of PG_VERSION tells one copy of the data from the next, also if a restore or a user has
 * replaced it. pg_rewind and a move to another disk keep that time. */
static void add_identity(const struct fs *fs, struct buf *out)
{
	char path[LIMIT_PATH];
	struct stat st = { 0 };
	if (str_format(path, sizeof(path), "%s/PG_VERSION", fs->data_dir))
		(void)stat(path, &st);
	buf_addf(out, "%lld ", (long long)st.st_mtime);
}

enum err_code data_record_write(
	const struct fs *fs, const char *record, const char *text, struct err *err)
{
	AUTO(buf) stored = BUF_INIT(RECORD_BYTES);
	if (text[0] != '\0')
		add_identity(fs, &stored);
	buf_adds(&stored, text);
	if (stored.failed)
		return err_set(err, ERR_LIMIT, 0, "the record has over %d bytes", RECORD_BYTES);
	return dir_record_write(fs, record, buf_str(&stored), err);
}

enum err_code data_record_read(
	const struct fs *fs, const char *record, struct buf *out, struct err *err)
{
	AUTO(buf) stored = BUF_INIT(RECORD_BYTES);
	AUTO(buf) identity = BUF_INIT(RECORD_BYTES);
	enum err_code rc = dir_record_read(fs, record, &stored, err);
	add_identity(fs, &identity);
	if (rc == ERR_OK && str_starts(buf_str(&stored), buf_str(&identity)))
		buf_adds(out, buf_str(&stored) + identity.len);
	return rc;
}
