/* See syncfs.h. */
#include "worker/postgres/config/syncfs.h"

#include <stdio.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "common/core/str.h"

bool syncfs_tells(void)
{
	static int known; /* 1 = yes, -1 = no */
	struct utsname u;
	unsigned major = 0, minor = 0;
	if (known == 0) {
		bool read = uname(&u) == 0 && sscanf(u.release, "%u.%u", &major, &minor) == 2;
		known = read && (major > 5 || (major == 5 && minor >= 8)) ? 1 : -1;
	}
	return known > 0;
}

bool syncfs_program(char *out, size_t len)
{
	ssize_t n = readlink("/proc/self/exe", out, len - 1);
	if (n < 0)
		return false;
	out[n] = '\0';
	char *slash = strrchr(out, '/');
	if (slash == NULL)
		return false;
	return str_copy(slash + 1, len - (size_t)(slash + 1 - out), "pgregent-files");
}
