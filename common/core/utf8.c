/* See utf8.h. */
#include "common/core/utf8.h"

#include <string.h>

size_t utf8_fit(const char *text, size_t n, size_t max)
{
	if (n <= max)
		return n;
	while (max > 0 && ((unsigned char)text[max] & 0xc0) == 0x80)
		max--;
	return max;
}

void utf8_copy(char *dst, size_t dst_len, const char *src)
{
	size_t n = utf8_fit(src, strlen(src), dst_len - 1);
	memcpy(dst, src, n);
	dst[n] = '\0';
}

/* Returns 0 for a sequence that is cut short, overlong, a surrogate, or beyond U+10FFFF. */
static size_t character_bytes(const unsigned char *p)
{
	if (p[0] < 0x80)
		return 1;
	if (p[0] < 0xc2 || p[0] > 0xf4)
		return 0;
	size_t n = p[0] < 0xe0 ? 2 : p[0] < 0xf0 ? 3 : 4;
	unsigned low = p[0] == 0xe0 ? 0xa0 : p[0] == 0xf0 ? 0x90 : 0x80;
	unsigned high = p[0] == 0xed ? 0x9f : p[0] == 0xf4 ? 0x8f : 0xbf;
	if (p[1] < low || p[1] > high)
		return 0;
	for (size_t i = 2; i < n; i++) {
		if ((p[i] & 0xc0) != 0x80)
			return 0;
	}
	return n;
}

void utf8_repair(char *text, char replacement)
{
	while (*text != '\0') {
		size_t n = character_bytes((const unsigned char *)text);
		if (n == 0)
			*text++ = replacement;
		text += n;
	}
}
