/* The agent's user, as commands that root runs find and become it. That user can edit the
 * configuration and the shared settings, so root must not act on what they name. Not for the
 * supervisor, which has supervisor/privs.h. */
#pragma once
#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#include "common/core/err.h"
#include "common/core/limits.h"

struct agent_user {
	uid_t uid;
	gid_t gid;
	char name[LIMIT_NAME];
};

/* ERR_NOTFOUND: there is no such user. ERR_INVAL: it is root. */
MUST_USE enum err_code agent_user_named(const char *name, struct agent_user *out, struct err *err);
/* A user without an entry in the user database gets the group nobody. */
void agent_user_with_id(uid_t uid, struct agent_user *out);
/* The user other than root who decides what `path` contains: its owner, or else the owner of the
 * nearest directory or link above it. 0 if all of them are root's. */
uid_t agent_user_owning(const char *path);
/* For a configuration: the owner of its file, else the owner of the data directory that it names,
 * else postgres, else nobody. path and tree may be NULL. */
void agent_user_guess(const char *path, const json_t *tree, struct agent_user *out);

/* Whether a user other than root and the caller of sudo decides what that configuration's paths
 * lead to, as the owner of its file or of the state directory of pgregent init. */
bool agent_user_decides(const char *path, const json_t *tree);
/* Makes it the user of common/core/file_user.h, if the process is root. */
void agent_user_opens_files(const struct agent_user *user);

/* Both do nothing in a process that root has not started, and return false with errno. */
/* Takes the user's IDs for good. */
MUST_USE bool agent_user_become(const struct agent_user *user);
/* Accesses files as the user until agent_user_return(). The process can still become root again, so
 * it must not run or load anything that the user names. */
MUST_USE bool agent_user_borrow(const struct agent_user *user);
void agent_user_return(void);
