/* One value against its row. See fit.h. */
#include "common/config/validate/fit.h"

#include <string.h>

#include "common/config/validate/checks.h"
#include "common/config/quantity.h"
#include "common/config/value.h"
#include "common/core/str.h"
#include "common/ext/json.h"

static enum fit fit_map(const json_t *value, struct buf *allowed)
{
	if (json_is_object(value))
		return FIT_OK;
	if (!json_truthy(value)) /* nothing was set */
		return FIT_BETTER;
	buf_adds(allowed, "a map is allowed");
	if (json_is_string(value) && strchr(json_string_value(value), ':') != NULL)
		buf_adds(allowed, " (\"key: value\": is the space after the colon missing?)");
	return FIT_BAD;
}

/* Some write an address as a URL: what it says is plain. */
static json_t *bare_address(const char *text)
{
	const char *host = strstr(text, "://");
	return host == NULL ? NULL : json_stringn(host + 3, strcspn(host + 3, "/"));
}

static enum fit fit_text(
	const struct schema_row *row, const json_t *value, json_t **out_new, struct buf *allowed)
{
	char text[64];
	if (json_is_string(value) &&
		(row->check == check_connect_address || row->check == check_listen))
		*out_new = bare_address(json_string_value(value));
	if (json_is_string(value) || json_is_null(value))
		return *out_new != NULL ? FIT_BETTER : FIT_OK;
	if (json_is_number(value) && json_text(value, text, sizeof(text))) {
		*out_new = json_string(text);
		return FIT_BETTER;
	}
	buf_adds(allowed, "a string is allowed");
	if (json_is_boolean(value))
		buf_adds(allowed, " (a word like on or no needs quotes)");
	return FIT_BAD;
}

static enum fit fit_word(
	const struct schema_row *row, const json_t *value, json_t **out_new, struct buf *allowed)
{
	const char *word = json_string_value(value);
	if (json_is_null(value))
		return FIT_OK;
	for (const char *p = row->words; *p != '\0';) {
		size_t n = strcspn(p, "|");
		char one[64];
		bool fits = str_copy_n(one, sizeof(one), p, n);
		if (fits && str_eq(one, word))
			return FIT_OK;
		if (fits && word != NULL && str_eq_nocase(one, word)) {
			*out_new = json_string(one);
			return FIT_BETTER;
		}
		p += n + (p[n] == '|');
	}
	for (const char *p = row->words; *p != '\0'; p++)
		buf_add(allowed, *p == '|' ? ", " : p, *p == '|' ? 2 : 1);
	buf_adds(allowed, " is allowed");
	return FIT_BAD;
}

/* What is neither true nor false counts as true, as with Patroni. */
static enum fit fit_bool(
	const struct schema_row *row, const json_t *value, json_t **out_new, struct buf *allowed)
{
	char text[64];
	bool b;
	if (json_is_boolean(value) || json_is_null(value))
		return FIT_OK;
	if (json_text(value, text, sizeof(text)) && value_parse_bool(text, &b)) {
		*out_new = json_boolean(b);
		return FIT_BETTER;
	}
	if (!json_truthy(value))
		return FIT_BETTER;
	*out_new = json_boolean(!row->deletes);
	buf_adds(allowed, "true or false is allowed");
	return FIT_BAD;
}

static enum fit fit_number(
	const struct schema_row *row, const json_t *value, json_t **out_new, struct buf *allowed)
{
	char text[64];
	int64_t n;
	double d;
	if (json_is_null(value) ||
		(row->type == SCHEMA_REAL ? json_is_number(value) : json_is_integer(value)))
		return FIT_OK;
	bool scalar = !json_is_boolean(value) && json_text(value, text, sizeof(text));
	if (scalar && row->type == SCHEMA_REAL && value_parse_real(text, NULL, &d)) {
		*out_new = json_real(d);
		return FIT_BETTER;
	}
	if (scalar && row->type != SCHEMA_REAL && schema_parse_number(row, text, &n)) {
		*out_new = json_integer(n);
		return FIT_BETTER;
	}
	if (row->unit != NULL)
		buf_addf(allowed, "%s is allowed",
			row->patroni_units ? "a number of seconds, or one with s, min, h or d,"
					   : quantity_forms(row->unit));
	else
		buf_addf(allowed, "a%s number without a unit is allowed",
			row->type == SCHEMA_REAL ? "" : " whole");
	return FIT_BAD;
}

static void add_texts(json_t *list, const char *text)
{
	while (*text != '\0') {
		text += strspn(text, ", \t\r\n");
		size_t n = strcspn(text, ",\r\n"), len = n;
		while (len > 0 && text[len - 1] == ' ')
			len--;
		if (len > 0)
			json_array_append_new(list, json_stringn(text, len));
		text += n;
	}
}

/* An empty list guards nothing: one that was not empty stays so. */
static void keep_guard(const struct schema_row *row, const json_t *was, json_t *list)
{
	if (row->guards && json_truthy(was) && json_array_size(list) == 0)
		json_array_append_new(list, json_string(""));
}

/* A text is the list of what stands in it: who wrote `allowlist: 10.0.0.1` wants no open door. */
static enum fit fit_texts(
	const struct schema_row *row, const json_t *value, json_t **out_new, struct buf *allowed)
{
	size_t i, bad = 0;
	json_t *item;
	if (json_is_null(value))
		return FIT_OK;
	if (json_is_string(value)) {
		*out_new = json_array();
		add_texts(*out_new, json_string_value(value));
		keep_guard(row, value, *out_new);
		return FIT_BETTER;
	}
	if (!json_is_array(value)) {
		buf_adds(allowed, "a list of strings is allowed");
		return json_truthy(value) ? FIT_BAD : FIT_BETTER;
	}
	json_t *list = json_array();
	json_array_foreach((json_t *)value, i, item)
	{
		char text[64];
		if (json_is_string(item))
			json_array_append(list, item);
		else if (json_is_number(item) && json_text(item, text, sizeof(text)))
			json_array_append_new(list, json_string(text));
		else
			bad++;
	}
	keep_guard(row, value, list);
	bool same = json_equal(list, value);
	if (same)
		json_decref(list);
	else
		*out_new = list;
	if (bad > 0)
		buf_adds(allowed, "a list of strings is allowed");
	return bad > 0 ? FIT_BAD : same ? FIT_OK : FIT_BETTER;
}

enum fit fit_value(
	const struct schema_row *row, const json_t *value, json_t **out_new, struct buf *allowed)
{
	*out_new = NULL;
	if (row->pg != SCHEMA_PG_NONE && row->type != SCHEMA_SECTION && row->type != SCHEMA_MAP)
		return FIT_OK; /* lines and options of PostgreSQL have rules of their own */
	switch (row->type) {
	case SCHEMA_SECTION:
	case SCHEMA_MAP: return fit_map(value, allowed);
	case SCHEMA_TEXT:
	case SCHEMA_CHECK: return fit_text(row, value, out_new, allowed);
	case SCHEMA_ENUM: return fit_word(row, value, out_new, allowed);
	case SCHEMA_BOOL: return fit_bool(row, value, out_new, allowed);
	case SCHEMA_INT:
	case SCHEMA_NUMBER:
	case SCHEMA_REAL: return fit_number(row, value, out_new, allowed);
	case SCHEMA_TEXTS: return fit_texts(row, value, out_new, allowed);
	case SCHEMA_OPTIONS:
		if (json_is_array(value) || json_is_object(value) || json_is_null(value))
			return FIT_OK;
		buf_adds(allowed, "a list or a map is allowed");
		return json_truthy(value) ? FIT_BAD : FIT_BETTER;
	case SCHEMA_ANY: break;
	}
	return FIT_OK;
}
