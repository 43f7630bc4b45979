/* See causes.h. */
#include "ctl/shared/causes.h"

#include <ctype.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"

#define TEXT_BYTES (64 * 1024)

static bool continues_name(char c)
{
	return isalnum((unsigned char)c) || c == '_' || c == '-';
}

static void add_general_hint(const json_t *condition, struct buf *out)
{
	const char *hint = json_path_or_empty(condition, "hint");
	const char *name = json_path_or_empty(condition, "member");
	size_t len = strlen(name);
	for (const char *p = hint; *p != '\0';) {
		bool is_name = len > 0 && strncmp(p, name, len) == 0 && !continues_name(p[len]) &&
			       (p == hint || !continues_name(p[-1]));
		buf_add(out, is_name ? "MEMBER" : p, is_name ? strlen("MEMBER") : 1);
		p += is_name ? len : 1;
	}
}

static bool same(const json_t *a, const json_t *b, const char *key)
{
	return str_eq(json_path_or_empty(a, key), json_path_or_empty(b, key));
}

/* by_name: the hints are compared without the members' own names. */
static bool same_cause(const json_t *a, const json_t *b, bool by_name)
{
	AUTO(buf) first = BUF_INIT(TEXT_BYTES);
	AUTO(buf) second = BUF_INIT(TEXT_BYTES);
	if (!same(a, b, "name") || !same(a, b, "level") ||
		json_path_or_empty(a, "member")[0] == '\0' ||
		json_path_or_empty(b, "member")[0] == '\0')
		return false;
	if (!by_name)
		return same(a, b, "hint");
	add_general_hint(a, &first);
	add_general_hint(b, &second);
	return str_eq(buf_str(&first), buf_str(&second));
}

/* Moves the first condition of `left`, and all with its cause, into the result. */
static json_t *take_group(json_t *left, bool *out_by_name)
{
	json_t *group = json_pack("[O]", json_array_get(left, 0));
	const json_t *first = json_array_get(group, 0);
	json_array_remove(left, 0);
	*out_by_name = true;
	for (size_t i = 0; i < json_array_size(left); i++)
		*out_by_name &= !same_cause(first, json_array_get(left, i), false);
	for (size_t i = 0; i < json_array_size(left);) {
		if (!same_cause(first, json_array_get(left, i), *out_by_name)) {
			i++;
			continue;
		}
		json_array_append(group, json_array_get(left, i));
		json_array_remove(left, i);
	}
	return group;
}

static json_t *lines_of(const json_t *group)
{
	json_auto_t *by_message = json_object();
	json_t *lines = json_array(), *item;
	const char *message;
	size_t index;
	json_array_foreach(group, index, item)
	{
		message = json_path_or_empty(item, "message");
		const char *before = json_string_value(json_object_get(by_message, message));
		json_object_set_new(by_message, message,
			json_sprintf("%s%s%s", before != NULL ? before : "",
				before != NULL ? ", " : "", json_path_or_empty(item, "member")));
	}
	json_object_foreach(by_message, message, item)
	{
		json_array_append_new(
			lines, json_sprintf("%s%s%s", json_string_value(item),
				       json_string_length(item) > 0 ? ": " : "", message));
	}
	return lines;
}

static json_t *earliest_of(const json_t *group)
{
	json_t *earliest = json_array_get(group, 0), *item;
	size_t index;
	json_array_foreach(group, index, item)
	{
		int64_t since_us = status_time_us(json_object_get(item, "since"));
		if (since_us != 0 && since_us < status_time_us(json_object_get(earliest, "since")))
			earliest = item;
	}
	return earliest;
}

json_t *causes_of(const json_t *conditions)
{
	json_auto_t *left = json_deep_copy(conditions);
	json_t *causes = json_array();
	while (json_array_size(left) > 0) {
		AUTO(buf) hint = BUF_INIT(TEXT_BYTES);
		bool by_name;
		json_auto_t *group = take_group(left, &by_name);
		const json_t *first = json_array_get(group, 0);
		if (by_name && json_array_size(group) > 1)
			add_general_hint(first, &hint);
		else
			buf_adds(&hint, json_path_or_empty(first, "hint"));
		json_array_append_new(
			causes, json_pack("{s:s,s:O,s:o}", "hint", buf_str(&hint), "earliest",
					earliest_of(group), "lines", lines_of(group)));
	}
	return causes;
}
