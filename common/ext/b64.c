/* See b64.h. What comes from outside is bounded by its own length. */
#include <stdlib.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/ext/b64.h"

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

char *b64_encode(const void *bytes, size_t len)
{
	const unsigned char *p = bytes;
	char *out = malloc((len + 2) / 3 * 4 + 1);
	size_t n = 0;
	for (size_t i = 0; out != NULL && i < len; i += 3) {
		unsigned v = (unsigned)p[i] << 16 | (i + 1 < len ? (unsigned)p[i + 1] << 8 : 0) |
			     (i + 2 < len ? p[i + 2] : 0);
		out[n++] = alphabet[v >> 18];
		out[n++] = alphabet[v >> 12 & 63];
		out[n++] = i + 1 < len ? alphabet[v >> 6 & 63] : '=';
		out[n++] = i + 2 < len ? alphabet[v & 63] : '=';
	}
	if (out != NULL)
		out[n] = '\0';
	return out;
}

char *b64_decode(const char *text, size_t *out_len)
{
	size_t len = strlen(text), n = 0;
	char *out = malloc(len / 4 * 3 + 4);
	unsigned v = 0;
	int bits = 0;
	for (size_t i = 0; out != NULL && i < len && text[i] != '='; i++) {
		const char *at = strchr(alphabet, text[i]);
		if (at == NULL)
			break;
		v = v << 6 | (unsigned)(at - alphabet);
		bits += 6;
		if (bits >= 8) {
			bits -= 8;
			out[n++] = (char)(v >> bits & 0xff);
		}
	}
	if (out != NULL)
		out[n] = '\0';
	*out_len = n;
	return out;
}

json_t *b64_json(const char *text)
{
	AUTO_FREE char *s = b64_encode(text, strlen(text));
	return json_string(s);
}
