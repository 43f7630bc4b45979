/* Text as editors and shells save it: with a byte order mark, or as UTF-16, which PowerShell's ">"
 * writes. Every reader of a user's file or of standard input uses this. The functions that read
 * block. */
#pragma once
#include <stdio.h>

#include "common/core/buf.h"

enum text_encoding { TEXT_UNDECIDED, TEXT_BYTES, TEXT_UTF16_LITTLE, TEXT_UTF16_BIG, TEXT_UTF32 };

/* Appends the text without a byte order mark, and UTF-16 as UTF-8. Other bytes stay as they are. */
MUST_USE enum err_code text_input_decode(
	const char *bytes, size_t len, struct buf *out, struct err *err);
/* The same for all that is left of the file. */
MUST_USE enum err_code text_input_read(FILE *file, struct buf *out, struct err *err);

struct text_lines {
	FILE *file;
	enum text_encoding encoding; /* The first line decides it. */
};

/* The next line without its end. Returns ERR_NOTFOUND at the end of the input, and ERR_LIMIT after
 * it has read a line that does not fit. */
MUST_USE enum err_code text_input_line(
	struct text_lines *lines, char *out, size_t out_len, struct err *err);
/* The first line that is not blank, trimmed. */
MUST_USE enum err_code text_input_value(FILE *file, char *out, size_t out_len, struct err *err);
/* Removes blanks and line ends from both ends, also the invisible ones that a paste brings. */
void text_input_trim(char *text);
bool text_input_has_blank_edge(const char *text);
/* Trims each argument before "--", as a script with Windows' line ends or "$(cat FILE)" needs it.
 * The value of the option `verbatim`, which may be NULL, stays as it is. */
void text_input_trim_arguments(int argc, char **argv, const char *verbatim);
