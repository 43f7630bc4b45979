/* See module.h. */
#include <postgres.h>

#include <fmgr.h>
#include <miscadmin.h>
#include <utils/guc.h>

#include "worker/programs/module/module.h"

_Static_assert(PG_VERSION_NUM >= 140000, "pgregent_commits needs PostgreSQL 14 or later");

PG_MODULE_MAGIC;

/* Raise this, and COMMIT_MODULE_REVISION_MIN of the agent, with each correction of the protection.
 */
#define REVISION 2

static int revision = REVISION;

PGDLLEXPORT void _PG_init(void);

void _PG_init(void)
{
	if (!process_shared_preload_libraries_in_progress)
		ereport(ERROR,
			(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				errmsg("pgregent_commits must be in shared_preload_libraries")));
	/* No application can connect in single-user mode, or to the servers of pg_upgrade. */
	if (!IsPostmasterEnvironment || IsBinaryUpgrade)
		return;
	DefineCustomIntVariable("pgregent_commits.revision",
		"Shows the revision of the loaded module.", NULL, &revision, REVISION, REVISION,
		REVISION, PGC_INTERNAL, GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE, NULL, NULL, NULL);
	admission_init();
	commit_wait_init();
	gate_init();
}
