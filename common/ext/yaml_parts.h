/* What the files of the YAML reader and writer share. Worker, api and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <jansson.h>
#include <yaml.h>

#include "common/core/buf.h"

/* A float of YAML 1.1, infinity and not-a-number too. */
bool yaml_is_real(const char *text);
/* A scalar with an explicit tag; NULL: the tag is unknown or does not fit the text. */
json_t *yaml_tagged(const char *tag, const char *text);

/* The bytes of a document as UTF-8 with its line ends as they are: a byte-order mark is dropped,
 * UTF-16 is converted. ERR_PARSE names line and column of what is neither. */
MUST_USE enum err_code yaml_decode(const char *bytes, size_t len, struct buf *out, struct err *err);

/* Where a quoted text that spans lines began: a later error may be the fault of its quote. */
struct yaml_quoted {
	bool seen;
	size_t line, column, end_line;
};
/* The parser's complaint as a cause that the author of the file can mend. */
void yaml_explain(const yaml_parser_t *p, const char *text, const struct yaml_quoted *quoted,
	struct err *err);
/* Line n (from 1) without its end; length 0 behind the last one. */
const char *yaml_line(const char *text, size_t n, size_t *out_len);
/* A blank that is none for YAML, at the start of s: its name, else NULL. */
const char *yaml_odd_blank(const char *s);
/* A typographic quotation mark at the start of s. */
bool yaml_odd_quote(const char *s);
