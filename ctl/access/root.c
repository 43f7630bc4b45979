/* See root.h. */
#include "ctl/access/root.h"

#include <errno.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/terminal/fail.h"

static bool has_left, has_left_directory;

void root_leave(void)
{
	if (!root_has_started_us() || has_left)
		return;
	if (!root_give_up())
		fail("Could not switch to the agent's user: %m");
	has_left = true;
	/* libpq looks for its default files there, and fails if it may not. A file of services
	 * there could add any parameter. */
	const struct passwd *entry = getpwuid(getuid());
	if (setenv("HOME", entry != NULL ? entry->pw_dir : "/", 1) < 0 || unsetenv("PGSERVICE") < 0)
		fail("Could not set HOME: %m");
}

void root_guard_libpq(const char *const *keys, const char *const *values)
{
	if (!root_has_started_us() || root_is_in_scope())
		return;
	for (unsigned i = 0; keys[i] != NULL; i++) {
		/* Even with the user's IDs, that library could type into root's terminal. */
		if (str_eq(keys[i], "sslkey") && values[i] != NULL &&
			strchr(values[i], ':') != NULL)
			fail("An sslkey in postgresql.authentication has a colon, so libpq would load it as a library. Check that setting; root must not use it");
	}
	root_leave();
}

/* Root's other variables may hold secrets, and name files that only root can use. HOME is
 * already the user's. */
static bool is_harmless(const char *entry)
{
	static const char *const beginnings[] = { "HOME=", "PATH=", "TERM=", "COLUMNS=", "LANG=",
		"LC_", "TZ=", "PAGER=", "LESS=", "EDITOR=", "VISUAL=", "PSQL_PAGER=",
		"PSQL_EDITOR=", "PGDATABASE=", "PGOPTIONS=", "PGAPPNAME=", "PGTZ=",
		"PGCLIENTENCODING=", "PGCONNECT_TIMEOUT=" };
	for (unsigned i = 0; i < ARRAY_LEN(beginnings); i++) {
		if (str_starts(entry, beginnings[i]))
			return true;
	}
	return false;
}

void root_forget_environment(void)
{
	json_auto_t *dropped = json_array();
	char dir[PATH_MAX];
	if (!has_left)
		return;
	for (char **entry = environ; *entry != NULL; entry++) {
		if (!is_harmless(*entry))
			json_array_append_new(
				dropped, json_stringn_nocheck(*entry, strcspn(*entry, "=")));
	}
	for (size_t i = 0; i < json_array_size(dropped); i++)
		(void)unsetenv(json_string_value(json_array_get(dropped, i)));
	/* psql complains of a working directory that it cannot enter, such as /root. */
	has_left_directory = getcwd(dir, sizeof(dir)) == NULL || access(dir, X_OK) < 0;
	if (has_left_directory && chdir("/") < 0)
		fail("Could not change to the directory /: %m");
}

bool root_keeps_file(const char *path, int access_mode)
{
	return has_left && ((has_left_directory && path[0] != '/') ||
				   (access(path, access_mode) < 0 && errno == EACCES));
}
