/* See text_input.h. */
#include "common/core/text_input.h"

#include <errno.h>
#include <stdint.h>
#include <string.h>

#include "common/core/str.h"

#define UTF8_MARK	"\xef\xbb\xbf"
#define LINE_BYTES_MAX	(64 * 1024)
#define BLANK_LINES_MAX 100

static void add_utf8(struct buf *out, uint32_t c)
{
	char s[4];
	size_t n = c < 0x80 ? 1 : c < 0x800 ? 2 : c < 0x10000 ? 3 : 4;
	static const unsigned char lead[] = { 0, 0, 0xc0, 0xe0, 0xf0 };
	for (size_t i = n; i-- > 1; c >>= 6)
		s[i] = (char)(0x80 | (c & 0x3f));
	s[0] = (char)(lead[n] | c);
	buf_add(out, s, n);
}

/* UTF-16 as Windows' editors save it ("Unicode"). */
static enum err_code from_utf16(
	const unsigned char *s, size_t len, bool big, struct buf *out, struct err *err)
{
	if (len % 2 != 0)
		return err_set(err, ERR_PARSE, 0,
			"the file is cut off in the middle of a character of UTF-16: save it as UTF-8");
	for (size_t i = 0; i < len; i += 2) {
		uint32_t c = big ? (uint32_t)s[i] << 8 | s[i + 1] : (uint32_t)s[i + 1] << 8 | s[i];
		if (c >= 0xd800 && c < 0xdc00 && i + 3 < len) {
			uint32_t low = big ? (uint32_t)s[i + 2] << 8 | s[i + 3]
					   : (uint32_t)s[i + 3] << 8 | s[i + 2];
			if (low >= 0xdc00 && low < 0xe000) {
				c = 0x10000 + ((c - 0xd800) << 10 | (low - 0xdc00));
				i += 2;
			}
		}
		add_utf8(out, c); /* Half a pair becomes invalid UTF-8, which its reader refuses. */
	}
	return out->failed ? err_set(err, ERR_LIMIT, 0, "over %zu bytes", out->max) : ERR_OK;
}

/* Without a mark, UTF-16 is recognized by a first character of ASCII. */
static enum text_encoding encoding_of(const char *s, size_t len)
{
	if (len >= 4 && (memcmp(s, "\xff\xfe\0\0", 4) == 0 || memcmp(s, "\0\0\xfe\xff", 4) == 0))
		return TEXT_UTF32;
	if (len >= 2 && (memcmp(s, "\xff\xfe", 2) == 0 || (s[0] != 0 && s[1] == 0)))
		return TEXT_UTF16_LITTLE;
	if (len >= 2 && (memcmp(s, "\xfe\xff", 2) == 0 || (s[0] == 0 && s[1] != 0)))
		return TEXT_UTF16_BIG;
	return TEXT_BYTES;
}

static enum err_code decode_as(
	enum text_encoding encoding, const char *s, size_t len, struct buf *out, struct err *err)
{
	const char *mark = encoding == TEXT_BYTES	? UTF8_MARK
			   : encoding == TEXT_UTF16_BIG ? "\xfe\xff"
							: "\xff\xfe";
	size_t skipped =
		len >= strlen(mark) && memcmp(s, mark, strlen(mark)) == 0 ? strlen(mark) : 0;
	if (encoding == TEXT_UTF32)
		return err_set(err, ERR_PARSE, 0, "the file is UTF-32: save it as UTF-8");
	if (encoding != TEXT_BYTES)
		return from_utf16((const unsigned char *)s + skipped, len - skipped,
			encoding == TEXT_UTF16_BIG, out, err);
	buf_add(out, s + skipped, len - skipped);
	return out->failed ? err_set(err, ERR_LIMIT, 0, "over %zu bytes", out->max) : ERR_OK;
}

enum err_code text_input_decode(const char *bytes, size_t len, struct buf *out, struct err *err)
{
	return decode_as(encoding_of(bytes, len), bytes, len, out, err);
}

enum err_code text_input_read(FILE *file, struct buf *out, struct err *err)
{
	AUTO(buf) bytes = BUF_INIT(out->max);
	char piece[8192];
	for (size_t n; !bytes.failed && (n = fread(piece, 1, sizeof(piece), file)) > 0;)
		buf_add(&bytes, piece, n);
	if (ferror(file))
		return err_set(err, ERR_SYS, errno, "could not read it");
	if (bytes.failed)
		return err_set(err, ERR_LIMIT, 0, "over %zu bytes", out->max);
	return text_input_decode(buf_str(&bytes), bytes.len, out, err);
}

static bool ends_line(enum text_encoding encoding, const struct buf *bytes)
{
	const char *end = bytes->data + bytes->len;
	if (encoding != TEXT_UTF16_LITTLE && encoding != TEXT_UTF16_BIG)
		return end[-1] == '\n';
	return bytes->len % 2 == 0 &&
	       memcmp(end - 2, encoding == TEXT_UTF16_BIG ? "\0\n" : "\n\0", 2) == 0;
}

/* It reads nothing beyond the line, because a terminal has no more yet. */
enum err_code text_input_line(struct text_lines *lines, char *out, size_t out_len, struct err *err)
{
	AUTO(buf) bytes = BUF_INIT(LINE_BYTES_MAX);
	AUTO(buf) text = BUF_INIT(2 * LINE_BYTES_MAX);
	enum text_encoding encoding = lines->encoding;
	for (int c; (c = getc(lines->file)) != EOF;) {
		buf_add(&bytes, &(char){ (char)c }, 1);
		if (bytes.failed)
			return err_set(
				err, ERR_PARSE, 0, "a line has over %d bytes", LINE_BYTES_MAX);
		if (lines->encoding == TEXT_UNDECIDED)
			encoding = encoding_of(bytes.data, bytes.len);
		if (ends_line(encoding, &bytes))
			break;
	}
	if (bytes.len == 0)
		return err_set(err, ERR_NOTFOUND, 0, "the input has ended");
	lines->encoding = encoding;
	enum err_code rc = decode_as(encoding, bytes.data, bytes.len, &text, err);
	if (rc != ERR_OK)
		return rc;
	if (strlen(buf_str(&text)) != text.len)
		return err_set(err, ERR_PARSE, 0, "a line has a zero byte: save it as UTF-8");
	if (!str_copy_n(out, out_len, buf_str(&text), strcspn(buf_str(&text), "\r\n")))
		return err_set(err, ERR_LIMIT, 0, "a line has over %zu bytes", out_len - 1);
	return ERR_OK;
}

enum err_code text_input_value(FILE *file, char *out, size_t out_len, struct err *err)
{
	struct text_lines lines = { .file = file };
	for (unsigned i = 0; i < BLANK_LINES_MAX; i++) {
		enum err_code rc = text_input_line(&lines, out, out_len, err);
		if (rc != ERR_OK)
			return rc;
		text_input_trim(out);
		if (out[0] != '\0')
			return ERR_OK;
	}
	return err_set(err, ERR_NOTFOUND, 0, "the first %d lines are blank", BLANK_LINES_MAX);
}

/* The length of the blank with which the text begins or ends; 0 = there is none. */
static size_t blank_at_edge(const char *text, size_t len, bool at_end)
{
	static const char *const blanks[] = { " ", "\t", "\r", "\n", UTF8_MARK,
		"\xc2\xa0" /* no-break space */, "\xe2\x80\xaf" /* narrow no-break space */,
		"\xe2\x80\x8b" /* zero-width space */ };
	for (unsigned i = 0; i < ARRAY_LEN(blanks); i++) {
		size_t n = strlen(blanks[i]);
		if (n <= len && memcmp(at_end ? text + len - n : text, blanks[i], n) == 0)
			return n;
	}
	return 0;
}

bool text_input_has_blank_edge(const char *text)
{
	size_t len = strlen(text);
	return blank_at_edge(text, len, false) > 0 || blank_at_edge(text, len, true) > 0;
}

void text_input_trim(char *text)
{
	size_t len = strlen(text), start = 0, end = len, n;
	while ((n = blank_at_edge(text + start, end - start, false)) > 0)
		start += n;
	while ((n = blank_at_edge(text + start, end - start, true)) > 0)
		end -= n;
	memmove(text, text + start, end - start);
	/* Other users can read a command line beyond a zero byte, so no rest of a secret stays. */
	memset(text + end - start, 0, len - (end - start));
}

static bool is_blank(const char *text)
{
	for (size_t n; (n = blank_at_edge(text, strlen(text), false)) > 0;)
		text += n;
	return *text == '\0';
}

static void trim_argument(char *word)
{
	/* An empty value often means "none" or "all", which a blank one must not become. */
	if (!is_blank(word))
		text_input_trim(word);
}

void text_input_trim_arguments(int argc, char **argv, const char *verbatim)
{
	for (int i = 1; i < argc && !str_eq(argv[i - 1], "--"); i++) {
		char *name_end = argv[i] + strspn(argv[i], "abcdefghijklmnopqrstuvwxyz-");
		char *equals = str_starts(argv[i], "--") && *name_end == '=' ? name_end : NULL;
		if (verbatim != NULL && str_starts(argv[i], verbatim))
			i += equals == NULL;
		else
			trim_argument(equals != NULL ? equals + 1 : argv[i]);
	}
}
