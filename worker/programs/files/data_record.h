/* A dir_record that applies only to the present copy of the data. Run by pgregent-files. */
#pragma once
#include "worker/programs/files/fs.h"

/* PostgreSQL has found pages with a wrong checksum. pg_rewind would remove a file in the directory
 * without repairing the pages, and pg_basebackup would copy it to other members. */
#define CHECKSUM_RECORD "checksum_failures"
/* Takes the place of pgregent.leader_reset in the directory, if that cannot be written. */
#define RESET_RECORD "leader_reset"

/* An empty text removes the record. */
MUST_USE enum err_code data_record_write(
	const struct fs *fs, const char *record, const char *text, struct err *err);
/* Appends the text, or nothing if there is no record of the present data. */
MUST_USE enum err_code data_record_read(
	const struct fs *fs, const char *record, struct buf *out, struct err *err);
