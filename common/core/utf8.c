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
