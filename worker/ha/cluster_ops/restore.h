/* Queries about a restore and about the backup schedule, for other modules. Pure. */
#pragma once
#include "worker/ha/cluster_ops/tracker.h"

extern const struct op_kind restore_kind;

struct restore restore_next_value(
	const struct restore *now, const struct restore_facts *f, const struct ha_action *a);
bool restore_needs_leader(const struct restore *r); /* whether only the leader may write r */

bool restore_dir_is_empty(const struct pg_files *f);
/* Whether this member has a restored copy ready beside its data directory, made by the last restore
 * that reached the phase "restored" (r->data_id). */
bool restore_has_copy(const struct ha_view *v, const struct restore *r);
/* Whether this member is being cloned, and no restore has completed since the clone began. */
bool restore_clones(const struct ha_view *v, const struct restore *r);
/* Classifies this member's data relative to the last restore that reached the phase "restored":
 * - RESTORE_PART_OLD: the restored data is not in place yet.
 * - RESTORE_PART_NEW: the data need not be replaced.
 * - RESTORE_PART_CLONING: a base backup is running or needed.
 * - RESTORE_PART_NONE: the state of the data is not known yet. */
enum restore_part restore_data_part(const struct ha_view *v, const struct restore *r);

enum restore_part restore_part_of(const struct ha_view *v);
/* Whether a restore prevents this member from serving clients or becoming leader. */
bool restore_holds_back(const struct ha_view *v);
/* Writes why a restore cannot start or switch to the restored data, or "" if it can. */
void restore_obstacle(
	const struct cluster *c, const struct settings *set, char out[static OP_TEXT_BYTES]);

/* Backups are due start_s seconds after midnight UTC, plus any multiple of interval_s. */
struct backup_schedule {
	int64_t interval_s, full_interval_s, start_s;
};
bool backup_due(const struct backup_schedule *b, int64_t last_start_s, int64_t now_s);
/* Returns a cutoff time. The next backup is full unless a full backup began after that time. */
int64_t backup_full_if_before(const struct backup_schedule *b, int64_t now_s);
