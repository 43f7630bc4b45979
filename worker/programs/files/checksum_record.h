/* The record that PostgreSQL has found pages with a wrong checksum in this data directory. It is a
 * dir_record, because pg_rewind would remove a file in the directory without repairing the pages,
 * and pg_basebackup would copy it to other members. Run by pgregent-files. */
#pragma once
#include "worker/programs/files/fs.h"

/* An empty text removes the record. */
MUST_USE enum err_code checksum_record_write(
	const struct fs *fs, const char *text, struct err *err);
/* Appends the text, or nothing if there is no record of the present data. */
MUST_USE enum err_code checksum_record_read(const struct fs *fs, struct buf *out, struct err *err);
