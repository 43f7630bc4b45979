/* Which user the node belongs to. Root acts as that user (common/core/root.h), who can edit the
 * node's files and the registry. pgregent-setup. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/agent_user.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

enum err_code node_user_take(struct setup *s, const struct agent_user *user, struct err *err)
{
	if (!agent_user_take(user))
		return err_set(err, ERR_SYS, errno, "could not switch to user %s", user->name);
	s->uid = user->uid;
	s->gid = user->gid;
	memcpy(s->user, user->name, sizeof(s->user));
	return ERR_OK;
}

bool drop_to_user(void)
{
	return !root_has_started_us() || (chdir("/") == 0 && root_give_up());
}

enum err_code callers_file_read(const char *path, struct buf *out, struct err *err)
{
	AUTO_ROOT root = root_for_path(ROOT_READS_INPUT, path);
	return private_read(path[0] == '/' ? "" : ".", path + (path[0] == '/'), out, err);
}

enum err_code node_user_find(struct setup *s, const char *state_dir, struct err *err)
{
	struct agent_user user;
	struct stat st;
	if (stat(state_dir, &st) < 0)
		return err_set(err, ERR_SYS, errno, "could not read %s", state_dir);
	uid_t editor = agent_user_owning(s->config);
	if (root_has_started_us() && (st.st_uid == 0 || agent_user_owning(state_dir) != st.st_uid ||
					     (editor != 0 && editor != st.st_uid)))
		return err_set(err, ERR_DENIED, 0,
			"raft.data_dir %s must belong to the agent's user, and %s to that user or to root",
			state_dir, s->config);
	/* libpq and libcurl take the name of a key with a colon for a library to load. */
	if (root_has_started_us() && strchr(state_dir, ':') != NULL)
		return err_set(
			err, ERR_INVAL, 0, "raft.data_dir %s: a colon is not allowed", state_dir);
	agent_user_with_id(st.st_uid, &user);
	return node_user_take(s, &user, err);
}
