/* pg_rewind follows the links pg_wal and pg_tblspc/OID, and overwrites or removes everything that
 * it finds there: also the data that a restore has set aside, and another version's files, which
 * may be hard links to the live ones. It has no option to exclude a name. So while it runs, each
 * link leads to a subdirectory that has only this data directory's files.
 *
 * A link leads to the subdirectory whenever a file is in it, so the links are the only record, and
 * an interrupted move can be repeated. Run by pgregent-files. */
#pragma once
#include "common/core/err.h"
#include "worker/programs/files/datadir.h"

/* FILES_REWIND_BEGIN. The targets of s are what pg_rewind must not find and cannot be hidden. */
MUST_USE enum err_code rewind_dirs_begin(struct slow *s, struct err *err);
/* FILES_REWIND_END. The targets of s are what pg_rewind has copied of the source's other files. */
MUST_USE enum err_code rewind_dirs_end(struct slow *s, struct err *err);
/* Moves the files back, if an interrupted rewind has left them in the subdirectories. pg_rewind
 * must not be running. */
MUST_USE enum err_code rewind_dirs_move_back(const char *data_dir, struct err *err);
