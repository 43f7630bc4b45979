/* Queries about a restore and about the backup schedule, for other modules. Pure. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"

extern const struct op_kind restore_kind;

struct restore restore_next_value(
	const struct restore *now, const struct restore_facts *f, const struct ha_action *a);
bool restore_needs_leader(const struct restore *r); /* only the leader may write this value */

bool restore_dir_is_empty(const struct pg_files *f);
/* Whether this member has the copy of the last restore that reached the phase "restored". */
bool restore_has_copy(const struct ha_view *v, const struct restore *r);
/* Whether this member is taking a base backup that began after that restore. */
bool restore_clones(const struct ha_view *v, const struct restore *r);
/* Whether this member's data directory is from before or after that restore. */
enum restore_part restore_data_part(const struct ha_view *v, const struct restore *r);

enum restore_part restore_part_of(const struct ha_view *v);
/* Whether the restore keeps this member from serving or from leading. */
bool restore_holds_back(const struct ha_view *v);
/* Writes why a restore cannot start or switch to the restored data, or "" if it can. */
void restore_obstacle(
	const struct cluster *c, const struct settings *set, char out[static OP_TEXT_BYTES]);

/* All times are wall-clock seconds. */
struct backup_schedule {
	int64_t interval_s, full_interval_s, start_s;
};
bool backup_due(const struct backup_schedule *b, int64_t last_start_s, int64_t now_s);
/* The next backup is a full one, unless the last full one began after this time. */
int64_t backup_full_if_before(const struct backup_schedule *b, int64_t now_s);
