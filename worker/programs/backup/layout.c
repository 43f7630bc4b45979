/* Whether the data directory can be renamed, as a restore and a major upgrade need it, and what
 * becomes of the old data of a member on which it cannot. Part of pgregent-backup. */
#include <errno.h>
#include <mntent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "worker/programs/backup/backup.h"

/* The list of mounts also has a bind mount within one file system, which st_dev does not show. */
static struct path mount_obstacle(const struct job *j)
{
	struct path found = { "" }, below = path_of("%s/", j->data.s);
	FILE *mounts = setmntent("/proc/self/mounts", "re");
	if (mounts == NULL)
		fail("could not read /proc/self/mounts: %m");
	for (const struct mntent *m; found.s[0] == '\0' && (m = getmntent(mounts)) != NULL;) {
		if (str_eq(m->mnt_dir, j->data.s))
			found = path_of("the data directory %s is a mount point", j->data.s);
		else if (str_starts(m->mnt_dir, below.s))
			found = path_of(
				"%s is a mount point inside the data directory", m->mnt_dir);
	}
	endmntent(mounts);
	return found;
}

struct path layout_obstacle(const struct job *j)
{
	struct path found = mount_obstacle(j), parent = path_of("%s", j->data.s);
	struct stat data, above;
	char *slash = strrchr(parent.s, '/');
	slash[slash == parent.s] = '\0';
	if (found.s[0] != '\0')
		return found;
	if (access(parent.s, W_OK) < 0 || stat(parent.s, &above) < 0)
		return path_of("could not write to %s, the parent of the data directory: %s",
			parent.s, strerror(errno));
	if (stat(j->data.s, &data) == 0 && data.st_dev != above.st_dev)
		return path_of("the data directory %s is a mount point", j->data.s);
	return found;
}

void step_layout(struct job *j)
{
	respond_with(j, LAYOUT_FIELD_OBSTACLE, text_json(layout_obstacle(j).s));
}

static bool has_wal_after(const struct job *j, int64_t timeline)
{
	json_auto_t *names = files_list(path_of("%s/pg_wal", j->data.s).s);
	struct path own = path_of("%08X", (uint32_t)timeline);
	json_t *entry;
	size_t i;
	json_array_foreach(names, i, entry)
	{
		const char *name = json_string_value(entry);
		if (strspn(name, "0123456789ABCDEF") == 24 && strncmp(name, own.s, 8) > 0)
			return true;
	}
	return false;
}

bool layout_data_is_archived(const struct job *j)
{
	static struct lineage l; /* large */
	struct pg_control k = data_control(j->data.s);
	int64_t timeline = pg_control_timeline(&k);
	struct repo r;
	if (!k.valid || request_text(j, BACKUP_REQUEST_OWN_CONFIG)[0] == '\0' ||
		has_wal_after(j, timeline) ||
		!repo_open(
			j, BACKUP_REQUEST_OWN, request_text(j, BACKUP_REQUEST_SYSTEM_ID), 0, &r) ||
		!lineage_read(&r, timeline, &l))
		return false;
	struct segment last = repo_last_segment(&r, timeline);
	struct backup b = plan_backup(&r, &l, NULL, false);
	struct wal_place gap = { b.timeline, b.stop_lsn };
	/* pg_wal has all WAL since the last checkpoint began, so no later commit can be overlooked.
	 */
	return b.json != NULL && !timelines_gap(&r, &l, &gap) && last.lsn != 0 &&
	       k.checkpoint_redo < last.lsn + r.segment_size &&
	       stop_first_unarchived_us(&r, &l, last) == INT64_MAX;
}
