/* Bounded, typed access to JSON. See json.h. */
#include "common/ext/json.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/core/utf8.h"

static bool depth_ok(const char *text, size_t len)
{
	int depth = 0;
	bool in_string = false;
	for (size_t i = 0; i < len; i++) {
		char c = text[i];
		if (in_string) {
			if (c == '\\')
				i++;
			else if (c == '"')
				in_string = false;
		} else if (c == '"') {
			in_string = true;
		} else if (c == '{' || c == '[') {
			if (++depth > LIMIT_JSON_DEPTH)
				return false;
		} else if (c == '}' || c == ']') {
			depth--;
		}
	}
	return true;
}

json_t *json_read(const char *text, size_t len, struct err *err)
{
	json_error_t e;
	if (!depth_ok(text, len)) {
		err_set(err, ERR_LIMIT, 0, "JSON nested deeper than %d", LIMIT_JSON_DEPTH);
		return NULL;
	}
	json_t *v = json_loadb(text, len, JSON_DECODE_ANY | JSON_ALLOW_NUL, &e);
	if (v == NULL)
		err_set(err, ERR_PARSE, 0, "JSON line %d column %d: %s", e.line, e.column, e.text);
	return v;
}

json_t *json_read_str(const char *text)
{
	return text != NULL ? json_read(text, strlen(text), NULL) : NULL;
}

json_t *json_read_repaired(const char *text)
{
	AUTO_FREE char *copy = text != NULL ? strdup(text) : NULL;
	if (copy != NULL)
		utf8_repair(copy, '?');
	return json_read_str(copy);
}

json_t *json_path(const json_t *root, const char *path)
{
	const json_t *v = root;
	while (v != NULL) {
		size_t n = strcspn(path, ".");
		char key[LIMIT_NAME];
		if (!str_copy_n(key, sizeof(key), path, n))
			return NULL;
		v = json_object_get(v, key);
		if (path[n] == '\0')
			break;
		path += n + 1;
	}
	return (json_t *)v;
}

const char *json_path_str(const json_t *root, const char *path)
{
	return json_string_value(json_path(root, path));
}

const char *json_path_text(const json_t *root, const char *path)
{
	const char *text = json_path_str(root, path);
	return text != NULL && text[0] != '\0' ? text : NULL;
}

const char *json_path_or_empty(const json_t *root, const char *path)
{
	const char *text = json_path_str(root, path);
	return text != NULL ? text : "";
}

int64_t json_path_int(const json_t *root, const char *path)
{
	return json_integer_value(json_path(root, path));
}

json_t *json_map_at(json_t *parent, const char *key)
{
	if (!json_is_object(json_object_get(parent, key)))
		json_object_set_new(parent, key, json_object());
	return json_object_get(parent, key);
}

bool json_names(const json_t *list, const char *name)
{
	for (size_t i = 0; i < json_array_size(list); i++) {
		if (str_eq(json_string_value(json_array_get(list, i)), name))
			return true;
	}
	return str_eq(json_string_value(list), name);
}

json_t *json_string_or_null(const char *text)
{
	json_t *value = text != NULL && text[0] != '\0' ? json_string(text) : NULL;
	return value != NULL ? value : json_null();
}

bool json_truthy(const json_t *v)
{
	switch (v != NULL ? json_typeof(v) : JSON_NULL) {
	case JSON_NULL:
	case JSON_FALSE: return false;
	case JSON_TRUE: return true;
	case JSON_INTEGER: return json_integer_value(v) != 0;
	case JSON_REAL: return json_real_value(v) != 0;
	case JSON_STRING: return json_string_length(v) > 0;
	case JSON_ARRAY: return json_array_size(v) > 0;
	case JSON_OBJECT: return json_object_size(v) > 0;
	}
	return false;
}

/* As Python's repr: plain digits from 0.0001 to below 1e16, else an exponent. */
void json_real_text(double d, char *out, size_t len)
{
	int digits = 0;
	do
		snprintf(out, len, "%.*e", digits, d);
	while (strtod(out, NULL) != d && ++digits < 17);
	const char *e = strchr(out, 'e');
	int64_t power = 0;
	if (e == NULL || !str_to_i64(e[1] == '+' ? e + 2 : e + 1, &power) || power < -4 ||
		power > 15)
		return;
	int decimals = digits - (int)power;
	snprintf(out, len, "%.*f", decimals > 1 ? decimals : 1, d);
}

bool json_text(const json_t *v, char *out, size_t len)
{
	char number[40];
	switch (v != NULL ? json_typeof(v) : JSON_NULL) {
	case JSON_NULL: return str_copy(out, len, "None");
	case JSON_TRUE: return str_copy(out, len, "True");
	case JSON_FALSE: return str_copy(out, len, "False");
	case JSON_STRING: return str_copy(out, len, json_string_value(v));
	case JSON_INTEGER:
		return str_format(out, len, "%" JSON_INTEGER_FORMAT, json_integer_value(v));
	case JSON_REAL:
		json_real_text(json_real_value(v), number, sizeof(number));
		return str_copy(out, len, number);
	default: return false;
	}
}

static void quoted(const char *s, struct buf *out)
{
	char quote = strchr(s, '\'') != NULL && strchr(s, '"') == NULL ? '"' : '\'';
	buf_add(out, &quote, 1);
	for (; *s != '\0'; s++) {
		if (*s == quote || *s == '\\')
			buf_adds(out, "\\");
		if (*s == '\n')
			buf_adds(out, "\\n");
		else
			buf_add(out, s, 1);
	}
	buf_add(out, &quote, 1);
}

static void repr_inner(const json_t *v, struct buf *out, unsigned depth)
{
	size_t i;
	const char *key, *comma = "";
	json_t *item;
	if (depth == 0) {
		buf_adds(out, "...");
	} else if (json_is_string(v)) {
		quoted(json_string_value(v), out);
	} else if (json_is_array(v)) {
		buf_adds(out, "[");
		json_array_foreach((json_t *)v, i, item)
		{
			buf_adds(out, i > 0 ? ", " : "");
			repr_inner(item, out, depth - 1);
		}
		buf_adds(out, "]");
	} else if (json_is_object(v)) {
		buf_adds(out, "{");
		json_object_foreach((json_t *)v, key, item)
		{
			buf_adds(out, comma);
			quoted(key, out);
			buf_adds(out, ": ");
			repr_inner(item, out, depth - 1);
			comma = ", ";
		}
		buf_adds(out, "}");
	} else {
		char text[64];
		buf_adds(out, json_text(v, text, sizeof(text)) ? text : "?");
	}
}

void json_repr(const json_t *v, struct buf *out)
{
	if (json_is_string(v))
		buf_adds(out, json_string_value(v));
	else
		repr_inner(v, out, LIMIT_JSON_DEPTH);
}

static bool scalar_same(const json_t *a, const json_t *b)
{
	if (json_is_string(a) && json_is_string(b))
		return strcmp(json_string_value(a), json_string_value(b)) == 0;
	char small[64];
	const json_t *other = json_is_string(a) ? b : a;
	const json_t *text = json_is_string(a) ? a : b;
	char text_small[64];
	if (!json_text(other, small, sizeof(small)))
		return false;
	if (json_is_string(text))
		return strcmp(json_string_value(text), small) == 0;
	return json_text(text, text_small, sizeof(text_small)) && strcmp(text_small, small) == 0;
}

bool json_same(const json_t *a, const json_t *b)
{
	if (json_is_object(a) || json_is_object(b)) {
		if (!json_is_object(a) || !json_is_object(b) ||
			json_object_size(a) != json_object_size(b))
			return false;
		const char *key;
		json_t *v;
		json_object_foreach((json_t *)a, key, v)
		{
			const json_t *w = json_object_get(b, key);
			if (w == NULL || !json_same(v, w))
				return false;
		}
		return true;
	}
	if (json_is_array(a) || json_is_array(b)) {
		if (!json_is_array(a) || !json_is_array(b) ||
			json_array_size(a) != json_array_size(b))
			return false;
		for (size_t i = 0; i < json_array_size(a); i++) {
			/* The reference compares the text of the whole array, in which "1" is
			   not 1. */
			if (!json_equal(json_array_get(a, i), json_array_get(b, i)))
				return false;
		}
		return true;
	}
	return scalar_same(a, b);
}

bool json_patch(json_t *target, const json_t *patch)
{
	bool changed = false;
	const char *key;
	json_t *v;
	json_object_foreach((json_t *)patch, key, v)
	{
		json_t *old = json_object_get(target, key);
		if (json_is_null(v)) {
			if (old != NULL) {
				changed |= !json_is_null(old);
				json_object_del(target, key);
			}
		} else if (old == NULL) {
			changed |= json_object_set_new(target, key, json_deep_copy(v)) == 0;
		} else if (json_is_object(v) && json_is_object(old)) {
			changed |= json_patch(old, v);
		} else if (!json_same(old, v)) {
			changed |= json_object_set_new(target, key, json_deep_copy(v)) == 0;
		}
	}
	return changed;
}

/* A document wraps trees that json_read bounds; deeper is a circle. */
#define WRITE_DEPTH (2 * LIMIT_JSON_DEPTH)

/* The next character of text that jansson has checked. */
static unsigned utf8_next(const unsigned char **at)
{
	const unsigned char *p = *at;
	unsigned more = p[0] < 0x80 ? 0 : p[0] < 0xe0 ? 1 : p[0] < 0xf0 ? 2 : 3;
	unsigned c = more == 0 ? p[0] : p[0] & (0x3fu >> more);
	for (unsigned i = 1; i <= more; i++)
		c = c << 6 | (p[i] & 0x3f);
	*at = p + more + 1;
	return c;
}

static void write_escape(unsigned c, struct buf *out)
{
	static const char names[] = "\"\\\b\f\n\r\t", letters[] = "\"\\bfnrt";
	const char *named = c != 0 && c < 0x80 ? strchr(names, (int)c) : NULL;
	if (named != NULL)
		buf_addf(out, "\\%c", letters[named - names]);
	else if (c < 0x10000)
		buf_addf(out, "\\u%04x", c);
	else
		buf_addf(out, "\\u%04x\\u%04x", 0xd7c0 + (c >> 10), 0xdc00 + (c & 0x3ff));
}

/* ASCII alone, as Python escapes it; whatever needs no escape goes in one piece. */
static void write_string(const char *s, size_t len, struct buf *out)
{
	const unsigned char *p = (const unsigned char *)s, *end = p + len;
	buf_add(out, "\"", 1);
	while (p < end) {
		const unsigned char *from = p;
		while (p < end && *p >= ' ' && *p < 0x7f && *p != '"' && *p != '\\')
			p++;
		buf_add(out, from, (size_t)(p - from));
		if (p < end)
			write_escape(utf8_next(&p), out);
	}
	buf_add(out, "\"", 1);
}

struct json_style {
	const char *comma, *colon;
};

static void write_value(
	const json_t *v, const struct json_style *style, unsigned depth, struct buf *out)
{
	size_t i;
	const char *key, *comma = "";
	json_t *item;
	char number[40];
	if (depth == 0) {
		out->failed = true;
	} else if (json_is_string(v)) {
		write_string(json_string_value(v), json_string_length(v), out);
	} else if (json_is_array(v)) {
		buf_adds(out, "[");
		json_array_foreach((json_t *)v, i, item)
		{
			buf_adds(out, comma);
			write_value(item, style, depth - 1, out);
			comma = style->comma;
		}
		buf_adds(out, "]");
	} else if (json_is_object(v)) {
		buf_adds(out, "{");
		json_object_foreach((json_t *)v, key, item)
		{
			buf_adds(out, comma);
			write_string(key, strlen(key), out);
			buf_adds(out, style->colon);
			write_value(item, style, depth - 1, out);
			comma = style->comma;
		}
		buf_adds(out, "}");
	} else if (json_is_integer(v)) {
		snprintf(number, sizeof(number), "%" JSON_INTEGER_FORMAT, json_integer_value(v));
		buf_adds(out, number);
	} else if (json_is_real(v)) {
		json_real_text(json_real_value(v), number, sizeof(number));
		buf_adds(out, number);
	} else {
		buf_adds(out, json_is_true(v) ? "true" : json_is_false(v) ? "false" : "null");
	}
}

/* Not by jansson's writer, which takes a hundred instructions for each character: the answers of
 * health checks are made of this. */
static char *write_text(const json_t *v, const struct json_style *style)
{
	struct buf out = BUF_INIT(SIZE_MAX / 4);
	if (v != NULL)
		write_value(v, style, WRITE_DEPTH, &out);
	if (out.failed)
		buf_done(&out);
	return out.data;
}

char *json_python(const json_t *v)
{
	return write_text(v, &(const struct json_style){ ", ", ": " });
}

char *json_compact(const json_t *v)
{
	return write_text(v, &(const struct json_style){ ",", ":" });
}
