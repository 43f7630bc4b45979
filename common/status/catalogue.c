/* See catalogue.h. */
#include "common/status/catalogue.h"

#include <ctype.h>
#include <inttypes.h>
#include <stddef.h>
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/status/advice.h"

static const struct entry entries[ENTRY_COUNT] = {
#define HEADING(text)
#define CONDITION(id, name, level, flags, delay_s, message, hint)                                  \
	[CONDITION_##id] = { name, true, LEVEL_##level, flags, delay_s, message, hint },
#define EVENT(id, name, level, flags, message, hint)                                               \
	[EVENT_##id] = { name, false, LEVEL_##level, flags, 0, message, hint },
#define FINDING(id, name, level, when, why, fix)                                                   \
	[FINDING_##id] = { name, false, LEVEL_##level, ONLY_DOCTOR, 0, when, fix },
#define CHECK_OF(...)
#include "common/status/conditions.def"
#include "common/status/events.def"
#include "common/status/checks.def"
#undef FINDING
#undef CHECK_OF
};

static const struct entry_check checks[ENTRY_COUNT] = {
#define FINDING(id, name, level, when, why, fix) [FINDING_##id] = { NULL, when, why, fix },
#define CHECK_OF(id, alias, when, why, fix)	 [CONDITION_##id] = { alias, when, why, fix },
#include "common/status/checks.def"
};

enum field_type { TYPE_TEXT, TYPE_COUNT, TYPE_BYTES, TYPE_DURATION };

static const struct field {
	const char *name;
	enum field_type type;
	size_t offset;
} field_table[] = {
#define FIELD(name, type, meaning) { #name, TYPE_##type, offsetof(struct fields, name) },
#include "common/status/fields.def"
};

static const char *const level_words[] = {
	[LEVEL_INFO] = "info", [LEVEL_WARNING] = "warning", [LEVEL_CRITICAL] = "critical"
};

const struct entry *entry_of(enum entry_id id)
{
	INVARIANT(id > ENTRY_NONE && id < ENTRY_COUNT);
	return &entries[id];
}

enum entry_id entry_named(const char *name)
{
	for (unsigned id = ENTRY_NONE + 1; id < ENTRY_COUNT; id++) {
		if (str_eq(entries[id].name, name) ||
			(checks[id].alias != NULL && str_eq(checks[id].alias, name)))
			return (enum entry_id)id;
	}
	return ENTRY_NONE;
}

const struct entry_check *entry_check_of(enum entry_id id)
{
	return checks[id].when != NULL ? &checks[id] : NULL;
}

const char *entry_level_word(enum entry_level level)
{
	return level_words[level];
}

enum entry_level entry_level_of_word(const char *word)
{
	return str_eq(word, level_words[LEVEL_INFO])	   ? LEVEL_INFO
	       : str_eq(word, level_words[LEVEL_CRITICAL]) ? LEVEL_CRITICAL
							   : LEVEL_WARNING;
}

static bool names_field(const char *template, const char *field)
{
	size_t len = strlen(field);
	for (const char *p = strchr(template, '{'); p != NULL; p = strchr(p + 1, '{')) {
		const char *name = p + (p[1] == '?' ? 2 : 1);
		if (strncmp(name, field, len) == 0 && (name[len] == '}' || name[len] == '|'))
			return true;
	}
	return false;
}

bool entry_is_ignored(enum entry_id id, const json_t *dynamic)
{
	const json_t *names = json_object_get(dynamic, "ignore_conditions");
	for (size_t i = 0; (entry_of(id)->flags & IGNORABLE) != 0 && i < json_array_size(names);
		i++) {
		if (entry_named(json_string_value(json_array_get(names, i))) == id)
			return true;
	}
	return false;
}

bool entry_has_field(const struct entry *e, const char *field)
{
	return names_field(e->message, field) || names_field(e->hint, field);
}

/* A server's message may be in the encoding of its locale, and JSON has to be UTF-8. */
static json_t *text_value(const char *text)
{
	char cut[FIELD_TEXT_BYTES];
	utf8_copy(cut, sizeof(cut), text != NULL ? text : "");
	size_t len = strlen(cut);
	while (len > 0 && (cut[len - 1] == '\n' || cut[len - 1] == ' '))
		cut[--len] = '\0';
	for (char *p = cut; *p != '\0'; p++)
		*p = *p == '\n' || *p == '\t' ? ' ' : *p;
	json_t *value = json_string(cut);
	if (value != NULL)
		return value;
	for (char *p = cut; *p != '\0'; p++)
		*p = (unsigned char)*p < 0x80 ? *p : '?';
	return json_string(cut);
}

json_t *entry_fields(enum entry_id id, const struct fields *values)
{
	json_t *out = json_object();
	for (unsigned i = 0; i < ARRAY_LEN(field_table); i++) {
		const struct field *f = &field_table[i];
		const void *value = (const char *)values + f->offset;
		if (entry_has_field(entry_of(id), f->name))
			json_object_set_new(out, f->name,
				f->type == TYPE_TEXT ? text_value(*(const char *const *)value)
						     : json_integer(*(const int64_t *)value));
	}
	return out;
}

void text_of_bytes(int64_t bytes, struct buf *out)
{
	static const char *const units[] = { "kB", "MB", "GB", "TB" };
	if (bytes < 1024) {
		buf_addf(out, "%" PRId64 " bytes", bytes);
		return;
	}
	unsigned unit = 0;
	int64_t size = 1024;
	for (; unit + 1 < ARRAY_LEN(units) && bytes / size >= 1024; unit++)
		size *= 1024;
	int64_t tenths = bytes % size * 10 / size;
	if (bytes / size < 10 && tenths > 0)
		buf_addf(out, "%" PRId64 ".%" PRId64 " %s", bytes / size, tenths, units[unit]);
	else
		buf_addf(out, "%" PRId64 " %s", bytes / size, units[unit]);
}

void text_of_duration(int64_t ms, struct buf *out)
{
	int64_t s = ms / 1000;
	if (ms < 1000)
		buf_addf(out, "%" PRId64 " ms", ms);
	else if (s < 10 && ms % 1000 >= 100)
		buf_addf(out, "%" PRId64 ".%" PRId64 " s", s, ms % 1000 / 100);
	else if (s < 120)
		buf_addf(out, "%" PRId64 " s", s);
	else if (s < 2 * 3600)
		buf_addf(out, "%" PRId64 " min", s / 60);
	else if (s < 48 * 3600)
		buf_addf(out, "%" PRId64 " h", s / 3600);
	else
		buf_addf(out, "%" PRId64 " days", s / 86400);
}

/* A hint is pasted into a shell, so a name in it must stay one word. */
static void add_shell_word(struct buf *out, const char *text)
{
	static const char safe[] =
		"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.";
	if (text[0] != '\0' && text[strspn(text, safe)] == '\0') {
		buf_adds(out, text);
		return;
	}
	AUTO(buf) shown = BUF_INIT(ENTRY_TEXT_BYTES);
	buf_add_shown(&shown, text);
	buf_adds(out, "'");
	for (const char *p = buf_str(&shown); *p != '\0'; p++) {
		if (*p == '\'')
			buf_adds(out, "'\\''");
		else
			buf_add(out, p, 1);
	}
	buf_adds(out, "'");
}

/* edit-config reads a value as YAML, in which a name such as "on" or "a: b" is no string. */
static void add_yaml_word(struct buf *out, const char *text)
{
	static const char *const keywords[] = { "on", "off", "yes", "no", "true", "false", "null" };
	bool plain = islower((unsigned char)text[0]) &&
		     text[strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789_")] == '\0';
	for (unsigned i = 0; i < ARRAY_LEN(keywords); i++)
		plain &= !str_eq(text, keywords[i]);
	json_auto_t *string = plain ? NULL : json_string(text);
	AUTO_FREE char *quoted = json_dumps(string, JSON_ENCODE_ANY);
	add_shell_word(out, quoted != NULL ? quoted : text);
}

static void add_identifier(struct buf *out, const char *text)
{
	AUTO(buf) shown = BUF_INIT(ENTRY_TEXT_BYTES);
	buf_add_shown(&shown, text);
	buf_add_quoted(out, '"', buf_str(&shown));
}

static void add_number(struct buf *out, const char *field, int64_t value)
{
	enum field_type type = TYPE_COUNT;
	for (unsigned i = 0; i < ARRAY_LEN(field_table); i++) {
		if (str_eq(field_table[i].name, field))
			type = field_table[i].type;
	}
	if (type == TYPE_BYTES)
		text_of_bytes(value, out);
	else if (type == TYPE_DURATION && value == 0 && str_eq(field, "limit_ms"))
		buf_adds(out, "off");
	else if (type == TYPE_DURATION)
		text_of_duration(value, out);
	else
		buf_addf(out, "%" PRId64, value);
}

/* p is at {?field}, {:} or {.}. Returns where the text goes on. */
static const char *choose_branch(const char *p, const char *field, const json_t *fields)
{
	const char *end = strstr(p, "{.}"), *other = strstr(p, "{:}");
	if (field[0] == '?' && json_string_length(json_object_get(fields, field + 1)) > 0)
		return strchr(p, '}') + 1;
	INVARIANT(end != NULL);
	return (field[0] == '?' && other != NULL && other < end ? other : end) + strlen("{.}");
}

void entry_render(const char *template, const json_t *fields, const char *member, const char *scope,
	struct buf *out)
{
	size_t begin = out->len;
	for (const char *p = template; *p != '\0';) {
		char field[32];
		/* An empty value at the beginning leaves no blank behind. */
		p += out->len == begin ? strspn(p, " ") : 0;
		size_t plain = strcspn(p, "{");
		buf_add(out, p, plain);
		p += plain;
		size_t len = strcspn(p, "|}"), end = strcspn(p, "}");
		if (p[end] != '}' || !str_copy_n(field, sizeof(field), p + 1, len - 1))
			return;
		if (strchr("?:.", field[0]) != NULL) {
			p = choose_branch(p, field, fields);
			continue;
		}
		const json_t *value = json_object_get(fields, field);
		const char *text = str_eq(field, "name")    ? member
				   : str_eq(field, "scope") ? scope
							    : json_string_value(value);
		if (json_is_integer(value))
			add_number(out, field, json_integer_value(value));
		else if (str_starts(p + len, "|sql}"))
			add_identifier(out, text != NULL ? text : "?");
		else if (str_starts(p + len, "|yaml}"))
			add_yaml_word(out, text != NULL ? text : "?");
		else if (len < end)
			add_shell_word(out, text != NULL ? text : "?");
		else
			buf_add_shown(out, text != NULL ? text : "?");
		p += end + 1;
	}
}

void entry_render_template(const char *template, struct buf *out)
{
	for (const char *p = template; *p != '\0'; p++) {
		if (*p != '{') {
			buf_add(out, p, 1);
			continue;
		}
		if (strchr("?:.", p[1]) != NULL) {
			buf_adds(out, p[1] == '?' ? "[" : p[1] == ':' ? "] or [" : "]");
			p = strchr(p, '}');
			continue;
		}
		for (p++; *p != '|' && *p != '}'; p++)
			buf_addf(out, "%c", toupper((unsigned char)*p));
		p = strchr(p, '}');
	}
}

static void set_rendered(
	json_t *entry, const char *key, const char *template, const char *member, const char *scope)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	entry_render(template, json_object_get(entry, "fields"), member, scope, &text);
	json_t *value = json_string(buf_str(&text));
	json_object_set_new(entry, key, value != NULL ? value : json_string(""));
}

json_t *entry_describe(const json_t *stored, const char *member, const char *scope)
{
	const char *name = json_path_str(stored, "name");
	json_t *out = name != NULL ? json_copy((json_t *)stored) : NULL;
	if (out == NULL)
		return NULL;
	enum entry_id id = entry_named(name);
	/* A member of a later release may report what this release does not know. */
	const struct entry unknown = { .level = LEVEL_WARNING,
		.message = "reports an entry that this release of pgregent does not know",
		.hint = "Run pgregentctl on {name}, or upgrade this node." };
	const struct entry *e = id != ENTRY_NONE ? entry_of(id) : &unknown;
	if (!json_is_object(json_object_get(out, "fields")))
		json_object_set_new(out, "fields", json_object());
	json_object_set_new(out, "level", json_string(entry_level_word(e->level)));
	json_object_set_new(
		out, "member", (e->flags & CLUSTER_WIDE) != 0 ? json_null() : json_string(member));
	set_rendered(out, "message", e->message, member, scope);
	set_rendered(out, "hint", advice_hint(e), member, scope);
	return out;
}
