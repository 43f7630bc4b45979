/* How far a process has come with its work, from /proc. Nothing here reads the data directory or
 * the memory of a process, so a stalled disk cannot block the caller. Worker process. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

int64_t process_written_bytes(pid_t pid); /* -1: cannot be read */
/* The LSN at which the oldest WAL segment begins that this process or one of its children has open.
 * Before a server accepts connections, that is the segment that it replays. 0: there is none. */
uint64_t process_open_wal(pid_t pid, uint32_t segment_bytes);
/* The same for one path. 0: it is no segment in pg_wal. */
uint64_t process_lsn_of_path(const char *path, uint32_t segment_bytes);
