/* Which user the node belongs to, and the changes between that user and root. The user can edit the
 * node's files and the registry, so root follows no path from them with its own rights.
 * pgregent-setup. */
#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/agent_user.h"
#include "worker/programs/setup/setup.h"

static struct agent_user user_of(const struct setup *s)
{
	struct agent_user user = { .uid = s->uid, .gid = s->gid };
	memcpy(user.name, s->user, sizeof(user.name));
	return user;
}

void become_user(const struct setup *s)
{
	struct agent_user user = user_of(s);
	if (getuid() == 0 && s->uid == 0)
		errno = EINVAL;
	else if (agent_user_borrow(&user))
		return;
	fprintf(stderr, "pgregent: could not switch to user %u: %m\n", s->uid);
	exit(1);
}

void become_caller(void)
{
	agent_user_return();
}

void become_user_below_own(const struct setup *s, const char *path)
{
	char copy[LIMIT_PATH];
	snprintf(copy, sizeof(copy), "%s", path);
	for (const char *dir = dirname(copy); strlen(dir) > 1; dir = dirname(copy)) {
		if (agent_user_owning(dir) == s->uid) {
			become_user(s);
			return;
		}
	}
}

bool drop_to_user(const void *setup)
{
	struct agent_user user = user_of(setup);
	return getuid() != 0 || (chdir("/") == 0 && agent_user_become(&user));
}

enum err_code node_user_find(struct setup *s, const char *state_dir, struct err *err)
{
	struct agent_user user;
	struct stat st;
	if (stat(state_dir, &st) < 0)
		return err_set(err, ERR_SYS, errno, "could not read %s", state_dir);
	uid_t editor = agent_user_owning(s->config);
	if (getuid() == 0 && (st.st_uid == 0 || agent_user_owning(state_dir) != st.st_uid ||
				     (editor != 0 && editor != st.st_uid)))
		return err_set(err, ERR_DENIED, 0,
			"raft.data_dir %s must belong to the agent's user, and %s to that user or "
			"to root",
			state_dir, s->config);
	/* libpq and libcurl take the name of a key with a colon for a library to load. */
	if (getuid() == 0 && strchr(state_dir, ':') != NULL)
		return err_set(
			err, ERR_INVAL, 0, "raft.data_dir %s: a colon is not allowed", state_dir);
	agent_user_with_id(st.st_uid, &user);
	agent_user_opens_files(&user);
	s->uid = user.uid;
	s->gid = user.gid;
	memcpy(s->user, user.name, sizeof(s->user));
	return ERR_OK;
}
