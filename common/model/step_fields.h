/* The JSON that pgregent-backup and pgregent-pgupgrade have in common. Each run does one step: it
 * gets a request from the worker, and prints a response. backup_steps.h, restore_steps.h,
 * temporary_copy.h, verification.h and pg_upgrade_steps.h declare the steps.
 *
 * A name with REQUEST is a field of every request, one with OPTION is a field of one step's
 * options, and one with FIELD is a field of a response or of a nested object. An absent field reads
 * as 0, "" or false.
 *
 * Never change one of these strings. They are stored, or passed between programs of two releases.
 */
#pragma once

/* The path of a field in a nested object, for json_path() and request_text(). */
#define FIELD_IN(object, field) object "." field

/* ---- the request ---- */

#define STEP_REQUEST_DATA_DIR	 "data_dir"
#define STEP_REQUEST_RUNTIME_DIR "runtime_dir"
#define STEP_REQUEST_LOCAL	 "local"   /* libpq's parameters for this member's server */
#define STEP_REQUEST_UPGRADE	 "upgrade" /* the value of /pg_upgrade, or null */
#define STEP_REQUEST_OPTIONS	 "options" /* null if the step has none */

/* ---- the response ---- */

#define STEP_FIELD_OUTCOME "outcome"
#define STEP_FIELD_ERROR   "error" /* "" = none */
#define STEP_FIELD_DONE	   "done"  /* optional: what the step has done, for the log */

/* The values of STEP_FIELD_OUTCOME. */
#define STEP_OUTCOME_OK	       "ok"
#define STEP_OUTCOME_FAILED    "failed"
#define STEP_OUTCOME_TRY_AGAIN "try_again"
