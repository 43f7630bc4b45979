/* Programs of PostgreSQL as --validate-config and --generate-sample-config look at them. One-shot
 * processes only: program_version starts a child and waits for it. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/core/buf.h"

/* Limits for a program that ends at once unless the machine is busy. The short one is for a check
 * that can be left out, the long one for a result without which the caller's work fails. */
#define PROGRAM_OPTIONAL_MS 5000
#define PROGRAM_REQUIRED_MS 30000

/* An executable file `name` in dir ("" or NULL: in PATH); a name with a slash is taken as it is. */
MUST_USE bool program_find(const char *dir, const char *name, char *out, size_t out_len);
MUST_USE bool program_find_etcd(char *out, size_t out_len); /* for the section raft */
/* Major version of `postgres --version` as text ("15", "9.6"). */
MUST_USE enum err_code program_version(const char *dir, const char *name, int64_t timeout_ms,
	char *out_major, size_t out_len, struct err *err);
/* Its output and errors, in English; input is what /dev/stdin holds. ERR_OK: it
 * ended well. Neither this nor program_version runs a program as root. */
MUST_USE enum err_code program_run(const char *const *argv, const char *input, int64_t timeout_ms,
	struct buf *out, struct err *err);
/* "15" -> 150000, "9.6" -> 90600; 0 = not understood. */
int32_t program_version_number(const char *major);
