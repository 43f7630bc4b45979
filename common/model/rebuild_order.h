/* What pgregentctl reinit --from-remote writes to the dynamic configuration:
 *
 *   standby_cluster.rebuild: {system_id, timeline, lsn, at, first, replaces}
 *   major_versions: {SYSTEM_ID: MAJOR}
 *
 * The order stays for members that are down, and ends with the section at a promotion. The versions
 * outlast it, because postgresql.bin_dir may still name the programs of the old data. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"
#include "common/core/str.h"

#define REBUILD_KEY	    "rebuild"
#define MAJOR_VERSIONS_KEY  "major_versions"
#define REBUILD_SYSTEMS_MAX 8

struct rebuild_order {
	/* The remote primary at the time of the order; "" = there is no order. */
	char system_id[32];
	int64_t timeline;
	uint64_t lsn;
	int64_t at_s;		/* since 1970 */
	char first[LIMIT_NAME]; /* the member that copies the remote primary */
	/* The other database systems whose data may be deleted. */
	char replaces[REBUILD_SYSTEMS_MAX][32];
};

static inline bool rebuild_is_before(const struct rebuild_order *o, int64_t timeline, uint64_t lsn)
{
	return timeline != o->timeline ? timeline < o->timeline : lsn < o->lsn;
}

static inline bool rebuild_replaces(const struct rebuild_order *o, const char *system_id)
{
	for (unsigned i = 0; system_id[0] != '\0' && i < REBUILD_SYSTEMS_MAX; i++) {
		if (str_eq(o->replaces[i], system_id))
			return !str_eq(o->system_id, system_id);
	}
	return false;
}

struct system_major {
	char system_id[32];
	int32_t major;
};
