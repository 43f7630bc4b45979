/* Reads settings into the fields that their rows name. It knows no single setting: what is special
 * about one belongs in its row, or in setting_hooks.c. */
#include "common/config/load/setting.h"

#include <string.h>

#include "common/config/validate/validate.h"
#include "common/config/value.h"
#include "common/core/buf.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define DYNAMIC	    VALIDATE_DYNAMIC "."
#define POSTGRESQL  "postgresql."
#define VALUE_BYTES 64
#define PATH_BYTES  256

const struct schema_row *setting_row(const char *path)
{
	const struct schema_row *row = schema_find(path);
	INVARIANT(row != NULL);
	return row;
}

bool setting_is_dynamic(const struct schema_row *row)
{
	return str_starts(row->path, DYNAMIC);
}

const char *setting_key(const struct schema_row *row)
{
	return row->path + (setting_is_dynamic(row) ? strlen(DYNAMIC) : 0);
}

const json_t *setting_value_peek(const struct schema_row *row, const struct setting_source *from)
{
	if (str_starts(row->path, POSTGRESQL))
		return json_path(from->postgresql, row->path + strlen(POSTGRESQL));
	const char *key = setting_key(row);
	const json_t *root = setting_is_dynamic(row) ? from->dynamic : from->local;
	const json_t *value = json_path(root, key);
	char old[PATH_BYTES];
	if (value == NULL && row->old_name != NULL &&
		str_format(old, sizeof(old), "%.*s%s", (int)(schema_last_key(key) - key), key,
			row->old_name))
		return json_path(root, old);
	return value;
}

static bool is_absent(const json_t *value)
{
	return value == NULL || json_is_null(value);
}

/* ---- defaults ---- */

static int64_t fixed_default(const struct schema_row *row)
{
	int64_t n = 0;
	bool on = false;
	if (row->default_value == NULL)
		return 0;
	bool valid = row->type == SCHEMA_BOOL ? value_parse_bool(row->default_value, &on)
					      : schema_parse_number(row, row->default_value, &n);
	INVARIANT(valid);
	return row->type == SCHEMA_BOOL ? on : n;
}

static int64_t default_of(
	const struct schema_row *row, const struct setting_source *from, const void *in)
{
	return row->hooks.derive_default != NULL ? row->hooks.derive_default(from, in)
						 : fixed_default(row);
}

int64_t setting_default(const char *path)
{
	return fixed_default(setting_row(path));
}

static const char *text_or_default(const struct schema_row *row, const json_t *value)
{
	return json_string_length(value) > 0 ? json_string_value(value) : row->default_value;
}

const char *setting_text_peek(const json_t *section, const char *path)
{
	return text_or_default(setting_row(path), json_object_get(section, schema_last_key(path)));
}

/* ---- values ---- */

bool setting_bool(const json_t *value, bool by_default)
{
	char text[VALUE_BYTES];
	bool on;
	if (is_absent(value))
		return by_default;
	if (json_text(value, text, sizeof(text)) && value_parse_bool(text, &on))
		return on;
	return json_is_string(value) ? by_default : json_truthy(value);
}

bool setting_parse(const struct schema_row *row, const json_t *value, int64_t *out)
{
	char text[VALUE_BYTES];
	return json_text(value, text, sizeof(text)) && schema_parse_number(row, text, out);
}

static bool holds_number(const struct schema_row *row)
{
	return row->field.c_type == SCHEMA_C_INT || row->field.c_type == SCHEMA_C_INT64;
}

bool setting_warns_of_range(const struct schema_row *row)
{
	return row->field.in == SCHEMA_IN_SETTINGS && holds_number(row) &&
	       row->out_of_range == SCHEMA_USE_DEFAULT &&
	       (row->max != 0 || row->hooks.read == NULL);
}

static void warn_of_range(const struct schema_row *row, int64_t given, int64_t used)
{
	AUTO(buf) range = BUF_INIT(128);
	buf_adds(&range, row->zero_is_off ? "0, or " : "");
	if (row->max != 0)
		buf_addf(&range, "%lld to %lld", (long long)row->min, (long long)row->max);
	else
		buf_addf(&range, "at least %lld", (long long)row->min);
	if (row->unit != NULL)
		buf_addf(&range, " %s", str_eq(row->unit, "s") ? "seconds" : row->unit);
	log_warning("%s%s: %lld is not allowed (%s), %lld is used",
		setting_is_dynamic(row) ? "dynamic configuration: " : "", setting_key(row),
		(long long)given, buf_str(&range), (long long)used);
}

/* A value that is no number is not logged here, because validate_keys() reports it. */
int64_t setting_number(
	const struct schema_row *row, const struct setting_source *from, const void *in)
{
	int64_t n;
	bool given = setting_parse(row, setting_value_peek(row, from), &n);
	if (!given)
		n = default_of(row, from, in);
	if (row->out_of_range == SCHEMA_USE_NEAREST)
		return n < row->min ? row->min : row->cap != 0 && n > row->cap ? row->cap : n;
	if (!given || row->out_of_range == SCHEMA_USE_AS_GIVEN || schema_in_range(row, n))
		return n;
	int64_t used = default_of(row, from, in);
	if (from->warns)
		warn_of_range(row, n, used);
	return used;
}

/* ---- fields ---- */

static void store_number(const struct schema_field *field, int64_t n, void *at)
{
	int64_t most = (field->c_type == SCHEMA_C_INT ? INT32_MAX : INT64_MAX) / field->scale;
	if (field->scale == 1000 && most > SETTING_SECONDS_MAX)
		most = SETTING_SECONDS_MAX;
	n = (n > most ? most : n < -most ? -most : n) * field->scale;
	if (field->c_type == SCHEMA_C_INT)
		*(int *)at = (int)n;
	else
		*(int64_t *)at = n;
}

static void store_chars(const struct schema_row *row, const json_t *value, char *at)
{
	if (is_absent(value) || !json_text(value, at, row->field.size))
		str_copy_or_empty(at, row->field.size, row->default_value);
}

static void read_field(const struct schema_row *row, const struct setting_source *from, void *out)
{
	const json_t *value = setting_value_peek(row, from);
	void *at = (char *)out + row->field.offset;
	if (row->hooks.read != NULL) {
		row->hooks.read(row, from, value, out);
		return;
	}
	switch (row->field.c_type) {
	case SCHEMA_C_BOOL: *(bool *)at = setting_bool(value, default_of(row, from, out)); break;
	case SCHEMA_C_INT:
	case SCHEMA_C_INT64: store_number(&row->field, setting_number(row, from, out), at); break;
	case SCHEMA_C_CHARS: store_chars(row, value, at); break;
	case SCHEMA_C_POINTER: *(const char **)at = text_or_default(row, value); break;
	case SCHEMA_C_OTHER: INVARIANT(row->hooks.read != NULL);
	}
}

void setting_read_all(enum schema_struct type, const struct setting_source *from, void *out)
{
	for (unsigned i = 0; i < schema_row_count; i++) {
		if (schema_rows[i].field.in == type && !schema_rows[i].read_first)
			read_field(&schema_rows[i], from, out);
	}
}

static enum err_code refuse(const struct schema_row *row, const json_t *value, struct err *err)
{
	char text[VALUE_BYTES] = "";
	bool hours = str_eq(row->unit, "s") && row->max >= 3600;
	const char *unit = hours ? "seconds, or a number with min, h or d," : row->unit;
	if (!json_text(value, text, sizeof(text)))
		text[0] = '\0';
	return err_set(err, ERR_INVAL, 0, "%s \"%s\": %lld to %lld%s%s is allowed", row->path, text,
		(long long)row->min, (long long)(row->max != 0 ? row->max : INT64_MAX),
		unit != NULL ? " " : "", unit != NULL ? unit : "");
}

enum err_code setting_read_section(
	enum schema_struct type, const json_t *local, void *out, struct err *err)
{
	const struct setting_source from = { .local = local };
	for (unsigned i = 0; i < schema_row_count; i++) {
		const struct schema_row *row = &schema_rows[i];
		if (row->field.in != type || !holds_number(row) || row->hooks.read != NULL)
			continue;
		const json_t *value = setting_value_peek(row, &from);
		int64_t n;
		if (!is_absent(value) &&
			!(setting_parse(row, value, &n) && schema_in_range(row, n)))
			return refuse(row, value, err);
	}
	setting_read_all(type, &from, out);
	return ERR_OK;
}

json_t *setting_show(const struct schema_row *row, const void *in)
{
	const void *at = (const char *)in + row->field.offset;
	if (row->hooks.show != NULL)
		return row->hooks.show(in);
	switch (row->field.c_type) {
	case SCHEMA_C_BOOL: return json_boolean(*(const bool *)at);
	case SCHEMA_C_INT: return json_integer(*(const int *)at / row->field.scale);
	case SCHEMA_C_INT64: return json_integer(*(const int64_t *)at / row->field.scale);
	default: return NULL;
	}
}
