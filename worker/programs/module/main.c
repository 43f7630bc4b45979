/* See module.h. */
#include <postgres.h>

#include <fmgr.h>
#include <miscadmin.h>

#include "worker/programs/module/module.h"

_Static_assert(PG_VERSION_NUM >= 140000, "pgregent_commits needs PostgreSQL 14 or later");

PG_MODULE_MAGIC;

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
	admission_init();
	commit_wait_init();
}
