/* pg_control. See pgcontrol.h. */
#include "worker/programs/files/pgcontrol.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "common/core/buf.h"
#include "common/core/wait.h"
#include "worker/programs/files/crc32c.h"

/* Offsets of ControlFileData up to PostgreSQL 18. PostgreSQL 17 put wal_level into a hole of the
 * checkpoint copy, 18 a flag behind the checksum version, which moves the CRC and nothing that is
 * read here. In 19 the checkpoint copy is longer, which moves all that follows it. */
enum {
	AT_SYSTEM_ID = 0,
	AT_VERSION = 8,
	AT_CATALOG = 12,
	AT_STATE = 16,
	AT_CHECKPOINT = 32,
	AT_REDO = 40,
	AT_TLI = 48,
	AT_MIN_RECOVERY = 136,
	AT_MIN_RECOVERY_TLI = 144,
	AT_WAL_LOG_HINTS = 176,
	AT_MAX_CONNECTIONS = 180,
	AT_MAX_WORKERS = 184,
	AT_MAX_WAL_SENDERS = 188,
	AT_MAX_PREPARED = 192,
	AT_MAX_LOCKS = 196,
};

static const struct layout {
	uint32_t version;
	size_t shift; /* of the fields from AT_MIN_RECOVERY on */
	size_t wal_segment_at, checksums_at, crc_at;
} layouts[] = {
	{ 1201, 0, 228, 252, 288 },
	{ 1300, 0, 228, 252, 288 }, /* 13 to 16 */
	{ 1700, 0, 228, 252, 288 },
	{ 1800, 0, 228, 252, 292 },
	{ 1905, 8, 240, 268, 308 },
};

#define READ_TRIES 5

/* Castagnoli, reflected. Bit by bit: it runs over 300 bytes, a table would not pay. */
static uint32_t u32(const unsigned char *p, size_t at)
{
	uint32_t v;
	memcpy(&v, p + at, sizeof(v));
	return v;
}

static uint64_t u64(const unsigned char *p, size_t at)
{
	uint64_t v;
	memcpy(&v, p + at, sizeof(v));
	return v;
}

static const struct layout *layout_peek(uint32_t version)
{
	for (size_t i = 0; i < ARRAY_LEN(layouts); i++) {
		if (layouts[i].version == version)
			return &layouts[i];
	}
	return NULL;
}

void pgcontrol_parse(const void *bytes, size_t len, struct pg_control *out)
{
	const unsigned char *p = bytes;
	int64_t read_at_ms = out->read_at_ms;
	memset(out, 0, sizeof(*out));
	out->read_at_ms = read_at_ms;
	out->fault = PG_CONTROL_SHORT;
	if (len < AT_VERSION + sizeof(uint32_t))
		return;
	/* These two stand at the same place in every version. */
	out->system_id = u64(p, AT_SYSTEM_ID);
	out->control_version = u32(p, AT_VERSION);
	const struct layout *layout = layout_peek(out->control_version);
	out->fault = PG_CONTROL_VERSION_UNKNOWN;
	if (layout == NULL)
		return;
	size_t crc_at = layout->crc_at;
	out->fault = PG_CONTROL_SHORT;
	if (len < crc_at + sizeof(uint32_t))
		return;
	out->fault = PG_CONTROL_CRC;
	if (crc32c(0, p, crc_at) != u32(p, crc_at) || u32(p, AT_STATE) > PG_DB_IN_PRODUCTION)
		return;
	out->state = (enum pg_db_state)u32(p, AT_STATE);
	out->checkpoint_lsn = u64(p, AT_CHECKPOINT);
	out->checkpoint_redo = u64(p, AT_REDO);
	out->checkpoint_tli = u32(p, AT_TLI);
	out->wal_segment_size = u32(p, layout->wal_segment_at);
	out->checksum_version = u32(p, layout->checksums_at);
	p += layout->shift;
	out->min_recovery_lsn = u64(p, AT_MIN_RECOVERY);
	out->min_recovery_tli = u32(p, AT_MIN_RECOVERY_TLI);
	out->wal_log_hints = p[AT_WAL_LOG_HINTS] != 0;
	out->max_connections = (int32_t)u32(p, AT_MAX_CONNECTIONS);
	out->max_worker_processes = (int32_t)u32(p, AT_MAX_WORKERS);
	out->max_wal_senders = (int32_t)u32(p, AT_MAX_WAL_SENDERS);
	out->max_prepared_xacts = (int32_t)u32(p, AT_MAX_PREPARED);
	out->max_locks_per_xact = (int32_t)u32(p, AT_MAX_LOCKS);
	out->fault = PG_CONTROL_GOOD;
	out->valid = true;
}

static void read_once(int dir_fd, struct pg_control *out)
{
	unsigned char bytes[512]; /* the used part lies in the first sector */
	AUTO_FD fd = openat(dir_fd, "global/pg_control", O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0) {
		out->fault = errno == ENOENT || errno == ENOTDIR ? PG_CONTROL_ABSENT
								 : PG_CONTROL_UNREADABLE;
		return;
	}
	ssize_t n;
	do
		n = pread(fd, bytes, sizeof(bytes), 0);
	while (n < 0 && errno == EINTR);
	if (n < 0) {
		out->fault = PG_CONTROL_UNREADABLE;
		return;
	}
	pgcontrol_parse(bytes, (size_t)n, out);
}

void pgcontrol_read(int dir_fd, struct pg_control *out)
{
	int64_t read_at_ms = out->read_at_ms;
	for (int i = 0; i < READ_TRIES; i++) {
		memset(out, 0, sizeof(*out));
		out->read_at_ms = read_at_ms;
		read_once(dir_fd, out);
		if (out->fault != PG_CONTROL_CRC && out->fault != PG_CONTROL_SHORT)
			return;
		/* The server writes the file in place, and no lock of its is open to us: it takes
		 * microseconds. */
		wait_sleep(1);
	}
}

uint32_t pgcontrol_catalog(int dir_fd)
{
	unsigned char bytes[16];
	AUTO_FD fd = openat(dir_fd, "global/pg_control", O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0 || pread(fd, bytes, sizeof(bytes), 0) != (ssize_t)sizeof(bytes))
		return 0;
	return u32(bytes, AT_CATALOG);
}
