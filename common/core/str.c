/* Small string helpers. See str.h. */
#include "common/core/str.h"

#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

bool str_copy_n(char *dst, size_t dst_len, const char *src, size_t n)
{
	n = strnlen(src, n);
	if (n >= dst_len) {
		if (dst_len > 0)
			dst[0] = '\0';
		return false;
	}
	memmove(dst, src, n);
	dst[n] = '\0';
	return true;
}

bool str_copy(char *dst, size_t dst_len, const char *src)
{
	return str_copy_n(dst, dst_len, src, strlen(src));
}

void str_copy_or_empty(char *dst, size_t dst_len, const char *src)
{
	if (src == NULL || !str_copy(dst, dst_len, src))
		dst[0] = '\0';
}

void str_copy_end(char *dst, size_t dst_len, const char *src)
{
	static const char gap[] = "... ";
	size_t n = strlen(src);
	if (str_copy_n(dst, dst_len, src, n) || dst_len <= sizeof(gap))
		return;
	memcpy(dst, gap, sizeof(gap));
	const char *from = src + n - (dst_len - sizeof(gap)), *blank = strpbrk(from, " \n");
	if (blank != NULL && blank[1] != '\0')
		from = blank + 1;
	memcpy(dst + sizeof(gap) - 1, from, strlen(from) + 1);
}

bool str_format(char *dst, size_t dst_len, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	int n = vsnprintf(dst, dst_len, fmt, ap);
	va_end(ap);
	if (n < 0 || (size_t)n >= dst_len) {
		if (dst_len > 0)
			dst[0] = '\0';
		return false;
	}
	return true;
}

bool str_eq(const char *a, const char *b)
{
	return a == b || (a != NULL && b != NULL && strcmp(a, b) == 0);
}

bool str_eq_nocase(const char *a, const char *b)
{
	return a == b || (a != NULL && b != NULL && strcasecmp(a, b) == 0);
}

bool str_starts(const char *s, const char *prefix)
{
	return strncmp(s, prefix, strlen(prefix)) == 0;
}

bool str_ends(const char *s, const char *suffix)
{
	size_t a = strlen(s), b = strlen(suffix);
	return a >= b && strcmp(s + a - b, suffix) == 0;
}

bool str_is_one_line(const char *s)
{
	for (; *s != '\0'; s++) {
		if ((unsigned char)*s < ' ')
			return false;
	}
	return true;
}

int str_hex_digit(char c)
{
	if (c >= '0' && c <= '9')
		return c - '0';
	if (c >= 'a' && c <= 'f')
		return c - 'a' + 10;
	return c >= 'A' && c <= 'F' ? c - 'A' + 10 : -1;
}

void str_copy_first_line(char *dst, size_t dst_len, const char *text, size_t len)
{
	size_t n = 0;
	while (len > 0 && isspace((unsigned char)*text)) {
		text++;
		len--;
	}
	for (; n < len && n + 1 < dst_len && text[n] != '\n' && text[n] != '\0'; n++)
		dst[n] = isprint((unsigned char)text[n]) ? text[n] : ' ';
	while (n > 0 && dst[n - 1] == ' ')
		n--;
	dst[n] = '\0';
}

bool str_among(const char *word, const char *const *words)
{
	while (*words != NULL && !str_eq(word, *words))
		words++;
	return *words != NULL;
}

bool str_among_nocase(const char *word, const char *const *words)
{
	while (*words != NULL && !str_eq_nocase(word, *words))
		words++;
	return *words != NULL;
}

bool str_in_list(const char *word, const char *list, char separator)
{
	size_t len = strlen(word);
	for (const char *p = list; *p != '\0';) {
		size_t n = (size_t)(strchrnul(p, separator) - p);
		if (n == len && memcmp(p, word, n) == 0)
			return true;
		p += n + (p[n] == separator);
	}
	return false;
}

int str_order(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

bool str_to_i64(const char *s, int64_t *out)
{
	const char *p = s + (*s == '-' || *s == '+');
	if (!isdigit((unsigned char)*p))
		return false;
	char *end;
	errno = 0;
	long long v = strtoll(s, &end, 10);
	if (errno != 0 || *end != '\0')
		return false;
	*out = v;
	return true;
}

bool str_to_u64(const char *s, uint64_t *out)
{
	if (!isdigit((unsigned char)*s))
		return false;
	char *end;
	errno = 0;
	unsigned long long v = strtoull(s, &end, 10);
	if (errno != 0 || *end != '\0')
		return false;
	*out = v;
	return true;
}
