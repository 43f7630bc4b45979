/* Code that pgregent-pgupgrade and pgregent-backup share. Each of these programs does one step of
 * an operation and exits. A step may block and may run other programs. A step that cannot continue
 * calls fail(), which exits at once. So each step must be safe to kill and to repeat. */
#pragma once
#include <jansson.h>
#include <sys/stat.h>

#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/ext/sql.h"
#include "common/model/pg_upgrade.h"
#include "common/model/pgstate.h"
#include "common/model/step_fields.h"

/* Port of the temporary PostgreSQL servers. It only names a Unix socket in a private directory. */
#define PRIVATE_PORT "50432"
/* Size limit of a buffer that holds a text file or a program's output. process_run() raises the
 * buffer's limit if the output is larger. */
#define OUTPUT_MAX (1024 * 1024)

struct path {
	char s[LIMIT_PATH];
};

struct job {
	const json_t *request;
	struct pg_upgrade u;
	json_t *response;
	/* `data` is the data directory. `work` is the operation's own directory. `other` is
	 * work/new, where the new data directory is built. */
	struct path data, work, other;
	struct path sockets; /* socket directory of the temporary PostgreSQL servers */
	struct path cwd;     /* working directory of child programs; "/" is the fallback */
	struct path old_bin, new_bin;
	void (*while_waiting)(void); /* called often while a program runs; may be NULL */
};

/* Reports the outcome of the step and exits. Each program defines it in its main.c. */
_Noreturn void step_respond(const char *outcome, const char *error);

/* step.c */
_Noreturn void fail(const char *fmt, ...) PRINTF(1, 2);
_Noreturn void fail_for_now(const char *fmt, ...) PRINTF(1, 2); /* a later attempt may succeed */
struct path path_of(const char *fmt, ...) PRINTF(1, 2);
/* These read a field of the request, or of its options, by a name of common/model/step_fields.h and
 * the headers that it lists. An absent field gives NULL, "", 0 or false. Values are borrowed. */
json_t *request_value(const struct job *j, const char *key);
const char *request_text(const struct job *j, const char *key);
int64_t request_number(const struct job *j, const char *key);
bool request_flag(const struct job *j, const char *key);
json_t *option_value(const struct job *j, const char *key);
const char *option_text(const struct job *j, const char *key);
int64_t option_number(const struct job *j, const char *key);
bool option_flag(const struct job *j, const char *key);
/* Returns the part of a program's output that starts at the error message. If there is no error
 * message, returns the last lines. The last lines alone could miss the error, because a long SQL
 * statement may follow it. */
const char *output_cause(const struct buf *output);
json_t *text_json(const char *text); /* one line of valid UTF-8, cut if it is long */

/* process.c */
/* Makes sure that all descendants are killed when this program exits or is killed. */
void process_own_descendants(void);
void process_kill_descendants(void);
/* On some file systems not even SIGKILL ends a call that hangs. After this, such a descendant is
 * awaited only for seconds. It is for steps that leave nothing behind which a later one could meet.
 */
void process_leave_stuck_descendants(void);
/* Forks, and returns only in the child. The parent exits with the child's status, and asks gives_up
 * each second until then. If that returns true, it kills all descendants, and exits like a shell
 * whose command was killed by a signal. */
void process_watch(bool (*gives_up)(void *arg), void *arg);
/* Returns a NULL-terminated argv: `count` strings of `first`, then the NULL-terminated list `more`.
 * The caller frees the array. */
const char **process_arguments(const char *const *first, size_t count, const char *const *more);
/* From now on fn is called often while a program runs, like job.while_waiting. NULL ends that. */
void process_observe(void (*fn)(void));
/* Runs dir/argv[0] in j->cwd, and returns whether it exited with status 0. */
bool process_run(const struct job *j, const char *dir, const char *const *argv, struct buf *output);
/* Like process_run(), but omits stderr unless the program fails, so the output can be parsed. */
bool process_query(
	const struct job *j, const char *dir, const char *const *argv, struct buf *output);
const char *output_end(const struct buf *output);

/* sql.c */
PGconn *sql_try_connect(const json_t *words, const char *dbname); /* check PQstatus */
/* Another session in the database of `other`. Check PQstatus. */
PGconn *sql_try_connect_like(const json_t *words, PGconn *other, const char *more_options);
PGconn *sql_connect(const json_t *words, const char *dbname);
PGresult *sql_rows(PGconn *conn, const char *query);
int64_t sql_number(PGconn *conn, const char *query); /* the first value of the result */
json_t *sql_databases_of(const json_t *words);
json_t *sql_databases(const struct job *j); /* of the local server */
/* Exports connection parameters as environment variables, such as PGHOST, for child programs. */
void sql_export(const json_t *words);
/* Exports PGOPTIONS, so that no setting of a database or a role ends a child's session. */
void sql_export_options(int major, const char *more);
/* Connects to the leader as a user who may read its files. Returns NULL and sets `why` on
 * failure. */
PGconn *sql_leader(const struct job *j, struct buf *why);

/* files.c */
typedef void (*visit_fn)(const char *path, const char *name, const struct stat *st, void *arg);
/* Calls fn for each entry under the path `root`/`below`. A directory is visited before its
 * contents. fn's `name` is relative to `root`. No symbolic link is followed, except the starting
 * path itself. */
void files_walk(const char *root, const char *below, visit_fn fn, void *arg);
json_t *files_list(const char *dir); /* names; empty if there is no such directory */
bool files_exist(const char *path);
/* Returns false on an error, or if the file is too large; `out` then holds its beginning. */
bool files_read(const char *path, struct buf *out);
void files_read_end(const char *path, struct buf *out); /* reads as much of the tail as fits */
void files_write(const char *path, const char *text);	/* durably */
/* From now on files_remove() ends the step if a disk was mounted above this data directory, because
 * the step has examined other files. */
void files_pin(const char *data_dir);
void files_remove(const char *path); /* a file or a tree */
void files_make_dir(const char *path, mode_t mode);
void files_sync(const char *path);
void files_sync_dir_of(const char *path);
void files_sync_data(const char *data_dir); /* with the volumes of its WAL and tablespaces */
void write_all(int fd, const void *bytes, size_t len, const char *path);

/* data_dir.c */
int data_major(const char *dir); /* 0 = none */
struct pg_control data_control(const char *dir);
/* Whether PostgreSQL manages this top-level entry of a data directory. All other entries are user
 * files, such as configuration, certificates or logs. */
bool data_belongs_to_version(const char *name);
/* Copies or hard-links the user files of the data directory j->data into j->other. */
void data_carry_user_files(const struct job *j);
