/* A growing byte buffer with a maximum fixed at birth and a sticky failure flag: append freely,
 * test once. Always zero-terminated while not failed. The owner frees it with buf_done (or
 * AUTO(buf)). Every process uses it. */
#pragma once
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>

#include "common/core/err.h"
#include "common/core/fd.h"

struct buf {
	char *data; /* NULL until the first byte */
	size_t len, cap, max;
	bool failed; /* over max, or no memory; the content stays as it was before the failing call
		      */
};

#define BUF_INIT(maximum)                                                                          \
	{                                                                                          \
		.max = (maximum)                                                                   \
	}

void buf_add(struct buf *b, const void *bytes, size_t n);
void buf_adds(struct buf *b, const char *s);
void buf_addf(struct buf *b, const char *fmt, ...) PRINTF(2, 3);
void buf_addv(struct buf *b, const char *fmt, va_list ap);
/* Text of a user for a message: control characters are written out, so that it stays one line and
 * moves no cursor. */
void buf_add_shown(struct buf *b, const char *s);
/* Between two quotes, and with each quote in it doubled. */
void buf_add_quoted(struct buf *b, char quote, const char *text);
/* As part of a URL. also: what stays as it is besides letters, digits and "-._~". */
void buf_add_percent_encoded(struct buf *b, const char *text, const char *also);
void buf_consume(struct buf *b, size_t n); /* drop n bytes from the front */
void buf_reset(struct buf *b);		   /* empty, keeps memory, clears the failure */
void buf_done(struct buf *b);
const char *buf_str(const struct buf *b); /* never NULL */

#define AUTO(type) __attribute__((cleanup(type##_done))) struct type
#define AUTO_FREE  __attribute__((cleanup(auto_free)))
void auto_free(void *p);
