/* Collects the findings of doctor. The worker and pgregentctl use it. */
#include "common/status/checks.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/advice.h"

#define TEXT_BYTES 2048

/* An earlier pgregentctl would count any other word as a warning, and exit with 1. */
#define RELEASED_INFO "note"

static const char *released_word(enum entry_level level)
{
	return level == LEVEL_INFO ? RELEASED_INFO : entry_level_word(level);
}

static enum entry_level level_of(const json_t *finding)
{
	const char *word = json_path_str(finding, "level");
	return str_eq(word, RELEASED_INFO) ? LEVEL_INFO : entry_level_of_word(word);
}

json_t *checks_document_new(void)
{
	return json_pack("{s:[],s:[]}", "findings", "not_checked");
}

/* A file name or a message of PostgreSQL need not be UTF-8, and must not cost the finding. */
static json_t *formatted(const char *fmt, va_list ap)
{
	char text[TEXT_BYTES];
	(void)vsnprintf(text, sizeof(text), fmt, ap);
	json_t *value = json_string(text);
	if (value != NULL)
		return value;
	for (char *p = text; *p != '\0'; p++) {
		if ((unsigned char)*p > 0x7f)
			*p = '?';
	}
	return json_string(text);
}

void checks_found(json_t *doc, enum entry_id id, const char *member, const char *fmt, ...)
{
	const struct entry *e = entry_of(id);
	const struct entry_check *check = entry_check_of(id);
	INVARIANT(check != NULL);
	va_list ap;
	va_start(ap, fmt);
	json_t *what = formatted(fmt, ap);
	va_end(ap);
	json_array_append_new(json_object_get(doc, "findings"),
		json_pack("{s:s,s:s,s:s?,s:o,s:s,s:s}", "name",
			check->alias != NULL ? check->alias : e->name, "level",
			released_word((e->flags & DOCTOR_WARNS) != 0 ? LEVEL_WARNING : e->level),
			"member", member, "what", what, "why", check->why, "fix", advice_fix(id)));
}

void checks_skipped(json_t *doc, const char *member, const char *check, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	json_t *reason = formatted(fmt, ap);
	va_end(ap);
	json_array_append_new(json_object_get(doc, "not_checked"),
		json_pack("{s:s?,s:s,s:o}", "member", member, "check", check, "reason", reason));
}

/* Whether a check has found this condition on that member. */
static bool was_found(const json_t *findings, enum entry_id id, const char *member)
{
	for (size_t i = 0; entry_check_of(id) != NULL && i < json_array_size(findings); i++) {
		const json_t *finding = json_array_get(findings, i);
		if (entry_named(json_path_str(finding, "name")) == id &&
			str_eq(json_path_or_empty(finding, "member"), member))
			return true;
	}
	return false;
}

/* Release 0.3.0 listed most faults that had two names under both, and a script may match either. */
static bool was_listed_twice(enum entry_id id)
{
	return entry_check_of(id)->alias != NULL && id != CONDITION_MAINTENANCE_MODE &&
	       id != CONDITION_HBA_INVALID;
}

void checks_add_conditions(json_t *doc, const json_t *conditions)
{
	json_t *findings = json_object_get(doc, "findings");
	for (size_t i = 0; i < json_array_size(conditions); i++) {
		const json_t *row = json_array_get(conditions, i);
		const char *name = json_path_or_empty(row, "name");
		enum entry_id id = entry_named(name);
		bool repeats = was_found(findings, id, json_path_or_empty(row, "member"));
		if (repeats && !was_listed_twice(id))
			continue;
		json_array_append_new(findings,
			json_pack("{s:s,s:s,s:s?,s:s,s:s,s:s,s:o*}", "name", name, "level",
				released_word(level_of(row)), "member",
				json_path_text(row, "member"), "what",
				json_path_or_empty(row, "message"), "why",
				"This is the case now; pgregentctl status shows since when.", "fix",
				json_path_or_empty(row, "hint"), "repeats",
				repeats ? json_true() : NULL));
	}
}

/* A member of a later release may report a name that this release does not know. */
static void add_catalogue_words(json_t *finding)
{
	const char *name = json_path_or_empty(finding, "name");
	enum entry_id id = entry_named(name);
	json_object_set_new(
		finding, "condition", json_string(id != ENTRY_NONE ? entry_of(id)->name : name));
	json_object_set_new(finding, "severity", json_string(entry_level_word(level_of(finding))));
}

void checks_finish(json_t *doc)
{
	json_t *findings = json_object_get(doc, "findings"), *sorted = json_array(), *finding;
	size_t i;
	for (int level = LEVEL_CRITICAL; level >= LEVEL_INFO; level--) {
		json_array_foreach(findings, i, finding)
		{
			if ((int)level_of(finding) != level)
				continue;
			add_catalogue_words(finding);
			json_array_append(sorted, finding);
		}
	}
	json_object_set_new(doc, "findings", sorted);
}
