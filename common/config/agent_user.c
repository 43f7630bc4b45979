/* See agent_user.h. */
#include "common/config/agent_user.h"

#include <errno.h>
#include <grp.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/file_user.h"
#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define NOBODY 65534

static void fill(const struct passwd *entry, struct agent_user *out)
{
	*out = (struct agent_user){ .uid = entry->pw_uid, .gid = entry->pw_gid };
	snprintf(out->name, sizeof(out->name), "%s", entry->pw_name);
}

enum err_code agent_user_named(const char *name, struct agent_user *out, struct err *err)
{
	const struct passwd *entry = getpwnam(name);
	if (entry == NULL)
		return err_set(err, ERR_NOTFOUND, 0, "user \"%s\" does not exist", name);
	if (entry->pw_uid == 0)
		return err_set(err, ERR_INVAL, 0,
			"--user %s: PostgreSQL refuses to run as root; name another user", name);
	fill(entry, out);
	return ERR_OK;
}

/* Shortens the path on the way. A link counts with its own owner, who has chosen its target. */
static uid_t nearest_owner(char *path)
{
	for (char *end = path + strlen(path); end != NULL; end = strrchr(path, '/')) {
		struct stat st;
		*end = '\0';
		if (lstat(path, &st) == 0 && st.st_uid != 0)
			return st.st_uid;
	}
	return 0;
}

uid_t agent_user_owning(const char *path)
{
	char copy[PATH_MAX];
	if (path == NULL || !str_copy(copy, sizeof(copy), path))
		return 0;
	uid_t owner = nearest_owner(copy);
	return owner == 0 && realpath(path, copy) != NULL ? nearest_owner(copy) : owner;
}

/* The files of the person who has typed sudo say as little about the agent's user as root's. */
static bool is_caller(uid_t uid)
{
	const char *text = getenv("SUDO_UID");
	uint64_t caller;
	return uid == 0 || (text != NULL && str_to_u64(text, &caller) && caller == uid);
}

void agent_user_with_id(uid_t uid, struct agent_user *out)
{
	const struct passwd *entry = getpwuid(uid);
	*out = (struct agent_user){ .uid = uid, .gid = NOBODY };
	snprintf(out->name, sizeof(out->name), "%u", (unsigned)uid);
	if (entry != NULL)
		fill(entry, out);
}

void agent_user_guess(const char *path, const json_t *tree, struct agent_user *out)
{
	uid_t uid = agent_user_owning(path);
	if (is_caller(uid))
		uid = agent_user_owning(json_path_text(tree, "postgresql.data_dir"));
	if (uid == 0)
		uid = agent_user_owning(json_path_text(tree, "raft.data_dir"));
	if (uid != 0 || agent_user_named("postgres", out, NULL) != ERR_OK)
		agent_user_with_id(uid != 0 ? uid : NOBODY, out);
}

bool agent_user_decides(const char *path, const json_t *tree)
{
	return !is_caller(agent_user_owning(path)) || json_is_true(json_path(tree, "raft.managed"));
}

/* Root needs none of its own groups. Without capabilities it can change neither them nor its IDs.
 */
void agent_user_opens_files(const struct agent_user *user)
{
	if (geteuid() != 0)
		return;
	(void)!initgroups(user->name, user->gid);
	file_user_set((struct file_user){ user->uid, user->gid });
}

bool agent_user_become(const struct agent_user *user)
{
	return getuid() != 0 || (seteuid(0) == 0 && initgroups(user->name, user->gid) == 0 &&
					setgid(user->gid) == 0 && setuid(user->uid) == 0);
}

bool agent_user_borrow(const struct agent_user *user)
{
	return geteuid() != 0 || (initgroups(user->name, user->gid) == 0 &&
					 setegid(user->gid) == 0 && seteuid(user->uid) == 0);
}

void agent_user_return(void)
{
	if (geteuid() == getuid())
		return;
	int rc = seteuid(getuid()) == 0 && setegid(getgid()) == 0 ? setgroups(0, NULL) : -1;
	INVARIANT(rc == 0);
}
