/* The slow operations: removing or setting aside the data directory with the targets of its WAL and
 * tablespace links (L1), clearing a directory, measuring one. Carried out in slices. Run by
 * pgregent-files. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "common/core/buf.h"
#include "common/core/err.h"
#include "worker/programs/files/fs.h"
#include "worker/programs/files/tree.h"

#define DATADIR_TARGETS_BYTES (4 << 20) /* the paths of WAL, tablespaces and the data directory */

enum slow_kind {
	SLOW_NONE = 0,
	SLOW_SIZE,
	SLOW_CLEAR,
	SLOW_REMOVE,
	SLOW_SET_ASIDE,
	SLOW_LEFTOVERS,
	SLOW_REWIND_BEGIN,
	SLOW_REWIND_END,
};

/* What a target is; the first letter of its entry. */
#define PART_DATA  'd'
#define PART_WAL   'w' /* only what PostgreSQL makes there is removed */
#define PART_SPACE 's' /* <location>/PG_<major>_<catalog>, never the location */

struct slow {
	enum slow_kind kind; /* NONE: idle */
	bool walking;
	bool removal_failed; /* so the targets are being set aside instead */
	struct tree tree;
	const struct fs *fs;
	struct buf targets; /* a letter and an absolute name, each with its zero; the data
			       directory last */
	size_t next;	    /* into targets */
	unsigned taken;	    /* SET_ASIDE: names of the current target that hold files of others */
	int64_t value;
	int64_t data_dir_token; /* of dir_identity.h, when the targets were chosen */
};

/* Begin. ERR_STATE: a process of PostgreSQL runs in the data directory. rest: of LEFTOVERS, its
 * strings. */
MUST_USE enum err_code slow_start(struct slow *s, enum slow_kind kind, const struct fs *fs,
	const char *path, const char *rest, size_t rest_len, struct err *err);
void slow_add(struct slow *s, char part, const char *path);
/* Go on for a moment. MORE, DONE (s->value), or FAILED with err; then idle again. */
enum tree_step slow_slice(struct slow *s, struct err *err);
void slow_done(struct slow *s);
/* A process named postgres, or the one that postmaster.pid names, with its working directory here;
 * 0 = none. */
pid_t datadir_user(const char *data_dir);
/* The process, whatever its name, has its working directory there. */
bool datadir_runs_in(pid_t pid, const char *data_dir);
