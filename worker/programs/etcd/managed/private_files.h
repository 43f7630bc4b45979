/* The files of a managed node in raft.data_dir. Only their owner can read them, and each is
 * replaced atomically. pgregent-store and pgregent-setup. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"

/* The agent has not read the changed files yet. pgregent-store then makes it reload. */
#define RELOAD_FILE "reload"

#define PRIVATE_FILE_MAX (1024 * 1024)

/* ERR_NOTFOUND: there is no such file. */
MUST_USE enum err_code private_read(
	const char *dir, const char *name, struct buf *out, struct err *err);
json_t *private_read_json(const char *dir, const char *name, struct err *err);
/* A file that has this content is left alone. Otherwise *changed, which may be NULL, is set. */
MUST_USE enum err_code private_write(
	const char *dir, const char *name, const char *text, bool *changed, struct err *err);
MUST_USE enum err_code private_write_json(
	const char *dir, const char *name, const json_t *doc, bool *changed, struct err *err);
bool private_exists(const char *dir, const char *name);
void private_remove(const char *dir, const char *name);
