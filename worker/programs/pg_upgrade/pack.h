/* The pack: how a replica makes the leader's new data directory from its own old one. It describes
 * that directory before the first start. A head is followed by entries, each with its name, its
 * source and its data, and by the CRC-32C of all that. Physical replication needs the same byte
 * order on both ends, so the numbers are native. */
#pragma once
#include <stdint.h>

#define PACK_MAGIC "pgregent pack 1"

struct pack_head {
	char magic[16];
	uint64_t id, old_system_id, new_system_id;
	uint64_t old_checkpoint;
	char segment[32]; /* the WAL file with the first checkpoint of the new version */
};

enum pack_kind {
	PACK_DIRECTORY = 1,
	PACK_OUTSIDE,	/* pg_wal or a tablespace: each member has its own location */
	PACK_FILE_DATA, /* .stored bytes follow, and zeros fill the file up to .size */
	PACK_MAIN_FORK, /* the old file .source; WAL has reached its first .stored bytes */
	PACK_MAP_FORK,	/* the old file .source, if the replica has it */
};

struct pack_entry {
	uint32_t kind;
	uint16_t name_bytes, source_bytes; /* with their zeros */
	uint64_t size, stored;
};

/* The size of a relation file without the pages at its end that no WAL record has touched. */
uint64_t pack_logged_bytes(const char *path, uint64_t size);
