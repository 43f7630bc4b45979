/* Disk space of the local PostgreSQL, as pgregent-files measures it, and what an operation needs of
 * it. Plain values, in bytes. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#define SPACE_MB (INT64_C(1024) * 1024)
/* A shutdown or a crash recovery may begin a segment for its checkpoint, and one more by the
 * segment switch that archiving asks for. */
#define SPACE_CHECKPOINT_SEGMENTS 2

/* The answer to FILES_SPACE. */
struct pg_space {
	int64_t wal_free, wal_total; /* of the file system of pg_wal; a total of 0 = not known */
	int64_t wal_recycled;	     /* in segments that PostgreSQL keeps for future WAL */
	int64_t data_free;	     /* of the file system of the data directory */
	int64_t segment_bytes;
	uint32_t unarchived;  /* .ready files; the count stops at a limit */
	uint32_t same_volume; /* pg_wal and the data directory share their free space */
};
_Static_assert(sizeof(struct pg_space) == 48, "layout is the contract");

/* What an operation will add to pg_wal and to the rest of the data directory. */
struct space_need {
	int64_t wal_bytes, data_bytes;
};

struct space_shortage {
	const char *volume; /* "WAL" or "data" */
	int64_t free_bytes, needed_bytes;
};

/* How much WAL can still be written. */
static inline int64_t space_wal_room(const struct pg_space *space)
{
	return space->wal_free + space->wal_recycled;
}

/* True: a volume is too full, and out says which. Space that is not known is taken for enough. */
bool space_is_short(
	const struct pg_space *space, const struct space_need *need, struct space_shortage *out);
struct space_need space_need_of_recovery(const struct pg_space *space);
/* pg_rewind copies the source's segments before it removes the local ones. */
struct space_need space_need_of_rewind(
	const struct pg_space *space, int64_t missing_segments, int64_t data_growth_bytes);
