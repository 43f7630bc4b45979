/* Finds the agent's user, as whom a command acts when root has started it (common/core/root.h).
 * That user can edit the configuration and the shared settings, so root must not act on what they
 * name. Not for the supervisor, which has supervisor/privs.h. */
#pragma once
#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#include "common/core/err.h"
#include "common/core/limits.h"
#include "common/core/root.h"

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

/* The rest changes nothing in a process that root has not started. */

/* The first step of a command: it acts as postgres, or else as nobody, until it knows better.
 * Returns false with errno if root cannot change its IDs. */
bool agent_user_enter(void);
MUST_USE bool agent_user_take(const struct agent_user *user);
/* The same for a user that the caller has named. No file changes that choice afterwards. */
MUST_USE bool agent_user_choose(const struct agent_user *user);
/* Acts as the owner of that path, such as an agent's socket. A user whose configuration has been
 * read stays, because it would otherwise get the rights of another. */
void agent_user_follow(const char *path);
/* The same for the data directory that a configuration names. */
void agent_user_follow_data(const json_t *tree);
const struct agent_user *agent_user_peek(void);
void agent_user_return_to(const struct agent_user *before);

bool caller_may_read(const char *path); /* false with errno */

/* The steps of local_load_for_caller: the path that the caller has named, the rights with which
 * `file` of the configuration `config` is read, and the result. The last returns whether another
 * user must read it again. */
void agent_user_expect(const char *config);
struct root_scope agent_user_reads(const char *config, const char *file);
bool agent_user_settle(const json_t *tree);
