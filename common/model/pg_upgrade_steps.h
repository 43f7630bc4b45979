/* The steps of a major upgrade that pgregent-pgupgrade runs, and their JSON. step_fields.h explains
 * the names. pgregentctl gets the responses of check and commit unchanged.
 *
 * Never change one of these strings. They are stored, or passed between programs of two releases.
 */
#pragma once
#include "common/model/step_fields.h"

/* ---- the steps ---- */

#define PGU_JOB_LOCATE "locate" /* find the programs of each major version */
#define PGU_JOB_CHECK  "check"	/* report what would make the upgrade fail */
#define PGU_JOB_RUN    "run"	/* run pg_upgrade, and write the response to a file */
#define PGU_JOB_RESULT "result" /* respond with that file */
#define PGU_JOB_COMMIT "commit" /* test that the new primary can commit */
/* enum pgu_step of pg_upgrade.h explains these. */
#define PGU_JOB_PREPARE	 "prepare"
#define PGU_JOB_UNDO	 "undo"
#define PGU_JOB_ACTIVATE "activate"
#define PGU_JOB_FOLLOW	 "follow"
#define PGU_JOB_UNLINK	 "unlink"
#define PGU_JOB_DISCARD	 "discard"
#define PGU_JOB_ANALYZE	 "analyze"
#define PGU_JOB_CLEAN	 "clean"

/* ---- the request, and every response ---- */

#define PGU_REQUEST_VARIABLE "PGREGENT_PG_UPGRADE"

#define PGU_REQUEST_CONFIG_DIR "config_dir"
#define PGU_REQUEST_CONF_NAME  "conf_name" /* of postgresql.conf, without ".conf" */
#define PGU_REQUEST_BIN_DIR    "bin_dir"
#define PGU_REQUEST_LEADS      "leads"	 /* the leader key names this member */
#define PGU_REQUEST_LEADER     "leader"	 /* libpq's parameters for each login to try there */
#define PGU_REQUEST_MEMBERS    "members" /* their names */

#define PGU_FIELD_ID "id" /* of the upgrade */

/* ---- locate ---- */

#define PGU_OPTION_MAJOR   "major"    /* one more version to find; 0 = none */
#define PGU_FIELD_PROGRAMS "programs" /* the directory of each version that was found */

/* ---- check ---- */

#define PGU_OPTION_SKIP_TRIAL	 "skip_trial"	 /* do not restore the schema as a test */
#define PGU_OPTION_ARCHIVE_READY "archive_ready" /* the user has prepared the WAL archive */
#define PGU_OPTION_COMMIT_MODULE "commit_module" /* protect_commits will load its module */
#define PGU_OPTION_PARAMETERS	 "parameters"	 /* of the new version, as strings */
#define PGU_OPTION_CUSTOM_CONF	 "custom_conf"	 /* postgresql.custom_conf, or null */
#define PGU_OPTION_EARLIER	 "earlier"	 /* the present value of /pg_upgrade, or null */
#define PGU_OPTION_BACKUP	 "backup"	 /* null without the section backup */
#define PGU_BACKUP_FIELD_PROGRAM "program"	 /* backup.program, or null */

#define PGU_FIELD_FROM	   "from"     /* the old major version */
#define PGU_FIELD_BIN_DIR  "bin_dir"  /* of the new version */
#define PGU_FIELD_PAUSE_MS "pause_ms" /* an estimate of the downtime */
#define PGU_FIELD_OMITTED  "omitted"  /* how many findings are not listed */
#define PGU_FIELD_FINDINGS "findings" /* a list; each has the next two fields */
#define PGU_FIELD_LEVEL	   "level"
#define PGU_FIELD_TEXT	   "text"

/* ---- the response of run and result ---- */

#define PGU_FIELD_SYSTEM_ID	   "system_id" /* of the new version */
#define PGU_FIELD_UPGRADE_MS	   "upgrade_ms"
#define PGU_FIELD_NO_SUBSCRIPTIONS "no_subscriptions"
