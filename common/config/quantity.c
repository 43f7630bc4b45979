/* See quantity.h. */
#include "common/config/quantity.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/value.h"
#include "common/core/str.h"

#define MB	   (1024.0 * 1024)
#define DIGITS_MAX 15
#define VALUE_MAX  9e15

struct unit {
	const char *names; /* each between two blanks */
	double size;
};

static const struct unit durations[] = { { " ms msec millisecond milliseconds ", 1 },
	{ " s sec secs second seconds ", 1e3 }, { " m min mins minute minutes ", 60e3 },
	{ " h hr hrs hour hours ", 3600e3 }, { " d day days ", 86400e3 },
	{ " w week weeks ", 604800e3 }, { NULL, 0 } };
/* As in PostgreSQL, a kilobyte has 1024 bytes. */
static const struct unit sizes[] = { { " b byte bytes ", 1 }, { " k kb kib ", 1024 },
	{ " m mb mib ", MB }, { " g gb gib ", 1024 * MB }, { " t tb tib ", MB *MB }, { NULL, 0 } };

/* Reads one number with its unit. Returns the text after it, or NULL. */
static const char *read_term(const char *p, const struct unit *units, double *out)
{
	char number[DIGITS_MAX + 1], word[24];
	size_t digits = strspn(p, "0123456789."), letters = 0;
	const char *unit = p + digits + strspn(p + digits, " ");
	char *end;
	while (isalpha((unsigned char)unit[letters]))
		letters++;
	if (digits == 0 || letters == 0 || !str_copy_n(number, sizeof(number), p, digits) ||
		!str_format(word, sizeof(word), " %.*s ", (int)letters, unit))
		return NULL;
	/* Elsewhere a capital M often means months. */
	if (units == durations && str_eq(word, " M "))
		return NULL;
	double count = strtod(number, &end);
	for (; *end == '\0' && units->names != NULL; units++) {
		if (strcasestr(units->names, word) != NULL) {
			*out = count * units->size;
			return unit + letters + strspn(unit + letters, " ");
		}
	}
	return NULL;
}

bool duration_parse(const char *text, int64_t *out_ms)
{
	double sum = 0, term = 0;
	const char *p = text + strspn(text, " ");
	do {
		p = read_term(p, durations, &term);
		sum += term;
	} while (p != NULL && *p != '\0');
	if (p == NULL || sum > VALUE_MAX)
		return false;
	*out_ms = (int64_t)rint(sum);
	return true;
}

int64_t duration_ms_of(double seconds)
{
	double ms = seconds > 0 ? seconds * 1000 : 0;
	return (int64_t)(ms < VALUE_MAX ? ms : VALUE_MAX);
}

static bool size_parse(const char *text, double *out_bytes)
{
	const char *rest = read_term(text + strspn(text, " "), sizes, out_bytes);
	return rest != NULL && *rest == '\0' && *out_bytes <= VALUE_MAX;
}

bool quantity_parse(const char *text, const char *base_unit, int64_t *out)
{
	double bytes = 0;
	int64_t ms = 0;
	bool is_size = str_eq(base_unit, "MB") && size_parse(text, &bytes);
	bool is_duration = str_eq(base_unit, "s") && duration_parse(text, &ms);
	/* 0 turns a limit off, so a small value is not rounded to it. */
	if ((is_size && bytes > 0 && bytes < MB) || (is_duration && ms > 0 && ms < 1000))
		*out = 1;
	else if (value_parse_int(text, base_unit, out))
		return true;
	else if (is_size)
		*out = (int64_t)rint(bytes / MB);
	else if (is_duration)
		*out = (int64_t)rint((double)ms / 1000);
	else
		return false;
	return true;
}

const char *quantity_forms(const char *base_unit)
{
	return str_eq(base_unit, "MB")
		       ? "a number of MB, or a size such as 512MB or 1.5GB"
		       : "a number of seconds, or a duration such as 90s, 30min, 6h, 2d or 1w";
}
