/* YAML 1.1 as PyYAML's safe loader resolves it, into jansson values; and back in PyYAML's block
 * style. Worker, api and pgregentctl use it. */
#pragma once
#include <jansson.h>

#include "common/core/buf.h"
#include "common/core/err.h"

/* One document; an empty one is null. NULL with err ("line N, column M: cause") on a syntax error,
 * a second document, or a bound. */
json_t *yaml_read(const char *text, size_t len, struct err *err);
json_t *yaml_read_file(const char *path, struct err *err);
/* What a caller wants besides the values. */
struct yaml_source {
	/* Keys whose plain scalars stay what is written, but for null; ended with NULL. */
	const char *const *text_keys;
	/* Whether the value of a key must stay out of the notes. May be NULL. */
	bool (*is_secret)(const char *key);
	/* An object that gets the line of each node: {"a.b.0": 3}. Negative: an alias repeats the
	 * node elsewhere. */
	json_t *lines;
	/* Lines about what is legal and hardly meant: a key that is given twice and the like. */
	struct buf *notes;
	/* The key whose value the text is, for the notes; NULL: the text is a whole file. */
	const char *key;
};
json_t *yaml_read_source(
	const char *text, size_t len, const struct yaml_source *want, struct err *err);
json_t *yaml_read_file_source(const char *path, const struct yaml_source *want, struct err *err);
/* One plain scalar as the loader resolves it: "on" is true, "010" is 8, "1.2.3" is text. */
json_t *yaml_scalar(const char *text);
/* Block style, keys sorted, width 200, as PyYAML's safe_dump(default_flow_style=False). */
MUST_USE bool yaml_write(const json_t *v, struct buf *out);
MUST_USE bool yaml_write_wide(const json_t *v, int width, struct buf *out);
/* Flow style on one line: {a: 1, b: true}. */
MUST_USE bool yaml_write_flow(const json_t *v, struct buf *out);
