/* The temporary copy of pgregentctl restore --copy: a server with the data of an earlier time,
 * which runs beside a member's own. This is the JSON document that describes it. pgregent-backup
 * writes it, the worker adds the state, and pgregentctl reads it from POST /pgregent/restore. The
 * document is also stored with the copy, so its names are stable. */
#pragma once

/* The steps of pgregent-backup. */
#define COPY_JOB_RESTORE "copy-restore"
#define COPY_JOB_SERVE	 "copy-serve" /* runs as long as the server */
#define COPY_JOB_REMOVE	 "copy-remove"

/* In the response of a step or of the REST API: the document. It is missing if there is no copy. */
#define COPY_DOCUMENT "copy"
/* In the response of the REST API: the agent has just started, and has not looked for a copy yet.
 */
#define COPY_UNKNOWN "copy_unknown"
/* In the runtime directory: the document of the step that runs. */
#define COPY_PROGRESS_FILE "copy.json"

/* What the user has asked for. */
#define COPY_TARGET   "target"
#define COPY_TIMELINE "timeline" /* 0 = the usual one */
#define COPY_DATABASE "database" /* "" = all */
#define COPY_REPLACE  "replace"	 /* only in the request: another copy may be removed */

#define COPY_STATE     "state"
#define COPY_ERROR     "error" /* the cause of the states stopped and failed */
#define COPY_BACKUP    "backup"
#define COPY_BYTES     "bytes" /* that are restored from the backup */
#define COPY_DIRECTORY "directory"
#define COPY_WARNING   "warning"
/* How to connect. */
#define COPY_HOST      "host" /* the directory of the socket */
#define COPY_PORT      "port"
#define COPY_USER      "user"
#define COPY_BIN_DIR   "bin_dir"
#define COPY_DATABASES "databases" /* at most COPY_DATABASES_MAX names; postgres is the last */

#define COPY_DATABASES_MAX  20
#define COPY_DATABASE_BYTES 64

/* The values of COPY_STATE. */
#define COPY_RESTORING "restoring"
#define COPY_STARTING  "starting"
#define COPY_RUNNING   "running"
#define COPY_STOPPED   "stopped" /* its server has exited, and its files are kept */
#define COPY_REMOVING  "removing"
#define COPY_FAILED    "failed" /* its files are removed, and only the cause is left */
