/* The rights of a command that root has started. From its entry it has the real and the effective
 * IDs of the agent's user, because that user writes the node's files and settings. Root remains
 * only as the saved ID, which the kernel drops in each program that the command executes. A scope
 * takes root's rights back for one of the purposes of root_needs.def.
 * For any other caller these functions change nothing. Not for the supervisor. */
#pragma once
#include <stdbool.h>
#include <sys/types.h>

#include "common/core/err.h"

enum root_need {
#define NEED(name, files, reason) name,
#include "common/core/root_needs.def"
#undef NEED
};

/* Acts as that user from now on; a later call may name another. Returns false with errno if root
 * cannot change its IDs, as in a container without capabilities. It then stays root. */
bool root_act_as(const char *name, uid_t uid, gid_t gid);
/* Drops the saved ID too. This must precede any code that the user could have chosen. */
MUST_USE bool root_give_up(void);
bool root_has_started_us(void); /* also after root_give_up */
uid_t root_caller_uid(void);
bool root_is_in_scope(void);

struct root_scope {
	bool granted, before;
};
/* The rights last until the end of the block. */
#define AUTO_ROOT __attribute__((cleanup(root_scope_end), unused)) struct root_scope
void root_scope_end(struct root_scope *scope); /* keeps errno */

/* For work that uses no path, or only fixed ones of the system. */
struct root_scope root_for(enum root_need need);

/* The way to a file of the caller's own: the scope is granted only if the user can change neither
 * that file nor a directory or link on the way to it. Otherwise the block runs as the user.
 * Never pass a path that the user has chosen. */
struct root_scope root_for_path(enum root_need need, const char *path);
/* The same for a name that is created exclusively or replaced, and never followed. */
struct root_scope root_for_new_file(enum root_need need, const char *path);
/* "", or a line that explains why root could not use a file. It begins with a line end. */
const char *root_hint(void);

/* Whether root alone has chosen the paths in the configuration. At first it has not. */
void root_trust_names(bool trusted);
/* A further file that names others has been read. Ends the trust if the user controls it. */
void root_note_naming_file(const char *path);
/* As root_for_path, for a path from the configuration. */
struct root_scope root_for_named(const char *path);
/* For a library that opens such a path later: the path itself, or that of a copy in memory. */
const char *root_readable(const char *path);

/* Between root.c and root_paths.c. In the state ROOT_LOOKING, stat() has root's rights, and
 * access() answers for the user. */
enum root_state { ROOT_AS_USER, ROOT_LOOKING, ROOT_GRANTED };
bool root_can_switch(void);
void root_switch(enum root_state state);
const char *root_user_name(void);
