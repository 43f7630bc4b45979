/* Lets a command that root runs open files with the rights of the user who has named them. Unlike a
 * change of the user, this leaves root its own files, its editor and its signals. It is no guard
 * for code: the process can return to root's rights at any time. */
#pragma once
#include <sys/types.h>

struct file_user {
	uid_t uid; /* 0 = none */
	gid_t gid;
};

/* Names that user for the rest of the process. */
void file_user_set(struct file_user user);
/* Files are opened as that user from the first call until the second, which takes the result of the
 * first. Both do nothing unless the process is root and has such a user. */
struct file_user file_user_enter(void);
void file_user_leave(struct file_user before);
