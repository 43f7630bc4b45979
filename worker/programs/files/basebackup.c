/* See basebackup.h. */
#include "worker/programs/files/basebackup.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/log.h"
#include "common/core/str.h"

#define PGDATA_OPTION	 "--pgdata="
#define EXIT_NOT_STARTED 127

/* The path has the process ID and not "self", so that it also works in a script's children. */
static void pin_directory(char **option)
{
	static char pinned[80];
	char pid[24] = "";
	const char *path = *option + strlen(PGDATA_OPTION);
	int dir = open(path, O_RDONLY | O_DIRECTORY);
	if (dir >= 0 && readlink("/proc/self", pid, sizeof(pid) - 1) > 0 &&
		str_format(pinned, sizeof(pinned), PGDATA_OPTION "/proc/%s/fd/%d", pid, dir))
		*option = pinned;
}

int basebackup_main(char **argv)
{
	for (char **arg = argv + 1; *arg != NULL; arg++) {
		if (str_starts(*arg, PGDATA_OPTION))
			pin_directory(arg);
	}
	execvp(argv[0], argv);
	fprintf(stderr, "could not execute %s: %m\n", argv[0]);
	return EXIT_NOT_STARTED;
}

void basebackup_adopt_mode(const char *data_dir)
{
	struct stat top, below;
	AUTO_FD dir = open(data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0 || fstat(dir, &top) < 0 || fstatat(dir, "global", &below, 0) < 0)
		return;
	mode_t missing = below.st_mode & ~top.st_mode & (S_IRGRP | S_IXGRP);
	if (missing != 0 && fchmod(dir, (top.st_mode & ALLPERMS) | missing) < 0)
		log_warning("could not give the group access to %s: %m", data_dir);
}
