/* See sql_text.h. */
#include "worker/postgres/client/sql_text.h"

#include <string.h>

void sql_add_literal(struct buf *b, const char *text)
{
	/* standard_conforming_strings may be off: a backslash needs the E form. */
	if (strchr(text, '\\') != NULL)
		buf_adds(b, " E");
	buf_adds(b, "'");
	for (; *text != '\0'; text++) {
		if (*text == '\'' || *text == '\\')
			buf_add(b, text, 1);
		buf_add(b, text, 1);
	}
	buf_adds(b, "'");
}

void sql_add_ident(struct buf *b, const char *text)
{
	buf_add_quoted(b, '"', text);
}
