/* Bytes of a file to the text that the YAML parser takes, or the place and the cause why not: the
 * parser itself says "line 1" for each of these. See yaml_parts.h. */
#include <string.h>

#include "common/core/text_input.h"
#include "common/ext/yaml_parts.h"

/* One character of valid UTF-8: its length, 0 = not UTF-8. */
static size_t utf8_char(const unsigned char *s, size_t left, uint32_t *out)
{
	static const uint32_t least[] = { 0, 0, 0x80, 0x800, 0x10000 };
	size_t n = s[0] < 0x80 ? 1 : s[0] < 0xc2 ? 0 : s[0] < 0xe0 ? 2 : s[0] < 0xf0 ? 3 : 4;
	if (n == 0 || n > left || s[0] > 0xf4)
		return 0;
	uint32_t c = n == 1 ? s[0] : s[0] & (0xff >> (n + 1));
	for (size_t i = 1; i < n; i++) {
		if ((s[i] & 0xc0) != 0x80)
			return 0;
		c = c << 6 | (s[i] & 0x3f);
	}
	if (n > 1 && (c < least[n] || (c >= 0xd800 && c < 0xe000) || c > 0x10ffff))
		return 0;
	*out = c;
	return n;
}

/* What YAML allows in a file. */
static bool printable(uint32_t c)
{
	return c == '\t' || c == '\n' || c == '\r' || (c >= 0x20 && c < 0x7f) || c == 0x85 ||
	       (c >= 0xa0 && c != 0xfeff && c != 0xfffe && c != 0xffff);
}

static enum err_code check(const char *text, size_t len, struct err *err)
{
	size_t line = 1, column = 1;
	for (size_t i = 0; i < len;) {
		const unsigned char *s = (const unsigned char *)text + i;
		uint32_t c = 0;
		size_t n = utf8_char(s, len - i, &c);
		if (n == 0)
			return err_set(err, ERR_PARSE, 0,
				"line %zu, column %zu: not UTF-8 (byte %02X): save the file as "
				"UTF-8",
				line, column, s[0]);
		if (c == 0xfeff)
			return err_set(err, ERR_PARSE, 0,
				"line %zu, column %zu: a byte-order mark inside of the file "
				"(U+FEFF): "
				"remove it",
				line, column);
		if (!printable(c))
			return err_set(err, ERR_PARSE, 0,
				"line %zu, column %zu: a control character (U+%04X) is not "
				"allowed",
				line, column, c);
		bool ends = c == '\n' || (c == '\r' && (i + 1 == len || text[i + 1] != '\n'));
		line += ends;
		column = ends ? 1 : column + 1;
		i += n;
	}
	return ERR_OK;
}

enum err_code yaml_decode(const char *bytes, size_t len, struct buf *out, struct err *err)
{
	enum err_code rc = text_input_decode(bytes, len, out, err);
	return rc == ERR_OK ? check(buf_str(out), out->len, err) : rc;
}

const char *yaml_odd_blank(const char *s)
{
	static const struct {
		const char *bytes, *name;
	} rows[] = {
		{ "\xc2\xa0", "no-break space (U+00A0)" },
		{ "\xe2\x80\xaf", "narrow no-break space (U+202F)" },
		{ "\xe2\x80\x8b", "zero-width space (U+200B)" },
		{ "\xe3\x80\x80", "ideographic space (U+3000)" },
		{ "\xe1\x9a\x80", "ogham space (U+1680)" },
		{ "\xe2\x81\x9f", "mathematical space (U+205F)" },
		{ "\xe2\x81\xa0", "word joiner (U+2060)" },
	};
	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		if (strncmp(s, rows[i].bytes, strlen(rows[i].bytes)) == 0)
			return rows[i].name;
	}
	/* U+2000 to U+200A: blanks of other widths. */
	if (strncmp(s, "\xe2\x80", 2) == 0 && (unsigned char)s[2] >= 0x80 &&
		(unsigned char)s[2] <= 0x8a)
		return "typographic space (U+2000 to U+200A)";
	return NULL;
}

bool yaml_odd_quote(const char *s)
{
	/* U+2018 to U+201F, U+00AB, U+00BB */
	return (strncmp(s, "\xe2\x80", 2) == 0 && (unsigned char)s[2] >= 0x98 &&
		       (unsigned char)s[2] <= 0x9f) ||
	       strncmp(s, "\xc2\xab", 2) == 0 || strncmp(s, "\xc2\xbb", 2) == 0;
}
