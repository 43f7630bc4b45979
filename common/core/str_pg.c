/* What PostgreSQL writes as text: positions in the log, names of slots. Declared in str.h; apart
 * from str.c, as the supervisor and the dead-man need neither it nor the letters of all scripts. */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/limits.h"
#include "common/core/lower.h"
#include "common/core/str.h"

bool str_to_lsn(const char *s, uint64_t *out)
{
	char *end;
	if (!isxdigit((unsigned char)*s))
		return false;
	errno = 0;
	unsigned long long hi = strtoull(s, &end, 16);
	if (errno != 0 || *end != '/' || hi > UINT32_MAX || !isxdigit((unsigned char)end[1]))
		return false;
	unsigned long long lo = strtoull(end + 1, &end, 16);
	if (errno != 0 || *end != '\0' || lo > UINT32_MAX)
		return false;
	*out = hi << 32 | lo;
	return true;
}

void str_from_lsn(uint64_t lsn, char out[static 20])
{
	snprintf(out, 20, "%X/%X", (unsigned)(lsn >> 32), (unsigned)lsn);
}

/* One UTF-8 sequence to its code point; a broken byte counts as itself. */
static unsigned utf8_next(const unsigned char **p)
{
	unsigned c = *(*p)++;
	int more = c >= 0xf0 ? 3 : c >= 0xe0 ? 2 : c >= 0xc0 ? 1 : 0;
	if (more == 0)
		return c;
	unsigned v = c & (0x3fu >> more);
	for (int i = 0; i < more; i++) {
		if (((*p)[i] & 0xc0) != 0x80)
			return c;
		v = v << 6 | ((*p)[i] & 0x3fu);
	}
	*p += more;
	return v;
}

/* The name of one code point's place in a slot name. */
static void slot_piece(uint32_t c, char out[static 16])
{
	if ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_')
		snprintf(out, 16, "%c", (int)c);
	else if (c == '-' || c == '.')
		snprintf(out, 16, "_");
	else
		snprintf(out, 16, "u%04u", (unsigned)c);
}

/* The same in the name of a service, which DNS has to take. */
static void service_piece(uint32_t c, char out[static 16])
{
	if ((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-')
		snprintf(out, 16, "%c", (int)c);
	else if (c == '_' || c == '.' || c == ' ')
		snprintf(out, 16, "-");
	else
		snprintf(out, 16, "u%04u", (unsigned)c);
}

static void small_name(
	const char *name, void (*piece_of)(uint32_t c, char out[static 16]), char *out, size_t len)
{
	const unsigned char *p = (const unsigned char *)name;
	uint32_t text[LIMIT_NAME];
	size_t count = 0, n = 0;
	while (*p != '\0' && count < LIMIT_NAME)
		text[count++] = utf8_next(&p);
	for (size_t i = 0; i < count; i++) {
		uint32_t small[LOWER_MAX];
		size_t made = lower_at(text, count, i, small);
		for (size_t k = 0; k < made; k++) {
			char piece[16];
			piece_of(small[k], piece);
			for (char *q = piece; *q != '\0' && n + 1 < len; q++)
				out[n++] = *q;
		}
	}
	out[n] = '\0';
}

void str_slot_name(const char *member, char out[static 64])
{
	small_name(member, slot_piece, out, 64);
}

void str_service_name(const char *scope, char out[static 231])
{
	small_name(scope, service_piece, out, 231);
}

bool str_is_slot_name(const char *name)
{
	size_t n = strlen(name);
	return n > 0 && n < LIMIT_SLOT_NAME &&
	       strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == n;
}
