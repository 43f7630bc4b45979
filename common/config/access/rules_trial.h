/* Asks PostgreSQL whether it accepts a pg_hba.conf or a pg_ident.conf. Only a postmaster reads
 * these files, so one is started in an empty directory. It has no data and no network address, and
 * exits by itself as soon as it has read the file. This blocks: pgregentctl calls it, and the
 * worker runs it as a job. */
#pragma once
#include "common/core/err.h"

#define RULES_TRIAL_OPTION "--try-rules"
#define RULES_REFUSED	   3 /* the exit status of that job for ERR_INVAL */

struct rules_trial {
	const char *key;	/* "pg_hba" or "pg_ident" */
	const char *program;	/* postgres, of the data directory's major version */
	const char *data_dir;	/* lends its pg_control */
	const char *config_dir; /* where the paths of @file and include begin */
	const char *scratch;	/* a directory for temporary files */
};

/* ERR_INVAL: PostgreSQL refuses the text, and err has the first wrong rule and the reason. Any
 * other error means that it could not be asked. */
MUST_USE enum err_code rules_trial_run(
	const struct rules_trial *t, const char *text, struct err *err);
/* The job. args are the fields of struct rules_trial, and a file with the text, which is removed.
 * Prints the error, and returns the exit status. */
#define RULES_TRIAL_ARGS 6
int rules_trial_main(char **args);
