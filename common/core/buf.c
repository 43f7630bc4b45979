/* A growing byte buffer. See buf.h. */
#include "common/core/buf.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool reserve(struct buf *b, size_t more)
{
	if (b->failed)
		return false;
	if (more > b->max || b->len > b->max - more) {
		b->failed = true;
		return false;
	}
	size_t need = b->len + more + 1;
	if (need <= b->cap)
		return true;
	size_t cap = b->cap != 0 ? b->cap : 64;
	while (cap < need)
		cap *= 2;
	char *data = realloc(b->data, cap);
	if (data == NULL) {
		b->failed = true;
		return false;
	}
	b->data = data;
	b->cap = cap;
	return true;
}

void buf_add(struct buf *b, const void *bytes, size_t n)
{
	if (!reserve(b, n))
		return;
	if (n > 0)
		memcpy(b->data + b->len, bytes, n);
	b->len += n;
	b->data[b->len] = '\0';
}

void buf_adds(struct buf *b, const char *s)
{
	buf_add(b, s, strlen(s));
}

void buf_addv(struct buf *b, const char *fmt, va_list ap)
{
	char line[256]; /* what fits there is formatted once */
	va_list again;
	va_copy(again, ap);
	int n = vsnprintf(line, sizeof(line), fmt, again);
	va_end(again);
	if (n < 0) {
		b->failed = true;
	} else if ((size_t)n < sizeof(line)) {
		buf_add(b, line, (size_t)n);
	} else if (reserve(b, (size_t)n)) {
		vsnprintf(b->data + b->len, (size_t)n + 1, fmt, ap);
		b->len += (size_t)n;
	}
}

void buf_addf(struct buf *b, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	buf_addv(b, fmt, ap);
	va_end(ap);
}

void buf_add_shown(struct buf *b, const char *s)
{
	for (const unsigned char *p = (const unsigned char *)s; *p != '\0'; p++) {
		bool wide = p[0] == 0xc2 && p[1] >= 0x80 && p[1] < 0xa0; /* U+0080 to U+009F */
		if (*p == '\n')
			buf_adds(b, "\\n");
		else if (*p < 0x20 || *p == 0x7f || wide)
			buf_addf(b, "\\x%02x", wide ? *++p : *p);
		else
			buf_add(b, p, 1);
	}
}

void buf_add_quoted(struct buf *b, char quote, const char *text)
{
	buf_add(b, &quote, 1);
	for (; *text != '\0'; text++) {
		if (*text == quote)
			buf_add(b, &quote, 1);
		buf_add(b, text, 1);
	}
	buf_add(b, &quote, 1);
}

void buf_add_percent_encoded(struct buf *b, const char *text, const char *also)
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
				    "0123456789-._~";
	for (const char *p = text; *p != '\0'; p++) {
		if (strchr(plain, *p) != NULL || strchr(also, *p) != NULL)
			buf_add(b, p, 1);
		else
			buf_addf(b, "%%%02X", (unsigned char)*p);
	}
}

void buf_consume(struct buf *b, size_t n)
{
	if (n >= b->len)
		n = b->len;
	if (n == 0)
		return;
	memmove(b->data, b->data + n, b->len - n);
	b->len -= n;
	b->data[b->len] = '\0';
}

void buf_reset(struct buf *b)
{
	b->len = 0;
	b->failed = false;
	if (b->data != NULL)
		b->data[0] = '\0';
}

void buf_done(struct buf *b)
{
	free(b->data);
	b->data = NULL;
	b->len = b->cap = 0;
}

const char *buf_str(const struct buf *b)
{
	return b->data != NULL ? b->data : "";
}

void auto_free(void *p)
{
	free(*(void **)p);
}
