/* See disk_space.h. Pure. */
#include "common/model/disk_space.h"

/* For configuration files, status files, and relations that grow during a short replay. */
#define DATA_MARGIN_BYTES (16 * SPACE_MB)

bool space_is_short(
	const struct pg_space *space, const struct space_need *need, struct space_shortage *out)
{
	int64_t wal_bytes = need->wal_bytes + (space->same_volume ? need->data_bytes : 0);
	if (space->wal_total == 0)
		return false;
	if (space->wal_free < wal_bytes)
		*out = (struct space_shortage){ "WAL", space->wal_free, wal_bytes };
	else if (!space->same_volume && space->data_free < need->data_bytes)
		*out = (struct space_shortage){ "data", space->data_free, need->data_bytes };
	else
		return false;
	return true;
}

struct space_need space_need_of_recovery(const struct pg_space *space)
{
	int64_t wal_bytes = SPACE_CHECKPOINT_SEGMENTS * space->segment_bytes - space->wal_recycled;
	return (struct space_need){ wal_bytes > 0 ? wal_bytes : 0, DATA_MARGIN_BYTES };
}

struct space_need space_need_of_rewind(
	const struct pg_space *space, int64_t missing_segments, int64_t data_growth_bytes)
{
	return (struct space_need){ .wal_bytes = (missing_segments + SPACE_CHECKPOINT_SEGMENTS) *
						 space->segment_bytes,
		.data_bytes = data_growth_bytes + DATA_MARGIN_BYTES };
}
