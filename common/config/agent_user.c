/* See agent_user.h. */
#include "common/config/agent_user.h"

#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/core/str.h"
#include "common/ext/json.h"

#define NOBODY 65534

static struct {
	struct agent_user user;
	bool is_chosen;	       /* by the caller */
	bool has_written;      /* it controls a file of the configuration */
	char config[PATH_MAX]; /* as the caller has named it */
} acting;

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
	AUTO_ROOT root = root_for(ROOT_FINDS_USER);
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

bool agent_user_take(const struct agent_user *user)
{
	if (!root_has_started_us())
		return true;
	if (!root_act_as(user->name, user->uid, user->gid))
		return false;
	acting.user = *user;
	return true;
}

bool agent_user_enter(void)
{
	struct agent_user user;
	if (!root_has_started_us())
		return true;
	if (agent_user_named("postgres", &user, NULL) != ERR_OK)
		agent_user_with_id(NOBODY, &user);
	return agent_user_take(&user);
}

bool agent_user_choose(const struct agent_user *user)
{
	acting.is_chosen = true;
	return agent_user_take(user);
}

static void follow_id(uid_t uid)
{
	struct agent_user user;
	if (uid == 0 || uid == acting.user.uid || acting.is_chosen || acting.has_written)
		return;
	agent_user_with_id(uid, &user);
	(void)!agent_user_take(&user);
}

void agent_user_follow(const char *path)
{
	if (root_has_started_us())
		follow_id(agent_user_owning(path));
}

void agent_user_follow_data(const json_t *tree)
{
	if (!root_has_started_us() || acting.has_written)
		return;
	uid_t uid = agent_user_owning(json_path_text(tree, "postgresql.data_dir"));
	follow_id(uid != 0 ? uid : agent_user_owning(json_path_text(tree, "raft.data_dir")));
}

const struct agent_user *agent_user_peek(void)
{
	return &acting.user;
}

void agent_user_return_to(const struct agent_user *before)
{
	follow_id(before->uid);
}

bool caller_may_read(const char *path)
{
	AUTO_ROOT root = root_for_path(ROOT_READS_INPUT, path);
	return access(path, R_OK) == 0;
}

struct root_scope agent_user_reads(const char *config, const char *file)
{
	if (acting.config[0] == '\0' || !str_eq(config, acting.config))
		return (struct root_scope){ .before = root_is_in_scope() };
	uid_t owner = agent_user_owning(file);
	if (!is_caller(owner))
		follow_id(owner);
	struct root_scope scope = root_for_path(ROOT_READS_INPUT, file);
	acting.has_written |= !scope.granted || !is_caller(owner);
	return scope;
}

void agent_user_expect(const char *config)
{
	if (root_has_started_us())
		snprintf(acting.config, sizeof(acting.config), "%s", config != NULL ? config : "");
}

/* The state directory of pgregent init adds settings, which only its owner can read or write. */
bool agent_user_settle(const json_t *tree)
{
	uid_t reader = acting.user.uid;
	bool is_of_init = json_is_true(json_path(tree, "raft.managed"));
	agent_user_follow_data(tree);
	root_trust_names(!acting.has_written && !is_of_init);
	return is_of_init && acting.user.uid != reader;
}
