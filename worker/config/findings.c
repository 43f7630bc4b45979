/* See findings.h. Worker process. No line has a value in it that may be a password. */
#include "worker/config/findings.h"

#include <stdlib.h>
#include <string.h>

#include "common/config/load/setting.h"
#include "common/config/validate/change.h"
#include "common/config/load/dynamic.h"
#include "common/config/validate/fallback.h"
#include "common/config/params.h"
#include "common/config/schema.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/render.h"

static bool has_line(const char *lines, const char *line, size_t len)
{
	for (const char *s = lines; s != NULL && *s != '\0';) {
		size_t n = strcspn(s, "\n");
		if (n == len && memcmp(s, line, n) == 0)
			return true;
		s += n + (s[n] == '\n');
	}
	return false;
}

void findings_tell(char **told, const struct buf *lines, enum log_level level, const char *prefix)
{
	for (const char *s = buf_str(lines); *s != '\0';) {
		size_t n = strcspn(s, "\n");
		if (!has_line(*told, s, n))
			log_line(level, "%s%.*s", prefix, (int)n, s);
		s += n + (s[n] == '\n');
	}
	free(*told);
	*told = strdup(buf_str(lines)); /* without memory they are told again */
}

static bool differ(const json_t *a, const json_t *b)
{
	return a == NULL || b == NULL ? a != b : !json_same(a, b);
}

bool findings_settings_changed(struct findings *f, const json_t *doc)
{
	static const char *const slots[] = { "slots", "permanent_slots",
		"permanent_replication_slots" };
	bool changed = false;
	for (unsigned i = 0; i < ARRAY_LEN(slots); i++)
		changed |= differ(json_path(f->document, slots[i]), json_path(doc, slots[i]));
	for (unsigned i = 0; i < schema_row_count; i++) {
		const struct schema_row *row = &schema_rows[i];
		if (setting_is_dynamic(row) && (row->read_first || setting_warns_of_range(row)))
			changed |= differ(json_path(f->document, setting_key(row)),
				json_path(doc, setting_key(row)));
	}
	json_decref(f->document);
	f->document = json_incref((json_t *)doc);
	return changed;
}

/* 5 and "5" are the same to PostgreSQL. */
static bool texts_differ(const json_t *a, const json_t *b)
{
	AUTO(buf) x = BUF_INIT(LIMIT_CONNINFO);
	AUTO(buf) y = BUF_INIT(LIMIT_CONNINFO);
	params_text(a, &x);
	params_text(b, &y);
	return strcmp(buf_str(&x), buf_str(&y)) != 0;
}

void findings_overridden(const json_t *doc, const json_t *local, struct buf *out)
{
	static const char wins[] = "has no effect on this member: its own file has another value";
	const json_t *shared = json_object_get(doc, "postgresql"),
		     *own = json_object_get(local, "postgresql");
	const char *key;
	json_t *v;
	json_object_foreach((json_t *)shared, key, v)
	{
		const json_t *mine = json_object_get(own, key);
		if (mine != NULL && !str_eq(key, "parameters") && !str_eq(key, "use_slots") &&
			differ(v, mine))
			buf_addf(out, "postgresql.%s %s\n", key, wins);
	}
	json_object_foreach(json_object_get(shared, "parameters"), key, v)
	{
		const json_t *mine = params_get(json_object_get(own, "parameters"), key);
		if (mine != NULL && !dynamic_is_shared(key) && texts_differ(v, mine))
			buf_addf(out, "postgresql.parameters.%s %s\n", key, wins);
	}
}

static bool has_rules(const json_t *section, const char *file, const char *suffix)
{
	char key[32];
	return str_format(key, sizeof(key), "%s%s", file, suffix) &&
	       json_object_get(section, key) != NULL && json_truthy(json_object_get(section, key));
}

void findings_one_role(const json_t *section, struct buf *out)
{
	static const char *const files[] = { "pg_hba", "pg_ident" };
	for (unsigned i = 0; i < ARRAY_LEN(files); i++) {
		const char *file = files[i];
		bool primary = has_rules(section, file, "_primary");
		if (has_rules(section, file, "") || primary == has_rules(section, file, "_replica"))
			continue;
		const char *given = primary ? "primary" : "replica";
		const char *other = primary ? "replica" : "primary";
		buf_addf(out,
			"postgresql.%s_%s is set for one role only: a %s keeps its existing %s.conf, which may be that of a %s; set %s_%s or %s, too\n",
			file, given, other, file, given, file, other, file);
	}
}

/* The rules in the file may admit clients that the configured ones were meant to shut out. */
static void find_unusable_rules(const json_t *section, struct buf *out)
{
	static const char *const keys[] = { "pg_hba", "pg_hba_primary", "pg_hba_replica",
		"pg_hba_standby_leader", "pg_ident", "pg_ident_primary", "pg_ident_replica",
		"pg_ident_standby_leader" };
	for (unsigned i = 0; i < ARRAY_LEN(keys) && out->len == 0; i++) {
		AUTO(buf) text = BUF_INIT(RENDER_TEXT_MAX);
		AUTO(buf) why = BUF_INIT(512);
		if (conf_write_lines(json_object_get(section, keys[i]), false, &text, &why) ==
			CONF_LINES_BAD)
			buf_addf(out,
				"postgresql.%s is invalid, so the previous rules stay in effect",
				keys[i]);
	}
}

void findings_fallback(
	const json_t *local, const json_t *doc, const json_t *section, char *out, size_t len)
{
	AUTO(buf) text = BUF_INIT(4096);
	if (!fallback_find(local, doc, &text))
		find_unusable_rules(section, &text);
	utf8_copy(out, len, buf_str(&text));
}

void findings_sizes(const struct cluster *c, const json_t *doc, struct buf *out)
{
	if (c->members_omitted > 0)
		buf_addf(out,
			"the DCS has more than %d member keys; the others are ignored: remove members, or keys that no agent uses\n",
			LIMIT_MEMBERS);
	if (c->config_unreadable)
		buf_addf(out, CHANGE_UNREADABLE "\n", LIMIT_DCS_VALUE);
	bool large = c->config_valid && strlen(c->config_json) > LIMIT_DYNAMIC;
	size_t size = large ? change_size(doc) : 0;
	if (size > LIMIT_DYNAMIC)
		buf_addf(out, CHANGE_OVER_LIMIT "\n", size, LIMIT_DYNAMIC);
}

static void compare(const char *section, const char *key, const json_t *first, const json_t *now,
	struct buf *out)
{
	char path[2 * LIMIT_NAME];
	if (!differ(json_object_get(first, key), json_object_get(now, key)) ||
		!str_format(
			path, sizeof(path), "%s%s%s", section, *section != '\0' ? "." : "", key))
		return;
	const struct about *a = schema_about(path);
	if (a != NULL && a->when == ABOUT_AGENT)
		buf_addf(out, "%s has changed: that needs a restart of the agent\n", path);
}

static void compare_maps(
	const char *section, const json_t *first, const json_t *now, struct buf *out)
{
	const char *key;
	json_t *v;
	json_object_foreach((json_t *)now, key, v) compare(section, key, first, now, out);
	json_object_foreach((json_t *)first, key, v)
	{
		if (json_object_get(now, key) == NULL)
			compare(section, key, first, now, out);
	}
}

void findings_for_restart(const json_t *first, const json_t *now, struct buf *out)
{
	const char *key;
	json_t *section;
	compare_maps("", first, now, out);
	json_object_foreach((json_t *)now, key, section)
		compare_maps(key, json_object_get(first, key), section, out);
}
