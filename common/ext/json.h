/* Bounded, typed access to JSON over jansson, and the comparisons and merges that Patroni makes by
 * their text. Worker, api and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

#include "common/core/buf.h"

/* Parse one document; depth at most LIMIT_JSON_DEPTH. NULL with err on anything else. */
json_t *json_read(const char *text, size_t len, struct err *err);
/* The same of a string, for a caller that needs no reason. text may be NULL. */
json_t *json_read_str(const char *text);
/* The same for JSON from PostgreSQL: a byte that is not UTF-8 becomes a question mark. */
json_t *json_read_repaired(const char *text);
/* How often jansson has failed to get memory since the first call. Its copies and merges omit
 * values in that case, so compare the count before and after them. */
unsigned json_memory_failures(void);
/* "a.b.c" through objects; NULL when a step is missing. Borrowed. */
json_t *json_path(const json_t *root, const char *path);
const char *json_path_str(const json_t *root, const char *path); /* NULL: absent or no string */
/* The same of a setting that may be left out: an empty text is none, too. */
const char *json_path_text(const json_t *root, const char *path);
const char *json_path_or_empty(const json_t *root, const char *path); /* "": absent or no string */
int64_t json_path_int(const json_t *root, const char *path);	      /* 0: absent or no integer */
/* The map below key; a new one replaces any other value. Borrowed. */
json_t *json_map_at(json_t *parent, const char *key);
/* Whether list is this string, or an array that has it. */
bool json_names(const json_t *list, const char *name);
/* A new string; null for a text that is NULL, empty or not UTF-8. */
json_t *json_string_or_null(const char *text);
/* Truth as Python has it: null, false, 0, "", [] and {} are false, all else true. */
bool json_truthy(const json_t *v);
/* A number as Python writes it. */
void json_real_text(double d, char *out, size_t len);
/* A scalar as Python prints it: True, None, 1, 1.5, text; false when it is an array or object. */
MUST_USE bool json_text(const json_t *v, char *out, size_t len);
/* Any value as Python prints it: a scalar as above; texts inside lists and maps are quoted. */
void json_repr(const json_t *v, struct buf *out);
/* Deep comparison, scalars by their text: 1 equals "1", true does not equal "true". */
bool json_same(const json_t *a, const json_t *b);
/* The patch rule of PATCH /config and of configuration files: null removes, objects recurse, the
 * rest replaces when the text differs. Returns whether anything changed. */
bool json_patch(json_t *target, const json_t *patch);
/* ASCII with ", " and ": " as Python prints it; members in order. NULL: no memory. Freed by the
 * caller. */
char *json_python(const json_t *v);
/* ASCII without blanks. */
char *json_compact(const json_t *v);
