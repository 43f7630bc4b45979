/* See disk_space.h. Files process. It changes nothing. */
#include "worker/programs/files/disk_space.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/core/str.h"
#include "worker/programs/files/pgcontrol.h"

#define NAME_LEN	    24
#define PAGE_ADDRESS_OFFSET 8	  /* of xlp_pageaddr in a WAL page header */
#define STATUS_FILES_MAX    65536 /* that are looked at in archive_status */
#define TEMPORARY_FILES_MAX 4096  /* that are added up; each can hold 1 GB */

struct segments {
	int dir;
	uint32_t timeline;
	uint64_t bytes;
};

enum segment_state { SEGMENT_ABSENT, SEGMENT_USED, SEGMENT_RECYCLED };

/* A recycled segment still begins with the address of its former life, a new one with zeros. */
static enum segment_state segment_state(const struct segments *s, uint64_t number)
{
	char name[NAME_LEN + 1];
	uint64_t per_id = UINT64_C(0x100000000) / s->bytes, address;
	snprintf(name, sizeof(name), "%08X%08X%08X", s->timeline, (uint32_t)(number / per_id),
		(uint32_t)(number % per_id));
	AUTO_FD fd = openat(s->dir, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0 || pread(fd, &address, sizeof(address), PAGE_ADDRESS_OFFSET) != sizeof(address))
		return SEGMENT_ABSENT;
	return address == number * s->bytes ? SEGMENT_USED : SEGMENT_RECYCLED;
}

/* Recycled segments follow the one in use without a gap, so a binary search finds the first. If no
 * segment in use precedes them, the headers cannot be read (encryption), and none is counted. */
static uint64_t count_recycled(const struct segments *s, uint64_t last)
{
	uint64_t low = 0, high = last;
	if (segment_state(s, last) != SEGMENT_RECYCLED)
		return 0;
	while (high - low > 1) {
		uint64_t middle = low + (high - low) / 2;
		if (segment_state(s, middle) == SEGMENT_RECYCLED)
			high = middle;
		else
			low = middle;
	}
	return segment_state(s, low) == SEGMENT_USED ? last - low : 0;
}

static DIR *open_dir(int parent, const char *name)
{
	int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = fd >= 0 ? fdopendir(fd) : NULL;
	if (dir == NULL && fd >= 0)
		close(fd);
	return dir;
}

static void measure_segments(int wal, struct pg_space *out)
{
	char last[NAME_LEN + 1] = "";
	DIR *dir = open_dir(wal, ".");
	if (dir == NULL)
		return;
	for (struct dirent *e; (e = readdir(dir)) != NULL;) {
		if (strspn(e->d_name, "0123456789ABCDEF") == NAME_LEN &&
			e->d_name[NAME_LEN] == '\0' && strcmp(e->d_name, last) > 0)
			memcpy(last, e->d_name, sizeof(last));
	}
	closedir(dir);
	struct segments s = { .dir = wal, .bytes = (uint64_t)out->segment_bytes };
	uint32_t id, offset;
	if (sscanf(last, "%8" SCNx32 "%8" SCNx32 "%8" SCNx32, &s.timeline, &id, &offset) != 3)
		return;
	uint64_t number = id * (UINT64_C(0x100000000) / s.bytes) + offset;
	out->wal_recycled = (int64_t)(count_recycled(&s, number) * s.bytes);
}

static uint32_t count_unarchived(int wal)
{
	uint32_t count = 0;
	DIR *dir = open_dir(wal, "archive_status");
	if (dir == NULL)
		return 0;
	struct dirent *e;
	for (unsigned i = 0; i < STATUS_FILES_MAX && (e = readdir(dir)) != NULL; i++)
		count += str_ends(e->d_name, ".ready");
	closedir(dir);
	return count;
}

static int64_t segment_bytes(int data)
{
	struct pg_control control = { 0 };
	pgcontrol_read(data, &control);
	int64_t bytes = control.valid ? control.wal_segment_size : 0;
	return bytes >= SPACE_MB && bytes <= 1024 * SPACE_MB ? bytes : 16 * SPACE_MB;
}

enum err_code disk_space_measure(const struct fs *fs, struct pg_space *out, struct err *err)
{
	struct statvfs data_fs, wal_fs;
	struct stat data_st, wal_st;
	AUTO_FD data = open(fs->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (data < 0 || fstatvfs(data, &data_fs) < 0 || fstat(data, &data_st) < 0)
		return err_set(err, ERR_SYS, errno, "free space of %s", fs->data_dir);
	AUTO_FD wal = openat(data, "pg_wal", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (wal < 0 || fstatvfs(wal, &wal_fs) < 0 || fstat(wal, &wal_st) < 0)
		return err_set(err, ERR_SYS, errno, "free space of %s/pg_wal", fs->data_dir);
	/* f_bavail leaves out the blocks that are reserved for root. */
	*out = (struct pg_space){ .wal_free = (int64_t)(wal_fs.f_bavail * wal_fs.f_frsize),
		.wal_total = (int64_t)(wal_fs.f_blocks * wal_fs.f_frsize),
		.data_free = (int64_t)(data_fs.f_bavail * data_fs.f_frsize),
		.segment_bytes = segment_bytes(data),
		.unarchived = count_unarchived(wal),
		.same_volume = data_st.st_dev == wal_st.st_dev };
	measure_segments(wal, out);
	return ERR_OK;
}

/* *left: how many more entries may be read. Closes dir, which may be NULL. */
static int64_t bytes_of_files(DIR *dir, unsigned *left)
{
	int64_t bytes = 0;
	struct stat st;
	for (struct dirent *e; dir != NULL && *left > 0 && (e = readdir(dir)) != NULL; --*left) {
		if (fstatat(dirfd(dir), e->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
			S_ISREG(st.st_mode))
			bytes += (int64_t)st.st_blocks * 512;
	}
	if (dir != NULL)
		closedir(dir);
	return bytes;
}

/* The files that the processes of a parallel query share are in a directory of their own. */
int64_t disk_space_temporary(const struct fs *fs)
{
	unsigned left = TEMPORARY_FILES_MAX;
	AUTO_FD data = open(fs->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = data >= 0 ? open_dir(data, "base/pgsql_tmp") : NULL;
	if (dir == NULL)
		return 0;
	int64_t bytes = bytes_of_files(open_dir(dirfd(dir), "."), &left);
	for (struct dirent *e; left > 0 && (e = readdir(dir)) != NULL;) {
		if (str_ends(e->d_name, "fileset"))
			bytes += bytes_of_files(open_dir(dirfd(dir), e->d_name), &left);
	}
	closedir(dir);
	return bytes;
}
