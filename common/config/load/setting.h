/* Reads settings as their rows in the table (schema.h) describe them. No I/O except for warnings in
 * the log. The worker, pgregentctl and the smaller programs use it. */
#pragma once
#include <jansson.h>

#include "common/config/schema.h"
#include "common/core/err.h"

/* 31 years. A longer time counts as this one, so that sums of deadlines cannot overflow. */
#define SETTING_SECONDS_MAX 1000000000

/* The documents to read from. Each may be NULL. */
struct setting_source {
	const json_t *local;	  /* the member's configuration */
	const json_t *dynamic;	  /* the dynamic configuration */
	const json_t *postgresql; /* their sections postgresql, merged */
	bool warns;		  /* a value that is replaced by its default is logged */
};

/* Fills each field of *out that a row names. A value that is not allowed is replaced as its row
 * says, because the agent must go on with any dynamic configuration. */
void setting_read_all(enum schema_struct type, const struct setting_source *from, void *out);
/* The same for a section of the member's configuration that is refused if one of its numbers is not
 * allowed. err names the first. */
MUST_USE enum err_code setting_read_section(
	enum schema_struct type, const json_t *local, void *out, struct err *err);

/* The row of a path that the table has. */
const struct schema_row *setting_row(const char *path);
/* The key as users know it: without "bootstrap.dcs." for a dynamic setting. */
const char *setting_key(const struct schema_row *row);
bool setting_is_dynamic(const struct schema_row *row);
/* The value that the documents have for the row; NULL = none. */
const json_t *setting_value_peek(const struct schema_row *row, const struct setting_source *from);
/* False: the value is no number with the row's units. The range is not checked. */
MUST_USE bool setting_parse(const struct schema_row *row, const json_t *value, int64_t *out);
/* The number in effect, in the row's unit. `in` is passed to the row's hooks. */
int64_t setting_number(
	const struct schema_row *row, const struct setting_source *from, const void *in);
/* Like Patroni, takes any value that is not a string by whether it is empty. */
bool setting_bool(const json_t *value, bool by_default);
/* Whether setting_read_all() logs a number that is outside of the row's range. */
bool setting_warns_of_range(const struct schema_row *row);
/* The value in effect of a row with a field in *in, as a user would write it. New reference. NULL:
 * it has none, or it is a text, which is in effect as it was given. */
json_t *setting_show(const struct schema_row *row, const void *in);

/* For a setting without a field, which is read when it is needed. */
int64_t setting_default(const char *path); /* a number in the row's unit; 0 or 1 for a BOOL */
/* The string of that path's last key in the section, or its default if that is absent or empty. */
const char *setting_text_peek(const json_t *section, const char *path);
