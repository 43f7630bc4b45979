/* Operations of MSG_FILES_REQ / MSG_FILES_ANSWER between the worker and pgregent-files: one
 * request, one answer (which may come in several frames: `more`). Requests are carried out in
 * order; a slow one (marked S) runs beside the others in slices, one at a time: a second gets
 * REFUSED.
 *
 * Paths: zero-terminated; relative ones count from the data directory, "" is the data directory.
 * Tail = the strings named, one after the other, each with its zero; `bytes` last, without one.
 * Answer: OK, or FAILED / REFUSED with the reason in words as tail and sys_errno (ENOENT and so on,
 * 0 = none). A request whose answer never comes (files was killed on a slow disk) may or may not
 * have been carried out. */
#pragma once
#include <stdint.h>

enum files_op {
	FILES_NONE = 0,
	/* Answer: struct pg_files (common/model/pgstate.h), as it is in memory. value = a
	 * token for the directory (worker/programs/files/dir_identity.h); 0 before 0.5.0. */
	FILES_PROBE,
	/* Owner and mode as PostgreSQL wants them (own user, 0700 or 0750). REFUSED: what is wrong.
	 * value = mode, or -1 when the directory does not exist. */
	FILES_CHECK_DATA_DIR,
	/* path; offset, max_bytes (0 = FILES_READ_MAX). Answer: the bytes; value = size of the
	 * file. FAILED when more than max_bytes are there, unless arg has FILES_F_PARTIAL. */
	FILES_READ,
	/* path, bytes; mode (0 = as the data directory's, or the umask's outside of it); arg:
	 * FILES_F_*. Beside the file, synced, renamed; symbolic links are followed; in place where
	 * the directory cannot be written. Content over one frame: send pieces with FILES_F_MORE
	 * and offset = bytes sent before, all with the same path; each is answered (value = bytes
	 * held), nothing is written before the last. value of the last: 1 written, 0 same as
	 * before. */
	FILES_WRITE_ATOMIC,
	/* path, bytes; the same way, after the present content. */
	FILES_APPEND,
	/* path; mode. The file is empty afterwards; value 1 = it was not there. Signal files,
	   `promote`. */
	FILES_CREATE_EMPTY,
	/* path. A file or symbolic link; value 1 = removed, 0 = was not there. */
	FILES_REMOVE,
	/* path; mode (0 = as the data directory's); parents too. arg: FILES_F_TEST_WRITE,
	   FILES_F_SKIP_EMPTY. value 1 = made. */
	FILES_MKDIR,
	/* from, to. arg: FILES_F_IF_ABSENT: only if `to` does not exist (value 0 then). Both
	   directories are synced. */
	FILES_RENAME,
	/* path. Answer: entries without "." and "..", each a letter (f file, d directory, l link, o
	 * other), the name and a zero; value = their number. Sorted by name. */
	FILES_LIST,
	/* any number of paths (links are followed). Answer: struct files_stat for each. */
	FILES_STAT,
	/* arg = timeline. Answer: array of struct history_row (common/model/cluster.h), ascending;
	 * value = mtime of the file in microseconds. FAILED with ENOENT when there is no such file.
	 */
	FILES_HISTORY,
	/* S. path. value = bytes allocated below it, not following links. */
	FILES_SIZE,
	/* S. Remove what is in the data directory, in the targets of its WAL and tablespace links,
	 * and the directory itself where that is allowed. What cannot be removed is renamed as by
	 * FILES_RENAME_FAILED; value 1 = that was done. REFUSED while a process of PostgreSQL runs
	 * in it. max_bytes: FILES_DIR_DISPOSABLE. */
	FILES_REMOVE_DATA_DIR,
	/* S. Rename the data directory and those link targets to <name>.failed, replacing older
	   ones. REFUSED as above. */
	FILES_RENAME_FAILED,
	/* S. path. Remove what is in the directory, keep it. */
	FILES_CLEAR_DIR,
	/* config_dir, names...: config_dir/name -> data_dir/name.backup. Missing ones are skipped;
	   value = copied. */
	FILES_BACKUP_CONFIGS,
	/* config_dir, names...: back, those that are missing; pg_ident.conf without a copy is made
	   empty. value = restored. */
	FILES_RESTORE_CONFIGS,
	/* names...: lines "name = ..." are taken out of postgresql.auto.conf; value = lines
	   removed. */
	FILES_AUTO_CONF_CLEAN,
	/* slot name, bytes: pg_replslot/<name>/state of a stopped server, replaced as a directory.
	 */
	FILES_REPL_SLOT_WRITE,
	/* Segments waiting to be archived: names (24 hexadecimal digits, may end in .partial)
	 * without ".ready", each with a zero, oldest first, at most arg (0 = FILES_ARCHIVE_MAX);
	 * value = how many there are. */
	FILES_ARCHIVE_LIST,
	/* name: <name>.ready becomes <name>.done. */
	FILES_ARCHIVE_DONE,
	/* arg = enum pg_mark (common/model/pgstate.h): remember, over every death, what is being
	 * done with the data directory; PG_MARK_NONE: nothing any more. max_bytes: the token of
	 * the directory whose data may go, or FILES_DIR_DISPOSABLE; 0 = any. Unless it is 0, a disk
	 * that is not mounted is REFUSED. mode: FILES_MARK_FOR_BASEBACKUP. value = the token. */
	FILES_MARK,
	/* directories...; arg = port. The lock files of the Unix sockets in them (".s.PGSQL.<port>
	 * .lock") that a postmaster of our data directory left when it was killed: PostgreSQL takes
	 * the number in such a file, once it is in use again, for a server that runs. Removed is
	 * only what names our data directory, and only while no process uses that; everything else
	 * is left alone. value = removed. FAILED, REFUSED: the first that could not be judged or
	 * removed; the others were. */
	FILES_CLEAR_SOCKET_LOCKS,
	/* S. Before a copy into a data directory that is empty: what an earlier one left outside of
	 * it. Strings: system identifier, configured WAL directory ("" = none), name of the
	 * cluster's directory in tablespace locations ("PG_15_202209061"), its locations... Removed
	 * is what a copy of ours was to fill, unless one has succeeded since. REFUSED: a server
	 * runs on it, or it is another cluster's. value = directories cleared. */
	FILES_CLEAR_LEFTOVERS,
	/* Strings: WAL directory ("" = none), that name ("" = not known), locations... Answer: a
	 * letter for the WAL directory and for each location ('=' empty or not there, '+' has files
	 * of others, '!' has WAL or that name already, '?' cannot be told). Those with '=' or '+'
	 * are remembered as filled by us; of a WAL directory with '+' its directory "pg_wal". If
	 * that has other files too, a digit gives the depth of the first "pg_wal" that is empty. */
	FILES_COPY_PLACES,
	/* Tablespaces that were copied into a directory "pgregent.copy" of their location move up.
	 * max_bytes = the token of the directory that pg_basebackup has filled, or 0. value = how
	 * many. */
	FILES_SETTLE_COPY,
	/* Answer: the directory that pg_wal leads to; nothing where it is no link, or where another
	 * server has it, too. */
	FILES_WAL_LINK,
	/* arg = timeline of the server, max_bytes = highest number that is taken: files for those
	 * that are missing in between (worker/programs/files/timelines.h). value = made. */
	FILES_TIMELINES_HOLD,
	/* arg = timeline: those that a promotion left which never came. max_bytes = 1: also those
	 * of a remote primary's restore. value = removed. */
	FILES_TIMELINES_DROP,
	/* bytes: struct files_wal_scan. Answer: the same struct, one slice of the WAL further. */
	FILES_WAL_SCAN,
	/* Answer: struct pg_space (common/model/disk_space.h). With arg = 1 an int64_t follows, the
	 * bytes in temporary files; a release before 0.4.0 does not send it. */
	FILES_SPACE,
	/* arg = timeline in pg_control, 0 = not known. Answer: struct files_wal_last. */
	FILES_WAL_LAST,
	/* FAILED: a volume is full, read-only or missing (worker/programs/files/storage_check.h).
	 */
	FILES_CHECK_STORAGE,
	/* S. Hide from pg_rewind what else is stored in the WAL directory and in the tablespace
	 * locations (worker/programs/files/rewind_dirs.h). */
	FILES_REWIND_BEGIN,
	/* S. Undo that. FILES_MARK and FILES_WAL_LINK do so too, in case this request is missed. */
	FILES_REWIND_END,
	/* Begins to write and sync a file on each volume (worker/programs/files/write_test.h). */
	FILES_WRITE_TEST_BEGIN,
	/* Answer: struct files_write_test. It does not wait for the end of the test. */
	FILES_WRITE_TEST_RESULT,
	/* Answer: the text of CHECKSUM_RECORD (worker/programs/files/data_record.h), if any. */
	FILES_CHECKSUM_RECORD,
	/* text; "" removes that record. So does FILES_MARK when the data is replaced. */
	FILES_SET_CHECKSUM_RECORD,
	/* bytes: a finished struct files_wal_scan. Answer: struct files_wal_written. */
	FILES_WAL_WRITTEN,
	/* As the two requests for the checksum record, for the LSN up to which the leader has lost
	   WAL. */
	FILES_RESET_RECORD,
	FILES_SET_RESET_RECORD,
	FILES_OP_COUNT,
};

#define FILES_READ_MAX	  (1024 * 1024)
#define FILES_WRITE_MAX	  (4 * 1024 * 1024)
#define FILES_ARCHIVE_MAX 1024
#define FILES_LIST_MAX	  65536 /* entries of one directory */
#define FILES_SOCKETS_MAX 64	/* directories of sockets; PostgreSQL listens on no more */

/* REFUSED unless the data directory is empty, or is marked as unfinished. */
#define FILES_DIR_DISPOSABLE	  (-1)
#define FILES_MARK_FOR_BASEBACKUP 1		/* the directory is created */
#define FILES_NOT_MOUNTED	  "not mounted" /* in the reason, if that is the cause */

enum files_flag {
	FILES_F_MORE = 1u << 0, /* WRITE_ATOMIC: another piece follows */
	FILES_F_IF_CHANGED =
		1u << 1, /* WRITE_ATOMIC: leave a file with this content and mode alone */
	FILES_F_IF_ABSENT = 1u << 2,  /* RENAME */
	FILES_F_TEST_WRITE = 1u << 3, /* MKDIR: prove that files can be made there */
	FILES_F_SKIP_EMPTY =
		1u << 4, /* MKDIR: not below a data directory that is empty or not there yet */
	FILES_F_PARTIAL = 1u << 5,  /* READ: the first max_bytes from offset on */
	FILES_F_FLEETING = 1u << 6, /* CREATE_EMPTY: only for the server that runs; nobody waits
				       for the disk */
};

struct files_stat {
	int64_t size;
	int64_t mtime_us; /* since 1970 */
	uint64_t inode;
	uint16_t mode;	   /* type and permission bits; 0 = not there */
	uint16_t own;	   /* 1 = the file belongs to the agent's user */
	int32_t sys_errno; /* why it could not be looked at; ENOENT = not there */
};
_Static_assert(sizeof(struct files_stat) == 32, "layout is the contract");

struct files_write_test {
	uint64_t inodes_free,
		inodes_total; /* of the volume with the fewest free ones; 0 = no limit */
	int32_t sys_errno;    /* 0 = all volumes have passed */
	uint32_t runs;
	char path[256]; /* that has failed, or is being tested */
	char inodes_path[256];
};
_Static_assert(sizeof(struct files_write_test) == 536, "layout is the contract");

/* Progress of the search for the end of a standby's WAL. */
struct files_wal_scan {
	uint64_t end;	       /* of the last valid record; the scan continues here */
	uint64_t last_start;   /* that record does not start before this LSN */
	uint32_t timeline;     /* that the standby is replaying */
	uint32_t end_timeline; /* of the last valid record; 0 = none was found yet */
	uint32_t segment_bytes;
	uint32_t finished; /* no valid record follows */
};
_Static_assert(sizeof(struct files_wal_scan) == 32, "layout is the contract");

/* The incomplete record after the end of a scan. A primary flushes and sends whole pages of a
 * record before it has written all of it. */
struct files_wal_written {
	uint64_t lsn;	     /* the end of its whole pages, or else that of the scan */
	uint64_t record_end; /* about where it would end; 0 = only its first page is there */
};
_Static_assert(sizeof(struct files_wal_written) == 16, "layout is the contract");

/* The last WAL in pg_wal, on the highest timeline that has a segment there. */
struct files_wal_last {
	uint64_t system_id;
	uint64_t end;	   /* of the last record */
	uint32_t timeline; /* 0 = there is no WAL */
	uint32_t pad;
};
_Static_assert(sizeof(struct files_wal_last) == 24, "layout is the contract");
