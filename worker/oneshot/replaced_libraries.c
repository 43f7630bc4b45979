/* See replaced_libraries.h. */
#include "worker/oneshot/replaced_libraries.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/core/utf8.h"

#define DELETED " (deleted)\n"

/* Shared memory is listed as deleted too, but has no code. Our own programs are left out, because
 * the package replaces them in the running agent. */
static bool is_replaced_code(const char *line, const char *path)
{
	const char *rights = strchr(line, ' ');
	return path != NULL && str_ends(path, DELETED) && str_starts(rights, " r-xp") &&
	       !str_starts(path, "/memfd:") && !str_starts(strrchr(path, '/'), "/pgregent");
}

static json_t *find_in_process(long pid)
{
	char name[64];
	AUTO_FREE char *line = NULL;
	size_t room = 0;
	json_t *found = NULL;
	snprintf(name, sizeof(name), "/proc/%ld/maps", pid);
	FILE *maps = fopen(name, "re");
	while (maps != NULL && found == NULL && getline(&line, &room, maps) > 0) {
		char *path = strchr(line, '/');
		if (!is_replaced_code(line, path))
			continue;
		path[strlen(path) - strlen(DELETED)] = '\0';
		utf8_repair(path, '?');
		found = json_string(path);
	}
	if (maps != NULL)
		fclose(maps);
	return found;
}

json_t *replaced_library_find(void)
{
	char name[64];
	AUTO_FREE char *word = NULL;
	size_t room = 0;
	long supervisor = getppid();
	json_t *found = find_in_process(supervisor);
	snprintf(name, sizeof(name), "/proc/%ld/task/%ld/children", supervisor, supervisor);
	FILE *children = fopen(name, "re");
	while (children != NULL && found == NULL && getdelim(&word, &room, ' ', children) > 0)
		found = find_in_process(strtol(word, NULL, 10));
	if (children != NULL)
		fclose(children);
	return found;
}
