/* The tar archive of pgregentctl report. It is built in memory, and everything that enters it is
 * masked here. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

#define ARCHIVE_BYTES	   (256 * 1024 * 1024)
#define ARCHIVE_TEXT_BYTES (8 * 1024 * 1024)

struct archive {
	json_t *secrets; /* an object of configurations whose secrets are masked; owned */
	struct buf tar;
	struct buf contents, missing; /* the two lists of the file MANIFEST */
};

void archive_init(struct archive *a);
void archive_done(struct archive *a);
/* what: the file's description in MANIFEST. */
void archive_add_text(struct archive *a, const char *name, const char *what, const char *text);
void archive_add_log(
	struct archive *a, const char *name, const char *what, const char *log, bool journal);
void archive_add_json(struct archive *a, const char *name, const char *what, const json_t *doc);
void archive_omit(struct archive *a, const char *name, const char *fmt, ...) PRINTF(3, 4);
/* Adds MANIFEST, and creates the file with mode 0600, complete or not at all. It never replaces a
 * file. A failure ends the run. */
void archive_write(struct archive *a, const char *path);

/* logs.c */
struct doctor;
void archive_add_logs(struct archive *a, const struct doctor *d);
