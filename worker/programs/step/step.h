/* What pgregent-pgupgrade and pgregent-backup share. Each of these programs does one step of an
 * operation and exits. It may block, and runs other programs. A step that cannot continue ends the
 * process with fail(), so each step must be safe to kill, and to repeat. */
#pragma once
#include <libpq-fe.h>
#include <jansson.h>
#include <sys/stat.h>

#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/model/pg_upgrade.h"
#include "common/model/pgstate.h"

#define PRIVATE_PORT "50432"	   /* only the name of a socket in a directory of our own */
#define OUTPUT_MAX   (1024 * 1024) /* of a text file; process_run raises it as needed */

struct path {
	char s[LIMIT_PATH];
};

struct job {
	const json_t *request;
	struct pg_upgrade u;
	json_t *response;
	struct path data, work, other; /* other: work/new */
	struct path sockets;	       /* of the servers that are started here */
	struct path cwd;	       /* of the programs that are run; "" or missing = "/" */
	struct path old_bin, new_bin;
	void (*while_waiting)(void); /* called often while a program runs; may be NULL */
};

/* Each program defines this in its main.c. */
_Noreturn void step_respond(const char *outcome, const char *error);

/* step.c */
_Noreturn void fail(const char *fmt, ...) PRINTF(1, 2);
_Noreturn void fail_for_now(const char *fmt, ...) PRINTF(1, 2); /* a later attempt may succeed */
struct path path_of(const char *fmt, ...) PRINTF(1, 2);
const char *request_text(const struct job *j, const char *key); /* "" = none */
/* From the first error of a program on, because a long statement may follow that. */
const char *output_cause(const struct buf *output);
json_t *text_json(const char *text); /* one line of valid UTF-8, cut if it is long */

/* process.c */
void process_own_descendants(void); /* they are killed when this process is told to end */
void process_kill_descendants(void);
/* The first words, and then those up to NULL. The caller frees the list, which ends with NULL. */
const char **process_arguments(const char *const *first, size_t count, const char *const *more);
/* Runs dir/argv[0] in j->cwd. True: it exited with 0. */
bool process_run(const struct job *j, const char *dir, const char *const *argv, struct buf *output);
/* The same for output that is parsed: standard error is appended only after a failure. */
bool process_query(
	const struct job *j, const char *dir, const char *const *argv, struct buf *output);
const char *output_end(const struct buf *output);

/* sql.c */
PGconn *sql_try_connect(const json_t *words, const char *dbname); /* check PQstatus */
PGconn *sql_connect(const json_t *words, const char *dbname);
PGresult *sql_rows(PGconn *conn, const char *query);
int64_t sql_number(PGconn *conn, const char *query); /* the first value of the result */
json_t *sql_databases(const struct job *j);
void sql_export(const json_t *words); /* as PGHOST and the like, for other programs */
/* A connection on which the leader's files can be read; NULL with the cause. */
PGconn *sql_leader(const struct job *j, struct buf *why);

/* files.c */
typedef void (*visit_fn)(const char *path, const char *name, const struct stat *st, void *arg);
/* Parents first. name counts from root. Only root/below itself may be a symbolic link. */
void files_walk(const char *root, const char *below, visit_fn fn, void *arg);
json_t *files_list(const char *dir); /* names; empty if there is no such directory */
bool files_exist(const char *path);
/* False also if the file does not fit; out then has its beginning. */
bool files_read(const char *path, struct buf *out);
void files_read_end(const char *path, struct buf *out); /* as much of a log as fits */
void files_write(const char *path, const char *text);	/* durably */
void files_remove(const char *path);			/* a file or a tree */
void files_make_dir(const char *path, mode_t mode);
void files_sync(const char *path);
void write_all(int fd, const void *bytes, size_t len, const char *path);

/* data_dir.c */
int data_major(const char *dir); /* 0 = none */
struct pg_control data_control(const char *dir);
bool data_belongs_to_version(const char *name);	 /* at the top of a data directory */
void data_carry_user_files(const struct job *j); /* from .data to .other */
