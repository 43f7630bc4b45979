/* Small named records about the data directory that must outlast a power cut. They cannot be files
 * in it, because initdb and pg_basebackup need it empty. A record is stored in the first of these
 * places that works:
 *
 * 1. the file DATA_DIR.NAME beside the directory;
 * 2. the extended attribute user.pgregent.NAME of the directory. For a mount point this comes
 *    first, because the volume may be mounted elsewhere next time, for example by another pod;
 * 3. on a file system without extended attributes, a file in ~/.pgregent;
 * 4. the file NAME in the runtime directory. A reboot empties it, so a warning is logged.
 *
 * Run by pgregent-files. */
#pragma once
#include "worker/programs/files/fs.h"

/* An empty text removes the record. */
MUST_USE enum err_code dir_record_write(
	const struct fs *fs, const char *name, const char *text, struct err *err);
/* Appends the record to an empty buffer, or nothing if there is none. After an error it is unknown
 * whether there is one. */
MUST_USE enum err_code dir_record_read(
	const struct fs *fs, const char *name, struct buf *out, struct err *err);
/* Whether the directory itself carries the record, which then cannot be about another one. */
bool dir_record_is_attribute(const struct fs *fs, const char *name);
/* Whether this layout leaves only the runtime directory. */
bool dir_record_lacks_durable_place(const struct fs *fs);
