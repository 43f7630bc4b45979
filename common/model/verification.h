/* The steps of pgregent-backup that verify a backup, and their JSON. step_fields.h explains the
 * names. pgregentctl gets the response of verify unchanged.
 *
 * Never change one of these strings. They are stored, or passed between programs of two releases.
 */
#pragma once

#define BACKUP_JOB_VERIFY	"verify"
#define BACKUP_JOB_AUTOVERIFY	"autoverify"
#define BACKUP_JOB_VERIFY_STATE "verify-state" /* read the record */
#define BACKUP_JOB_VERIFY_CLEAN "verify-clean" /* remove the copy of a killed verification */

#define VERIFY_OPTION_MEMBER "member" /* this member's name, for the record */

/* ---- the response of a verification ---- */

#define VERIFY_FIELD_VERDICT	"verdict"
#define VERIFY_FIELD_BACKUP	"backup"     /* the label */
#define VERIFY_FIELD_SEGMENT	"segment"    /* up to which WAL was replayed */
#define VERIFY_FIELD_CHECKSUMS	"checksums"  /* the data checksums were checked */
#define VERIFY_FIELD_UNRECORDED "unrecorded" /* why the record was not written */

/* The values of VERIFY_FIELD_VERDICT. */
#define VERIFY_GOOD	  "good"
#define VERIFY_FAILED	  "failed"     /* the backup could not be restored */
#define VERIFY_IMPOSSIBLE "impossible" /* this member has no room or place for the copy */
#define VERIFY_POSTPONED  "postponed"  /* nothing is known about the backup */

/* ---- the record in the repository, which is also the response of verify-state ---- */

/* The last success. Times are milliseconds since 1970. */
#define VERIFIED_FIELD_SUCCEEDED_MS "succeeded_ms"
#define VERIFIED_FIELD_BACKUP	    "backup"
#define VERIFIED_FIELD_MEMBER	    "member"
/* A failure after it. */
#define VERIFIED_FIELD_FAILED_MS "failed_ms"
#define VERIFIED_FIELD_FAILED_ON "failed_on" /* the member */
/* Found when the record is read. */
#define VERIFIED_FIELD_UNREADABLE "unreadable" /* the file exists, and could not be read */
#define VERIFIED_FIELD_OLDEST_MS  "oldest_ms"  /* the end of the oldest backup; absent = none */
