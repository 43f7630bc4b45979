/* Tells whether a path still leads to the directory that it led to before. A mount, a rename or a
 * changed symbolic link can put other data there at any moment. Run by pgregent-files. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/buf.h"
#include "common/core/err.h"

#define DIR_IDENTITY_TEXT_BYTES 96

/* A positive number that differs for another directory. It is valid until the next reboot. All
 * paths that lead to nothing have the same one. */
int64_t dir_identity_token(const char *path);
/* Fails if the path leads to another directory than the one with this token; 0 = any. */
MUST_USE enum err_code dir_identity_check(const char *path, int64_t token, struct err *err);
/* "device=8:1 inode=1234", for the log. */
const char *dir_identity_describe(const char *path, char out[static DIR_IDENTITY_TEXT_BYTES]);

/* Appends a claim, which is one line without its newline. It covers the directory at the path, and
 * any that is created in its place later. It stays valid after a reboot, which may renumber the
 * devices. */
void dir_claim_format(const char *path, struct buf *out);
/* Whether the claim covers what is at the path now. A path that leads to nothing is covered. */
bool dir_claim_covers(const char *claim, const char *path);
