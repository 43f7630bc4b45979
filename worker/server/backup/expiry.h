/* When old backups are deleted: after each backup, and while the repository is too full for one.
 * The job chooses which (worker/programs/backup/expire.c). Worker process. */
#pragma once
#include "worker/server/backup/backup.h"

/* Takes the result of a backup, and ends its run when the expiry has ended. False: nothing may be
 * deleted now, and the result stays with the caller. */
bool expiry_begin_after(struct backup *b, json_t *result);
bool expiry_is_outdated(const struct backup *b); /* the running one must be cancelled */
/* Called with each error of a write to the repository. */
void expiry_note_error(struct server *srv, const char *error);
bool expiry_repository_is_full(const struct backup *b);
void expiry_follow(struct backup *b); /* after each iteration of the event loop */
