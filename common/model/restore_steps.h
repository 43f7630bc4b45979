/* The steps of a restore that pgregent-backup runs, and the JSON that the programs exchange for
 * them.
 *
 * A step has one name. For "prepare" it is the argument of pgregent-backup and the name of the job
 * in the log; RESTORE_STEP_PREPARE is its number in the HA rules, and restore_step_prepare() its
 * code. The worker passes a step the value of /restore, and the options below. The response always
 * has "outcome" and "error", and pgregentctl gets those of check and finish unchanged.
 *
 * Never change one of these strings. They are stored, or passed between programs of two releases.
 */
#pragma once

/* ---- the steps ---- */

#define RESTORE_JOB_SURVEY    "survey"	  /* report what a restore has left on this disk */
#define RESTORE_JOB_CHECK     "check"	  /* make or check the plan; it changes no data */
#define RESTORE_JOB_PREPARE   "prepare"	  /* restore a copy beside the data directory */
#define RESTORE_JOB_PROMOTE   "promote"	  /* end the recovery of the copy, without clients */
#define RESTORE_JOB_SET_ASIDE "set-aside" /* rename the old data directory */
#define RESTORE_JOB_ACTIVATE  "activate"  /* make the copy the data directory of the leader */
#define RESTORE_JOB_FOLLOW    "follow"	  /* the same on a replica */
#define RESTORE_JOB_DISCARD   "discard"	  /* remove the copy */
#define RESTORE_JOB_FINISH    "finish"	  /* remove the old data */

/* ---- the DCS key /restore ---- */

/* The field that has this value, in a step's request and in a response of the REST API. */
#define RESTORE_FIELD_RESTORE "restore"
/* struct restore of restore.h explains these. */
#define RESTORE_FIELD_ID	    "id"
#define RESTORE_FIELD_PHASE	    "phase"
#define RESTORE_FIELD_SYSTEM_ID	    "system_id"
#define RESTORE_FIELD_MEMBER	    "member"
#define RESTORE_FIELD_REASON	    "reason"
#define RESTORE_FIELD_DATA_ID	    "data_id"
#define RESTORE_FIELD_DATA_TIMELINE "data_timeline"
#define RESTORE_FIELD_DATA_REPLACED "data_replaced"
#define RESTORE_FIELD_DATA_MEMBER   "data_member"
/* The plan. The step check responds with it, and pgregentctl sends it back to start the restore. */
#define RESTORE_FIELD_TARGET	     "target"
#define RESTORE_FIELD_BACKUP	     "backup"
#define RESTORE_FIELD_TIMELINE	     "timeline"
#define RESTORE_FIELD_TIMELINE_FIXED "timeline_fixed"
#define RESTORE_FIELD_REPLAY_TO	     "replay_to"

/* ---- the response of survey ---- */

#define RESTORE_FIELD_MARK     "mark"	  /* the ID in RESTORE_MARK_FILE; 0 = none */
#define RESTORE_FIELD_COPY_ID  "copy"	  /* the attempt whose copy is ready; 0 = none */
#define RESTORE_FIELD_KEPT     "kept"	  /* how many old data directories there are */
#define RESTORE_FIELD_WORK_DIR "work_dir" /* where they are */

/* ---- check ---- */

/* With one of these options, the step makes no plan. */
#define RESTORE_OPTION_FLUSH	"flush"	   /* archive the primary's newest WAL */
#define RESTORE_OPTION_POSITION "position" /* report how far the data directory has got */
/* Beside the plan. Times are seconds since 1970. */
#define RESTORE_FIELD_BACKUP_STOP "backup_stop"
#define RESTORE_FIELD_BYTES	  "bytes" /* of the backup's data */
#define RESTORE_FIELD_GIVEN_UP_FROM                                                                \
	"given_up_from" /* an undone major upgrade covers the target                               \
			 */
/* Beside RESTORE_FIELD_TIMELINE, for the option position and for an undo. */
#define RESTORE_FIELD_LSN	  "lsn"
#define RESTORE_FIELD_WAS_PRIMARY "was_primary"

/* ---- prepare and promote ----
 * Both respond with the file "copy" of the work directory, which also has RESTORE_FIELD_ID. */

/* From prepare, with RESTORE_FIELD_LSN. An undo has only the first. */
#define RESTORE_FIELD_DIR	     "dir"	   /* of the copy, in the work directory */
#define RESTORE_FIELD_STOPPED_AT     "stopped_at"  /* a text for the user */
#define RESTORE_FIELD_ENDED_EARLY    "ended_early" /* that text is a warning */
#define RESTORE_FIELD_STOP_LSN	     "stop_lsn"
#define RESTORE_FIELD_STOP_INCLUSIVE "stop_inclusive"
/* From promote, with the new timeline in RESTORE_FIELD_TIMELINE. */
#define RESTORE_FIELD_PROMOTING	    "promoting"	    /* the end of the recovery was begun */
#define RESTORE_FIELD_REPLACES	    "replaces"	    /* the timeline that the cluster was on */
#define RESTORE_FIELD_PROMOTE_LATER "promote_later" /* an undo leaves the promotion to activate */
/* From promote and activate: why one of the agent's roles has kept the password of that data. */
#define RESTORE_FIELD_PASSWORD_ERROR "password_error"

/* ---- the responses of set-aside and finish ---- */

/* The old data cannot be kept, but the repository has all its commits. */
#define RESTORE_FIELD_ARCHIVED "archived"
#define RESTORE_FIELD_REMOVED  "removed" /* how many old data directories */

/* ---- POST /pgregent/restore ---- */

/* For the action start: the restore ends when its client has gone. */
#define RESTORE_OPTION_ONLY_CHECK "only_check"
/* In the response to the action show, beside RESTORE_FIELD_RESTORE. */
#define RESTORE_FIELD_PREPARED	"prepared" /* the response of this member's step prepare */
#define RESTORE_FIELD_POSITION	"position" /* the LSN of its running server, as a number */
#define RESTORE_FIELD_BARRED	"barred"   /* why this member may not lead a restore; "" = it may */
#define RESTORE_FIELD_CONSUMERS "consumers" /* see worker/requests/consumers.c */
#define RESTORE_FIELD_MEMBERS	"members"   /* each name, with the next two fields */
#define RESTORE_FIELD_STATE	"state"	    /* enum restore_part; also in a member key */
#define RESTORE_FIELD_SERVES	"serves"    /* it runs the restored data */
