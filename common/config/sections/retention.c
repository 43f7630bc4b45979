/* See retention.h. Pure. */
#include "common/config/sections/retention.h"

#include <stdlib.h>
#include <string.h>

#include "common/config/validate/near.h"
#include "common/config/quantity.h"
#include "common/config/show.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define DAY_S	  86400
#define COUNT_MAX 9999

static const struct option {
	const char *name;
	const char *words; /* NULL: a number from min on */
	int64_t min;
	bool own; /* the agent applies it */
} options[] = {
	{ "repo1-retention-full", NULL, 1, true },
	{ "repo1-retention-full-type", "count|time", 0, true },
	{ "expire-auto", "y|n", 0, true },
	{ "repo1-retention-diff", NULL, 1, false },
	{ "repo1-retention-archive", NULL, 1, false },
	{ "repo1-retention-archive-type", "full|diff|incr", 0, false },
	{ "repo1-retention-history", NULL, 0, false },
};

/* The decimal number at the start of the value, and the text after it. -1: there is none. */
static int64_t leading_number(const json_t *value, char rest[static 64])
{
	char text[64];
	size_t digits = json_text(value, text, sizeof(text)) ? strspn(text, "0123456789") : 0;
	if (digits == 0 || digits > 7)
		return -1;
	return str_copy(rest, 64, text + digits + (text[digits] == ' ')) ? strtoll(text, NULL, 10)
									 : -1;
}

/* Seconds and minutes are left out on purpose: "60s" is one key away from "60d", and "6m" may mean
 * months. */
bool retention_parse(const json_t *value, struct retention *out)
{
	char unit[64], text[64];
	int64_t n = leading_number(value, unit), ms = 0;
	*out = (struct retention){ 0 };
	if (n >= 1 && n <= COUNT_MAX && unit[0] == '\0')
		out->count = n;
	else if (n >= 1 && unit[0] != '\0' && strchr("hdwHDW", unit[0]) != NULL &&
		 json_text(value, text, sizeof(text)) && duration_parse(text, &ms))
		out->span_s = ms / 1000;
	return out->count != 0 || out->span_s != 0;
}

/* pgBackRest still takes the names from before it had several repositories. */
static const struct option *option_named(const char *name)
{
	for (unsigned i = 0; i < ARRAY_LEN(options); i++) {
		if (str_eq(name, options[i].name) ||
			(str_starts(name, "retention-") && str_starts(options[i].name, "repo1-") &&
				str_eq(name, options[i].name + strlen("repo1-"))))
			return &options[i];
	}
	return NULL;
}

static bool resembles_option(const char *name)
{
	bool near = strstr(name, "retent") != NULL;
	for (unsigned i = 0; i < ARRAY_LEN(options); i++)
		near = near || near_distance(name, options[i].name, 3) <= 3;
	return near;
}

static const char *word_of(const json_t *value)
{
	return json_is_boolean(value) ? (json_is_true(value) ? "y" : "n")
				      : json_string_value(value);
}

static bool option_valid(const struct option *o, const json_t *value)
{
	const char *word = word_of(value);
	char rest[64];
	if (o->words == NULL)
		return leading_number(value, rest) >= o->min && rest[0] == '\0';
	for (const char *at = o->words; word != NULL && *at != '\0';) {
		size_t len = strcspn(at, "|");
		if (strlen(word) == len && strncmp(at, word, len) == 0)
			return true;
		at += len + (at[len] == '|');
	}
	return false;
}

bool retention_passes_option(const char *name, const json_t *value)
{
	const struct option *o = option_named(name);
	return o == NULL ? !resembles_option(name) : !o->own && option_valid(o, value);
}

static bool check_options(const json_t *map, struct buf *why)
{
	const char *name;
	json_t *value;
	json_object_foreach((json_t *)map, name, value)
	{
		const struct option *o = option_named(name);
		if (o != NULL ? option_valid(o, value) : !resembles_option(name))
			continue;
		buf_adds(why, "backup.options.");
		buf_add_shown(why, name);
		if (o == NULL) {
			buf_adds(why, " is not an option of pgBackRest");
			return false;
		}
		buf_adds(why, " is ");
		show_value(name, value, why);
		if (o->words != NULL)
			buf_addf(why, ": %s is allowed", o->words);
		else
			buf_addf(why, ": %d to " RETENTION_FOREVER " is allowed", (int)o->min);
		return false;
	}
	return true;
}

/* These options have the meaning that pgBackRest gives them. */
static void apply_options(const json_t *map, bool is_default, struct retention *r)
{
	const json_t *full = json_object_get(map, "repo1-retention-full");
	char rest[64];
	full = full != NULL ? full : json_object_get(map, "retention-full");
	if (full != NULL)
		*r = (struct retention){ .count = leading_number(full, rest) };
	if ((full != NULL || !is_default) && r->count != 0 &&
		(str_eq(json_path_str(map, "repo1-retention-full-type"), "time") ||
			str_eq(json_path_str(map, "retention-full-type"), "time")))
		*r = (struct retention){ .span_s = r->count * DAY_S };
	if (str_eq(word_of(json_object_get(map, "expire-auto")), "n"))
		*r = (struct retention){ 0 };
}

bool retention_read(const json_t *section, struct retention *out, struct buf *why)
{
	const json_t *value = json_object_get(section, "retention");
	const json_t *map = json_object_get(section, "options");
	bool is_default = value == NULL || json_is_null(value);
	/* The count matters if full_interval is longer than the span. */
	struct retention r = { .count = 2, .span_s = RETENTION_DEFAULT_DAYS * DAY_S };
	*out = (struct retention){ 0 };
	if (!is_default && !retention_parse(value, &r)) {
		buf_adds(why, "backup.retention is ");
		show_value("retention", value, why);
		buf_adds(why, ": " RETENTION_ALLOWED);
		return false;
	}
	if (!check_options(map, why))
		return false;
	apply_options(map, is_default, &r);
	*out = r;
	return true;
}
