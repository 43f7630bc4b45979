/* The temporary copy of pgregentctl restore --copy. Part of pgregent-backup.
 *
 * All of it is in one directory, also its WAL and its tablespaces. So it shares no directory with
 * the member's server, and a rewind, a restore or a major upgrade need not know of it. */
#pragma once
#include "common/model/temporary_copy.h"
#include "worker/programs/backup/backup.h"

#define COPY_STEP_LOCK "copy" /* also the directory of the socket */

/* temporary_copy.c */
void step_copy_restore(struct job *j);
void step_copy_serve(struct job *j);
void step_copy_remove(struct job *j);

/* manifest.c */
struct other_databases {
	json_t *oids; /* as keys */
	int64_t bytes;
};
/* The databases of a backup, except this one and those that initdb creates. */
struct other_databases manifest_other_databases(
	const struct repo *r, const char *label, const char *database);
