/* See dir_identity.h. */
#include "worker/programs/files/dir_identity.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "common/core/hash.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "worker/programs/files/mounts.h"

/* All zero if the path leads to nothing. born_us is also 0 if the file system does not store it. */
struct inode {
	dev_t device;
	uint64_t number;
	int64_t born_us, changed_us;
};

static int64_t microseconds(struct statx_timestamp t)
{
	return t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

static struct inode inode_at(const char *path)
{
	struct statx sx;
	struct stat st;
	if (stat(path, &st) < 0)
		return (struct inode){ 0 };
	/* An older seccomp profile forbids statx(). */
	bool has_birth =
		statx(AT_FDCWD, path, 0, STATX_BTIME, &sx) == 0 && (sx.stx_mask & STATX_BTIME) != 0;
	return (struct inode){ .device = st.st_dev,
		.number = st.st_ino,
		.born_us = has_birth ? microseconds(sx.stx_btime) : 0,
		.changed_us = (int64_t)st.st_ctim.tv_sec * 1000000 + st.st_ctim.tv_nsec / 1000 };
}

/* If the parent is missing too, its number is 0, and its change time is that of the nearest
 * directory above it. */
static struct inode parent_of(const char *path)
{
	char other[LIMIT_PATH + 4];
	snprintf(other, sizeof(other), "%s/..", path);
	struct inode parent = inode_at(other);
	if (parent.number != 0)
		return parent;
	snprintf(other, sizeof(other), "%s", path);
	char *above = dirname(other);
	parent = inode_at(above);
	while (parent.changed_us == 0 && strlen(above) > 1) {
		above = dirname(above);
		parent.changed_us = inode_at(above).changed_us;
	}
	return parent;
}

int64_t dir_identity_token(const char *path)
{
	char text[DIR_IDENTITY_TEXT_BYTES];
	struct inode dir = inode_at(path);
	snprintf(text, sizeof(text), "%ju %" PRIu64 " %" PRId64, (uintmax_t)dir.device, dir.number,
		dir.born_us);
	return (int64_t)(hash_add_str(HASH_START, text) >> 1) | 1;
}

const char *dir_identity_describe(const char *path, char out[static DIR_IDENTITY_TEXT_BYTES])
{
	struct inode dir = inode_at(path);
	snprintf(out, DIR_IDENTITY_TEXT_BYTES, "device=%u:%u inode=%" PRIu64, major(dir.device),
		minor(dir.device), dir.number);
	return out;
}

enum err_code dir_identity_check(const char *path, int64_t token, struct err *err)
{
	char identity[DIR_IDENTITY_TEXT_BYTES];
	if (token == 0 || dir_identity_token(path) == token)
		return ERR_OK;
	return err_set(err, ERR_STATE, 0,
		"another directory was mounted or moved to %s meanwhile, and is kept (%s)", path,
		dir_identity_describe(path, identity));
}

/* The parent's change time is a reading of the file system's own clock, which on NFS is not ours.
 * Whatever is created in the parent later is not born before it. */
void dir_claim_format(const char *path, struct buf *out)
{
	struct inode dir = inode_at(path), parent = parent_of(path);
	buf_addf(out, "%" PRIu64 " %" PRId64 " %" PRIu64 " %" PRId64, dir.number, dir.born_us,
		parent.number, parent.changed_us);
}

bool dir_claim_covers(const char *claim, const char *path)
{
	struct inode claimed, claimed_parent, dir = inode_at(path);
	if (dir.number == 0)
		return true;
	if (sscanf(claim, "%" SCNu64 " %" SCNd64 " %" SCNu64 " %" SCNd64, &claimed.number,
		    &claimed.born_us, &claimed_parent.number, &claimed_parent.changed_us) != 4)
		return false;
	/* A volume may be mounted elsewhere next time. Only its birth time tells it from another
	 * one, because the top directories of all volumes may have the same inode number. */
	if (dir.number == claimed.number && dir.born_us == claimed.born_us)
		return true;
	if (mounts_is_mount_point(path))
		return false;
	bool same_parent = parent_of(path).number == claimed_parent.number;
	if (dir.born_us == 0)
		return same_parent;
	return (same_parent || claimed_parent.number == 0) &&
	       dir.born_us >= claimed_parent.changed_us;
}
