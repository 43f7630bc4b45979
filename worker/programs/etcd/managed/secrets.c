/* See secrets.h. */
#include "worker/programs/etcd/managed/secrets.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/show.h"
#include "common/core/file.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "worker/programs/etcd/managed/authorities.h"
#include "worker/programs/etcd/managed/private_files.h"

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

/* Turns each line of the section backup into a comment of the same length. False: the section is
 * not that of init or join, so it may be the only copy of a passphrase. */
static bool blank_section(char *text)
{
	char *at = strstr(text, SHARED_BACKUP_HEAD "backup:");
	if (at == NULL)
		return false;
	at += strlen(SHARED_BACKUP_HEAD);
	do {
		size_t len = strcspn(at, "\n");
		memset(at, '#', len);
		at += len + (at[len] == '\n');
	} while (*at == ' ' || (*at == '\n' && at[strspn(at, "\n")] == ' '));
	return true;
}

/* The agent's user owns the file but not its directory, so the file is overwritten in place. A
 * failure is left in err. */
static void delete_section(const char *config, struct err *err)
{
	struct err unread = ERR_INIT;
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	bool absolute = config != NULL && config[0] == '/';
	if (config == NULL ||
		private_read(absolute ? "" : ".", config + absolute, &text, &unread) != ERR_OK ||
		text.len == 0)
		return;
	json_auto_t *expected = yaml_read(text.data, text.len, &unread);
	const json_t *section = json_object_get(expected, "backup");
	json_auto_t *shown = section != NULL ? show_without_secrets(section) : NULL;
	if (section == NULL || json_equal(section, shown) || !blank_section(text.data))
		return;
	json_object_del(expected, "backup");
	json_auto_t *left = yaml_read(text.data, text.len, &unread);
	if (!json_equal(left, expected))
		return;
	AUTO_FD fd = open(config, O_WRONLY | O_CLOEXEC);
	if (fd < 0 || !file_write_all(fd, text.data, text.len) || fsync(fd) < 0)
		(void)err_set(
			err, ERR_SYS, errno, "could not delete the section backup of %s", config);
}

enum err_code secrets_delete(
	const struct raft_settings *s, const char *config, const char *run_dir, struct err *err)
{
	struct err failure = ERR_INIT;
	char path[LIMIT_PATH];
	authorities_remove_keys(s);
	delete_section(config, &failure);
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
