/* See process_work.h. Worker process. */
#include "worker/postgres/process_work.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/limits.h"
#include "worker/postgres/process_state.h"

#define SEGMENT_NAME_LEN 24
#define DESCRIPTORS_MAX	 4096 /* read in one search; max_files_per_process is 1000 by default */

int64_t process_written_bytes(pid_t pid)
{
	static const char key[] = "wchar: ";
	char text[512];
	const char *p = process_read(pid, "io", text, sizeof(text)) ? strstr(text, key) : NULL;
	return p != NULL ? strtoll(p + strlen(key), NULL, 10) : -1;
}

uint64_t process_lsn_of_path(const char *path, uint32_t segment_bytes)
{
	/* pg_wal may be a link to a directory of any name. */
	const char *slash = strrchr(path, '/');
	uint32_t high, low;
	if (slash == NULL || strlen(slash + 1) != SEGMENT_NAME_LEN ||
		strspn(slash + 1, "0123456789ABCDEF") != SEGMENT_NAME_LEN ||
		sscanf(slash + 9, "%8" SCNx32 "%8" SCNx32, &high, &low) != 2)
		return 0;
	return ((uint64_t)high << 32) + (uint64_t)low * segment_bytes;
}

struct search {
	uint32_t segment_bytes;
	unsigned descriptors;
	uint64_t oldest_lsn;
};

static void search_process(pid_t pid, void *arg)
{
	struct search *s = arg;
	char path[LIMIT_PATH + 64];
	snprintf(path, sizeof(path), "/proc/%d/fd", (int)pid);
	DIR *dir = s->descriptors < DESCRIPTORS_MAX ? opendir(path) : NULL;
	if (dir == NULL)
		return;
	struct dirent *e;
	while (s->descriptors++ < DESCRIPTORS_MAX && (e = readdir(dir)) != NULL) {
		ssize_t n = readlinkat(dirfd(dir), e->d_name, path, sizeof(path) - 1);
		path[n > 0 ? n : 0] = '\0';
		uint64_t lsn = process_lsn_of_path(path, s->segment_bytes);
		if (lsn != 0 && (s->oldest_lsn == 0 || lsn < s->oldest_lsn))
			s->oldest_lsn = lsn;
	}
	closedir(dir);
}

uint64_t process_open_wal(pid_t pid, uint32_t segment_bytes)
{
	struct search s = { .segment_bytes = segment_bytes };
	search_process(pid, &s);
	(void)process_each_child(pid, search_process, &s);
	return s.oldest_lsn;
}
