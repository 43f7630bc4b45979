/* Finds each directory in which a node has the cluster's data, for a node that has left. It deletes
 * nothing, because that may be the last copy. docs/reference/kept-copies.md describes the places.
 * pgregent-setup. */
#include <dirent.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/setup/setup.h"

#define PLACES_MAX 256

static bool is_within(const char *path, const char *dir)
{
	return str_starts(path, dir) && strchr("/", path[strlen(dir)]) != NULL;
}

/* places is {path: what it is}. A copy has its part of a volume in a subdirectory, and all of that
 * volume's directory is named. */
static void add(json_t *places, const char *path, const char *what)
{
	char real[PATH_MAX];
	struct stat st;
	if (realpath(path, real) == NULL || stat(real, &st) < 0 || !S_ISDIR(st.st_mode))
		return;
	char *last = strrchr(real, '/');
	static const char *const parts[] = { "/pgregent.new", "/pgregent.verify",
		"/pgregent.before-", "/pgregent.copy", "/pgregent.rewind", "/pg_wal_" };
	for (unsigned i = 0; last > real && i < ARRAY_LEN(parts); i++) {
		if (str_starts(last, parts[i]))
			*last = '\0';
	}
	if (json_object_get(places, real) == NULL && json_object_size(places) < PLACES_MAX)
		json_object_set_new_nocheck(places, real, json_string(what));
}

static void each_entry(json_t *places, const char *dir, const char *prefix,
	void (*visit)(json_t *places, const char *path, const char *suffix))
{
	DIR *d = opendir(dir);
	for (struct dirent *e; d != NULL && (e = readdir(d)) != NULL;) {
		char path[PATH_MAX];
		if (str_starts(e->d_name, prefix) && !str_eq(e->d_name, ".") &&
			!str_eq(e->d_name, "..") &&
			str_format(path, sizeof(path), "%s/%s", dir, e->d_name))
			visit(places, path, e->d_name + strlen(prefix));
	}
	if (d != NULL)
		closedir(d);
}

static void add_tablespace(json_t *places, const char *path, const char *unused)
{
	(void)unused;
	add(places, path, "a tablespace");
}

static void add_volumes(json_t *places, const char *data_dir, const char *unused)
{
	char path[PATH_MAX];
	(void)unused;
	if (str_format(path, sizeof(path), "%s/pg_wal", data_dir))
		add(places, path, "the WAL");
	if (str_format(path, sizeof(path), "%s/pg_tblspc", data_dir))
		each_entry(places, path, "", add_tablespace);
}

/* An old copy may lead to a volume that the data directory no longer has. */
static void add_sibling(json_t *places, const char *path, const char *suffix)
{
	const char *what = str_eq(suffix, ".restore")	   ? "restores and temporary copies"
			   : str_eq(suffix, ".pg_upgrade") ? "major upgrades"
			   : str_eq(suffix, ".failed") || str_starts(suffix, ".failed.")
				   ? "data that was set aside"
				   : NULL;
	if (what == NULL)
		return;
	add(places, path, what);
	add_volumes(places, path, NULL);
	each_entry(places, path, "", add_volumes);
}

static void add_siblings(json_t *places, const char *path)
{
	char dir[PATH_MAX];
	if (!str_copy(dir, sizeof(dir), path))
		return;
	for (size_t n = strlen(dir); n > 1 && dir[n - 1] == '/';)
		dir[--n] = '\0';
	char *slash = strrchr(dir, '/');
	if (slash == NULL || slash[1] == '\0')
		return;
	*slash = '\0';
	each_entry(places, slash > dir ? dir : "/", slash + 1, add_sibling);
}

/* While a base backup runs, only the configuration leads to the WAL directory. */
static void add_configured_wal(json_t *places, const json_t *tree)
{
	const json_t *options = json_path(tree, "postgresql.basebackup");
	for (size_t i = 0; i < json_array_size(options); i++)
		add(places, json_path_or_empty(json_array_get(options, i), "waldir"), "the WAL");
}

static bool is_part_of_another(json_t *places, const char *path)
{
	for (void *i = json_object_iter(places); i != NULL; i = json_object_iter_next(places, i)) {
		const char *other = json_object_iter_key(i);
		if (!str_eq(path, other) && is_within(path, other))
			return true;
	}
	return false;
}

unsigned data_places_print(const struct setup *s, FILE *to)
{
	json_auto_t *places = json_object();
	const char *data_dir = json_path_or_empty(s->tree, "postgresql.data_dir"), *path;
	unsigned count = 0;
	json_t *what;
	if (data_dir[0] == '\0')
		return 0;
	add(places, data_dir, "the data directory");
	add_volumes(places, data_dir, NULL);
	add_configured_wal(places, s->tree);
	add_siblings(places, data_dir);
	/* The object keeps its order, so this also visits what it adds. */
	json_object_foreach(places, path, what) add_siblings(places, path);
	json_object_foreach(places, path, what)
	{
		AUTO(buf) shown = BUF_INIT(4 * PATH_MAX);
		if (is_part_of_another(places, path))
			continue;
		if (count++ == 0)
			fprintf(to,
				"The cluster's data stays in these directories, until you delete them:\n");
		buf_add_shown(&shown, path);
		fprintf(to, "    %s (%s)\n", buf_str(&shown), json_string_value(what));
	}
	if (json_object_size(places) == PLACES_MAX)
		fprintf(to, "There may be more than these %d places.\n", PLACES_MAX);
	return count;
}
