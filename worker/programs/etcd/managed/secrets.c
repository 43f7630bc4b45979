/* See secrets.h. */
#include "worker/programs/etcd/managed/secrets.h"

#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <ftw.h>
#include <stdio.h>

#include "common/core/str.h"
#include "worker/programs/etcd/managed/authorities.h"

#define OPEN_DIRECTORIES_MAX 16

/* An interrupted write leaves a file NAME.pgregent-SUFFIX. */
static const char *const in_state_dir[] = { "*.pgregent-*", NULL };
static const char *const in_etcd_dir[] = { "data", "data.removed", "*.key", "*.pgregent-*", NULL };
static const char *const in_run_dir[] = { "configuration.json*", "pgbackrest*.conf*",
	"backup.json*", "pgbouncer-users.txt*", NULL };

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
	(void)st;
	(void)type;
	(void)ftw;
	return remove(path) < 0 && errno != ENOENT ? -1 : 0;
}

static bool matches(const char *name, const char *const patterns[])
{
	while (*patterns != NULL && fnmatch(*patterns, name, 0) != 0)
		patterns++;
	return *patterns != NULL;
}

/* A failure is left in err. */
static void delete_matching(const char *dir, const char *const patterns[], struct err *err)
{
	char path[LIMIT_PATH];
	DIR *entries = opendir(dir);
	if (entries == NULL) {
		if (errno != ENOENT)
			(void)err_set(err, ERR_SYS, errno, "could not read %s", dir);
		return;
	}
	for (const struct dirent *e; (e = readdir(entries)) != NULL;) {
		if (matches(e->d_name, patterns) &&
			str_format(path, sizeof(path), "%s/%s", dir, e->d_name) &&
			nftw(path, remove_one, OPEN_DIRECTORIES_MAX, FTW_DEPTH | FTW_PHYS) < 0 &&
			errno != ENOENT)
			(void)err_set(err, ERR_SYS, errno, "could not delete %s", path);
	}
	closedir(entries);
}

enum err_code secrets_delete(const struct raft_settings *s, const char *run_dir, struct err *err)
{
	struct err failure = ERR_INIT;
	char path[LIMIT_PATH];
	authorities_remove_keys(s);
	delete_matching(s->base, in_state_dir, &failure);
	/* The node may have had other addresses, and etcd's directory is named after the address.
	 */
	DIR *entries = opendir(s->base);
	for (const struct dirent *e; entries != NULL && (e = readdir(entries)) != NULL;) {
		if (str_ends(e->d_name, ".etcd") &&
			str_format(path, sizeof(path), "%s/%s", s->base, e->d_name))
			delete_matching(path, in_etcd_dir, &failure);
	}
	if (entries != NULL)
		closedir(entries);
	if (run_dir != NULL)
		delete_matching(run_dir, in_run_dir, &failure);
	if (failure.code != ERR_OK)
		*err = failure;
	return failure.code;
}
