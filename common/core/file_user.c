/* See file_user.h. */
#include "common/core/file_user.h"

#include <stdbool.h>
#include <sys/fsuid.h>
#include <unistd.h>

static struct file_user named;

void file_user_set(struct file_user user)
{
	named = user;
}

static bool applies(void)
{
	return named.uid != 0 && geteuid() == 0;
}

static struct file_user swap(struct file_user to)
{
	gid_t gid = (gid_t)setfsgid(to.gid);
	return (struct file_user){ (uid_t)setfsuid(to.uid), gid };
}

struct file_user file_user_enter(void)
{
	return applies() ? swap(named) : (struct file_user){ 0 };
}

void file_user_leave(struct file_user before)
{
	if (applies())
		(void)swap(before);
}
