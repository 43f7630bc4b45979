/* See http_head.h. */
#include "common/ext/http_head.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/core/str.h"

#define DIGITS		  "0123456789"
#define LENGTH_DIGITS_MAX 18 /* always fits in 64 bits */

static bool is_word(const char *text, size_t len, const char *word)
{
	return len == strlen(word) && strncasecmp(text, word, len) == 0;
}

/* A length may be repeated, but never with another value (RFC 9112, 6.3). */
static bool take_length(struct http_head *h, const char *item, size_t len)
{
	uint64_t length = strtoull(item, NULL, 10);
	if (len == 0 || len > LENGTH_DIGITS_MAX || strspn(item, DIGITS) != len ||
		(h->sized && h->length != length))
		return false;
	h->sized = true;
	h->length = length;
	return true;
}

static bool take_item(
	struct http_head *h, const char *name, size_t name_len, const char *item, size_t len)
{
	if (is_word(name, name_len, "Content-Length"))
		return take_length(h, item, len);
	if (is_word(name, name_len, "Connection"))
		h->closes |= is_word(item, len, "close");
	if (is_word(name, name_len, "Transfer-Encoding") && len > 0) {
		if (h->chunked || !is_word(item, len, "chunked"))
			return false; /* no other coding was offered */
		h->chunked = true;
	}
	return true;
}

/* The value is a list with commas; the same header may also come in several lines. */
static bool take_line(struct http_head *h, const char *line)
{
	size_t name_len = strcspn(line, ": \t\r");
	const char *at = line + name_len;
	if (name_len == 0 || *at != ':')
		return false;
	do {
		at += 1 + strspn(at + 1, " \t");
		size_t span = strcspn(at, ",\r"), len = span;
		while (len > 0 && (at[len - 1] == ' ' || at[len - 1] == '\t'))
			len--;
		if (!take_item(h, line, name_len, at, len))
			return false;
		at += span;
	} while (*at == ',');
	return true;
}

bool http_head_read(char *text, struct http_head *out)
{
	bool old = str_starts(text, "HTTP/1.0 ");
	if (!old && !str_starts(text, "HTTP/1.1 "))
		return false;
	const char *code = text + strlen("HTTP/1.1 ");
	if (strspn(code, DIGITS) != 3 || code[0] == '0' || (code[3] != ' ' && code[3] != '\r'))
		return false;
	struct http_head h = { .status = strtol(code, NULL, 10), .closes = old };
	for (char *p = text; (p = strstr(p, "\r\n")) != NULL; p += 2) {
		if (p[2] == ' ' || p[2] == '\t')
			p[0] = p[1] = ' ';
	}
	for (const char *p = text; (p = strstr(p, "\r\n")) != NULL && p[2] != '\0'; p += 2) {
		if (!take_line(&h, p + 2))
			return false;
	}
	if (old && h.chunked)
		return false;
	/* With both, the chunks count, and a proxy on the way may have counted otherwise. */
	h.closes |= h.chunked && h.sized;
	*out = h;
	return true;
}
