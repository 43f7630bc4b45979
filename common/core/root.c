/* The only place where a command changes its IDs. See root.h. */
#include "common/core/root.h"

#include <errno.h>
#include <grp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/core/invariant.h"
#include "common/core/limits.h"

#define GROUPS_MAX 1024

struct identity {
	uid_t uid;
	gid_t gid, groups[GROUPS_MAX];
	int group_count;
};

static struct {
	enum { NOT_ENTERED, STAYS_ROOT, HAS_USER, GIVEN_UP } phase;
	enum root_state state;
	struct identity caller, user;
	char name[LIMIT_NAME];
} ids;

/* A process that cannot be traced keeps root's keys and terminal from the user. */
static bool take(const struct identity *who, uid_t effective)
{
	return setresuid((uid_t)-1, 0, 0) == 0 &&
	       setgroups((size_t)who->group_count, who->groups) == 0 &&
	       setresgid(who->gid, who->gid, who->gid) == 0 &&
	       setresuid(who->uid, effective, 0) == 0 && prctl(PR_SET_DUMPABLE, 0) == 0;
}

/* The leak checker of a test build cannot inspect a process whose IDs differ. */
static void give_up_at_exit(void)
{
	(void)!root_give_up();
}

static void enter(void)
{
	int count = getgroups(GROUPS_MAX, ids.caller.groups);
	ids.caller.gid = getgid();
	ids.caller.group_count = count > 0 ? count : 0;
	ids.phase = STAYS_ROOT;
	/* Unlike the others, these capabilities would pass to the programs that the user runs. */
	(void)prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0);
	(void)atexit(give_up_at_exit);
}

bool root_act_as(const char *name, uid_t uid, gid_t gid)
{
	if (!root_has_started_us() || (ids.phase >= HAS_USER && uid == ids.user.uid))
		return true;
	INVARIANT(uid != 0 && ids.state == ROOT_AS_USER);
	errno = EPERM;
	if (ids.phase == GIVEN_UP)
		return false;
	if (ids.phase == NOT_ENTERED)
		enter();
	struct identity next = { .uid = uid, .gid = gid, .group_count = GROUPS_MAX };
	if (getgrouplist(name, gid, next.groups, &next.group_count) < 0)
		next.group_count = GROUPS_MAX;
	if (!take(&next, uid)) {
		int error = errno;
		bool had_user = ids.phase == HAS_USER;
		bool restored = had_user ? take(&ids.user, ids.user.uid) : take(&ids.caller, 0);
		INVARIANT(restored || !had_user);
		errno = error;
		return false;
	}
	ids.user = next;
	ids.phase = HAS_USER;
	snprintf(ids.name, sizeof(ids.name), "%s", name);
	return true;
}

bool root_give_up(void)
{
	uid_t uid = ids.user.uid;
	if (!root_has_started_us() || ids.phase == GIVEN_UP)
		return true;
	errno = EPERM;
	if (ids.phase != HAS_USER || !take(&ids.user, uid) || setresuid(uid, uid, uid) < 0)
		return false;
	ids.phase = GIVEN_UP;
	ids.state = ROOT_AS_USER;
	return true;
}

bool root_has_started_us(void)
{
	return ids.phase != NOT_ENTERED || getuid() == 0;
}

uid_t root_caller_uid(void)
{
	return root_has_started_us() ? 0 : geteuid();
}

bool root_is_in_scope(void)
{
	return ids.state == ROOT_GRANTED;
}

bool root_can_switch(void)
{
	return ids.phase == HAS_USER;
}

const char *root_user_name(void)
{
	return ids.name;
}

void root_switch(enum root_state state)
{
	int error = errno;
	if (ids.phase == HAS_USER && state != ids.state) {
		bool taken = take(state == ROOT_GRANTED ? &ids.caller : &ids.user,
			state == ROOT_AS_USER ? ids.user.uid : 0);
		INVARIANT(taken);
	}
	if (ids.phase == HAS_USER || ids.phase == STAYS_ROOT)
		ids.state = state;
	errno = error;
}

struct root_scope root_for(enum root_need need)
{
	(void)need; /* It is there for the reader, and for make deps. */
	bool before = root_is_in_scope();
	root_switch(ROOT_GRANTED);
	return (struct root_scope){ .granted = root_is_in_scope(), .before = before };
}

void root_scope_end(struct root_scope *scope)
{
	root_switch(scope->before ? ROOT_GRANTED : ROOT_AS_USER);
}
