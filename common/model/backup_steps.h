/* The request to pgregent-backup, and its steps for backups and the repository. step_fields.h
 * explains the names. A point in time is in seconds since 1970.
 *
 * pgregentctl gets the responses of backup, list, new-repository and set-foreign-aside unchanged.
 * With WAL-G, the script docker/backup responds in place of the steps maintain and backup.
 *
 * Never change one of these strings. They are stored, or passed between programs of two releases.
 */
#pragma once
#include "common/model/step_fields.h"

/* ---- the steps ---- */

/* The supervisor's name for the job of a step, by which the next worker adopts it. */
#define BACKUP_JOB_NAME(step) "pgregent-backup " step

#define BACKUP_JOB_MAINTAIN	  "maintain" /* read the repository; a primary also repairs it */
#define BACKUP_JOB_BACKUP	  "backup"
#define BACKUP_JOB_EXPIRE	  "expire" /* delete old backups and their WAL */
#define BACKUP_JOB_LIST		  "list"
#define BACKUP_JOB_FLUSH	  "flush" /* archive the primary's newest WAL */
#define BACKUP_JOB_NEW_REPOSITORY "new-repository"
#define BACKUP_JOB_SET_ASIDE	  "set-foreign-aside" /* move files that no leader wrote */
#define BACKUP_JOB_NOTE_MOVE	  "note-move"	      /* mark the former repository as ended */
#define BACKUP_JOB_LAYOUT	  "layout"  /* check that the data directory can be renamed */
#define BACKUP_JOB_INSPECT	  "inspect" /* for pgregent init --from-backup */
/* These and BACKUP_PUSH_STEP read the request from a file, and respond with their exit status. */
#define BACKUP_JOB_CLONE     "clone"
#define BACKUP_JOB_BOOTSTRAP "bootstrap"
#define BACKUP_JOB_FETCH     "fetch" /* restore_command */

/* ---- the request ---- */

#define BACKUP_REQUEST_VARIABLE "PGREGENT_BACKUP"
/* The same in the runtime directory, without the fields local, primary, upgrade, restore and
 * options. */
#define BACKUP_REQUEST_FILE "backup.json"

#define BACKUP_REQUEST_MEMBER	       "member"	 /* absent before release 0.4.0 */
#define BACKUP_REQUEST_PRIMARY	       "primary" /* it runs the primary, and has the leader key */
#define BACKUP_REQUEST_STANDBY_CLUSTER "standby_cluster"
#define BACKUP_REQUEST_SYSTEM_ID       "system_id"	/* of /initialize; "" = none */
#define BACKUP_REQUEST_TIMELINE	       "timeline"	/* the leader's; 0 = unknown */
#define BACKUP_REQUEST_TAKEN_TIMELINE  "taken_timeline" /* the highest that the DCS knows */
#define BACKUP_REQUEST_PROGRAM	       "program"	/* backup.program, or null */
#define BACKUP_REQUEST_TIMEOUT_S       "timeout"
#define BACKUP_REQUEST_FETCH_TIMEOUT_S "fetch_timeout"
#define BACKUP_REQUEST_INTERVAL_S      "interval"
/* For the temporary server that recovers a backup. */
#define BACKUP_REQUEST_POSTGRES	 "postgres" /* the program */
#define BACKUP_REQUEST_SETTINGS	 "settings" /* its parameters, as strings */
#define BACKUP_REQUEST_SUPERUSER "superuser"
/* The password of each of the agent's roles, by name. Only the steps that promote get it. */
#define BACKUP_REQUEST_PASSWORDS "passwords"

/* Two repositories, each with the REPO fields. One that is not configured has no config. */
#define BACKUP_REQUEST_OWN	  "own"
#define BACKUP_REQUEST_SOURCE	  "source" /* backup.bootstrap_from; also has the SOURCE fields */
#define REPO_FIELD_CONFIG	  "config" /* the path of pgbackrest.conf */
#define REPO_FIELD_MISREAD_CONFIG "misread_config" /* see worker/programs/backup/passphrase.c */
#define REPO_FIELD_STANZA	  "stanza"
#define SOURCE_FIELD_TARGET	  "target"
#define SOURCE_FIELD_TIMELINE	  "timeline" /* 0 = not given */
#define SOURCE_FIELD_VERSION	  "version"  /* 0 = not given */
#define SOURCE_FIELD_SETTINGS	  "settings" /* enum settings_choice */

/* The cluster's own repository, and what the DCS key /repository says of it. */
#define BACKUP_REQUEST_PLACE		"place"		 /* "stanza NAME in LOCATION" */
#define BACKUP_REQUEST_DIRECTORY	"directory"	 /* absent unless it is a local directory */
#define BACKUP_REQUEST_STANZA_PENDING	"stanza_pending" /* no leader has confirmed the stanza */
#define BACKUP_REQUEST_FORMER_SYSTEM_ID "former_system_id" /* of a site that was rebuilt */
#define BACKUP_REQUEST_REMEMBERED	"remembered" /* absent if that key is missing or outdated */
#define REMEMBERED_FIELD_PLACE		"place"
#define REMEMBERED_FIELD_BACKUP		"backup" /* the label of the newest one */

/* Paths of the nested fields. */
#define BACKUP_REQUEST_OWN_CONFIG      FIELD_IN(BACKUP_REQUEST_OWN, REPO_FIELD_CONFIG)
#define BACKUP_REQUEST_OWN_STANZA      FIELD_IN(BACKUP_REQUEST_OWN, REPO_FIELD_STANZA)
#define BACKUP_REQUEST_SOURCE_CONFIG   FIELD_IN(BACKUP_REQUEST_SOURCE, REPO_FIELD_CONFIG)
#define BACKUP_REQUEST_SOURCE_STANZA   FIELD_IN(BACKUP_REQUEST_SOURCE, REPO_FIELD_STANZA)
#define BACKUP_REQUEST_SOURCE_TARGET   FIELD_IN(BACKUP_REQUEST_SOURCE, SOURCE_FIELD_TARGET)
#define BACKUP_REQUEST_SOURCE_TIMELINE FIELD_IN(BACKUP_REQUEST_SOURCE, SOURCE_FIELD_TIMELINE)
#define BACKUP_REQUEST_SOURCE_VERSION  FIELD_IN(BACKUP_REQUEST_SOURCE, SOURCE_FIELD_VERSION)
#define BACKUP_REQUEST_SOURCE_SETTINGS FIELD_IN(BACKUP_REQUEST_SOURCE, SOURCE_FIELD_SETTINGS)
#define BACKUP_REQUEST_KNOWN_PLACE     FIELD_IN(BACKUP_REQUEST_REMEMBERED, REMEMBERED_FIELD_PLACE)
#define BACKUP_REQUEST_KNOWN_BACKUP    FIELD_IN(BACKUP_REQUEST_REMEMBERED, REMEMBERED_FIELD_BACKUP)

/* In the runtime directory: the document of common/config/load/saved_settings.h, with two more
 * fields. */
#define OWN_SETTINGS_FILE	      "settings.json"
#define OWN_SETTINGS_FIELD_CONFIG_DIR "config_dir"
#define OWN_SETTINGS_FIELD_STATE_DIR  "state_dir" /* raft.data_dir; only with raft.managed */

/* While this file of the runtime directory is recent, the step fetch does not use the archive. */
#define BACKUP_FETCH_PAUSED_FILE  "fetch.paused"
#define BACKUP_FETCH_HURRIED_FILE "fetch.hurried"

/* ---- in the responses of several steps; each is absent unless it applies ---- */

/* A long response is in this file of the runtime directory. */
#define BACKUP_FIELD_RESPONSE_FILE    "response_file"
#define BACKUP_FIELD_RESPONSE_OK      "response_ok" /* that response has no error */
#define BACKUP_FIELD_LOST	      "lost" /* what the repository lacks of the remembered one */
#define BACKUP_FIELD_MISSING	      "missing" /* a segment that is missing from the archive */
#define BACKUP_FIELD_FALSE_SEGMENT    "false_segment"	 /* the first that no leader wrote */
#define BACKUP_FIELD_FOREIGN_TIMELINE "foreign_timeline" /* likewise */
#define BACKUP_FIELD_NOTE_ERROR	      "note_error"	 /* the leader's note was not saved */
#define BACKUP_FIELD_NOT_EXPIRED      "not_expired"	 /* why no old backup was deleted */

/* The description of one backup. */
#define ENTRY_FIELD_LABEL	 "label"
#define ENTRY_FIELD_TYPE	 "type"
#define ENTRY_FIELD_START	 "start"
#define ENTRY_FIELD_STOP	 "stop"
#define ENTRY_FIELD_TIMELINE	 "timeline"
#define ENTRY_FIELD_BYTES	 "bytes"
#define ENTRY_FIELD_STORED_BYTES "stored_bytes"
#define ENTRY_FIELD_DAMAGED	 "damaged"    /* it has pages with a wrong checksum */
#define ENTRY_FIELD_INCOMPLETE	 "incomplete" /* only from list: some of its files are missing */

/* ---- maintain ---- */

#define MAINTAIN_OPTION_FLUSH	 "flush"    /* archive the primary's newest WAL first */
#define MAINTAIN_OPTION_UPSTREAM "upstream" /* the source of a standby leader; otherwise absent */

#define MAINTAIN_FIELD_LAST "last" /* the end of the last backup; 0 = none */
/* Only from a primary. */
#define MAINTAIN_FIELD_LAST_START     "last_start" /* its start; 0 = a new backup is needed */
#define MAINTAIN_FIELD_LABEL	      "label"	   /* of the newest backup of any major version */
#define MAINTAIN_FIELD_DAMAGED	      "damaged"	   /* the damaged files of the last backup */
#define MAINTAIN_FIELD_RIVAL	      "rival"	   /* a setting that replaces archive_command */
#define MAINTAIN_FIELD_SETTINGS_ERROR "settings_error" /* the settings were not saved */
#define MAINTAIN_FIELD_BACKUPS	      "backups" /* for the web page, with the next two fields */
#define MAINTAIN_FIELD_COUNT	      "count"
#define MAINTAIN_FIELD_NEWEST	      "newest" /* a list of entries */

/* ---- backup ---- */

#define BACKUP_OPTION_TYPE "type" /* full, diff or incr; absent = the step chooses */
/* The step chooses full if the last full backup began at or before this time. */
#define BACKUP_OPTION_FULL_IF_BEFORE "full_if_before"

#define BACKUP_FIELD_BACKUP	     "backup" /* the entry of the new backup */
#define BACKUP_FIELD_DAMAGED_FILES   "damaged_files"
#define BACKUP_FIELD_FUTURE_MOVED_TO "future_moved_to" /* where backups with future dates are */

/* ---- expire ---- */

#define EXPIRE_OPTION_AFTER	  "after" /* nothing is deleted unless this backup is listed */
#define EXPIRE_OPTION_COUNT	  "count" /* the retention in full backups; 0 = not set */
#define EXPIRE_OPTION_SPAN_S	  "span"  /* the retention in time; 0 = not set */
#define EXPIRE_OPTION_RESTORED_AT "restored_at" /* of a restore that can be undone; 0 = none */

#define EXPIRE_FIELD_EVIDENCE "evidence" /* the facts behind the deletion, for the log */

/* ---- list ---- */

#define LIST_FIELD_STANZA	       "stanza"
#define LIST_FIELD_STANDBY_CLUSTER     "standby_cluster"
#define LIST_FIELD_BACKUPS	       "backups"		   /* a list of entries */
#define LIST_FIELD_OLDER_BACKUPS       "older_backups"		   /* how many are not listed */
#define LIST_FIELD_OTHER_VERSIONS      "backups_of_other_versions" /* likewise */
#define LIST_FIELD_UNREAD_SEGMENTS     "unread_segments"	   /* how many were not checked */
#define LIST_FIELD_UNREADABLE_SEGMENTS "unreadable_segments"	   /* their names */
#define LIST_FIELD_VERIFICATION	       "verification" /* the record of verification.h */
#define LIST_FIELD_LAST_DAMAGED	       "last_damaged" /* has ENTRY_FIELD_LABEL and the next field */
#define LIST_FIELD_DAMAGED_FILES       "files"
#define LIST_FIELD_RECOVERABLE	       "recoverable" /* the spans of time that can be restored */
#define SPAN_FIELD_FROM		       "from"
#define SPAN_FIELD_TO		       "to"
#define SPAN_FIELD_TIMELINE	       "timeline"
#define SPAN_FIELD_LAST_SEGMENT	       "last_segment"
#define SPAN_FIELD_DAMAGED	       "damaged"    /* its backup is damaged */
#define SPAN_FIELD_REPLACED	       "replaced"   /* a restore has replaced its timeline */
#define SPAN_FIELD_BEFORE_GAP	       "before_gap" /* it ends at a missing segment */

/* ---- new-repository and set-foreign-aside ---- */

#define REPAIR_OPTION_CHECK "check" /* respond as usual, but change nothing */

#define REPAIR_FIELD_PLACE    "place"	 /* of the new repository */
#define REPAIR_FIELD_REMAINS  "remains"	 /* where the files of the lost one are moved */
#define REPAIR_FIELD_FILES    "files"	 /* that set-foreign-aside moves */
#define REPAIR_FIELD_MOVED_TO "moved_to" /* absent if this storage cannot move files */

/* ---- note-move ---- */

#define MOVE_OPTION_FORMER    "former" /* a repository, with the REPO fields */
#define MOVE_OPTION_TO	      "to"     /* the place of the new one; "" = none */
#define BACKUP_REQUEST_FORMER FIELD_IN(STEP_REQUEST_OPTIONS, MOVE_OPTION_FORMER)

/* ---- layout ---- */

#define LAYOUT_FIELD_OBSTACLE "obstacle" /* "" = none */

/* ---- inspect ---- */

#define INSPECT_FIELD_MAJOR	    "major"
#define INSPECT_FIELD_BACKUP	    "backup"   /* the label */
#define INSPECT_FIELD_ARCHIVED	    "archived" /* the time of the last WAL file */
#define INSPECT_FIELD_SETTINGS	    "settings" /* see common/config/load/saved_settings.h */
#define INSPECT_FIELD_WARNINGS	    "warnings"
#define INSPECT_FIELD_LATER_STANZA  "later_stanza"  /* of a cluster restored from this one */
#define INSPECT_FIELD_OTHER_STANZAS "other_stanzas" /* a message for each with later commits */
