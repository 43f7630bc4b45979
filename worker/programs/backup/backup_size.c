/* See backup_size.h. Part of pgregent-backup. */
#include "worker/programs/backup/backup_size.h"

#include <dirent.h>
#include <glob.h>
#include <string.h>
#include <sys/param.h>

#include "worker/programs/step/step.h"

#define ARCHIVE_DEFAULT_S 60
#define ARCHIVE_S_PER_GB  10
#define ARCHIVE_MAX_S	  1500 /* below pgBackRest's timeouts for its other connections */

/* The server runs, so files and whole databases may vanish. files_walk() would fail then. */
static int64_t size_of_files(const char *path, int64_t since_s)
{
	int64_t bytes = 0;
	DIR *dir = opendir(path);
	if (dir == NULL)
		return 0;
	for (const struct dirent *e; (e = readdir(dir)) != NULL;) {
		struct stat st;
		if (e->d_name[0] >= '0' && e->d_name[0] <= '9' &&
			fstatat(dirfd(dir), e->d_name, &st, 0) == 0 && st.st_mtime >= since_s)
			bytes += st.st_size;
	}
	closedir(dir);
	return bytes;
}

static int64_t size_of_databases(const char *data_dir, const char *pattern, int64_t since_s)
{
	AUTO(buf) whole = BUF_INIT(3 * LIMIT_PATH);
	glob_t found = { 0 };
	int64_t bytes = 0;
	for (const char *c = data_dir; *c != '\0'; c++)
		buf_addf(&whole, "%s%c", strchr("*?[\\", *c) != NULL ? "\\" : "", *c);
	buf_addf(&whole, "/%s", pattern);
	if (glob(buf_str(&whole), GLOB_NOSORT, NULL, &found) == 0) {
		for (size_t i = 0; i < found.gl_pathc; i++)
			bytes += size_of_files(found.gl_pathv[i], since_s);
	}
	globfree(&found);
	return bytes;
}

int64_t backup_size_estimate(const char *data_dir, int64_t since_s)
{
	struct path spaces = path_of("pg_tblspc/[0-9]*/PG_%d_*/[0-9]*", data_major(data_dir));
	return size_of_databases(data_dir, "global", since_s) +
	       size_of_databases(data_dir, "base/[0-9]*", since_s) +
	       size_of_databases(data_dir, spaces.s, since_s);
}

/* A backup fails at its very end if its last WAL is not archived within this time. The archiver
 * shares the disk and the network with the backup, so it falls further behind in a longer one. */
int64_t backup_size_archive_timeout_s(int64_t bytes, const char *config_text)
{
	int64_t gb = bytes >> 30;
	if (gb == 0 || strstr(config_text, "\narchive-timeout=") != NULL)
		return 0;
	return MIN(ARCHIVE_DEFAULT_S + gb * ARCHIVE_S_PER_GB, ARCHIVE_MAX_S);
}
