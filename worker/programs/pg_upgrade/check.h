/* pgregentctl pg-upgrade --check on one member. It reads the running server, and tries the new
 * version on a scratch cluster that has no data and no TCP port. Part of pgregent-pgupgrade. */
#pragma once
#include "worker/programs/pg_upgrade/upgrade.h"

enum level { LEVEL_ERROR, LEVEL_WARNING, LEVEL_NOTE };

struct check {
	struct job *j;
	const json_t *local;
	bool leads;
	json_t *old, *scratch_words;
	struct path dir, scratch;
	int64_t catalog_bytes, large_objects;
	struct findings {
		json_t *list;  /* part of the response */
		json_t *kinds; /* for each of the list, its level and the format of its text */
		size_t bytes;
		unsigned errors, omitted;
	} findings;
};

/* findings.c */
void report(struct check *k, enum level level, const char *fmt, ...) PRINTF(3, 4);

/* check_archive.c */
void check_archive(struct check *k); /* needs the scratch cluster, stopped */

/* check_schema.c */
void check_databases(struct check *k);
void check_owner_code(struct check *k);
/* Returns an estimate of pg_upgrade's dump and restore, or 0 if there is none. */
int64_t check_restore(struct check *k);

/* rehearsal.c */
void rehearsal_start(struct check *k); /* starts the scratch cluster */
void rehearsal_stop(struct check *k);
