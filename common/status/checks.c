/* See checks.h. */
#include "common/status/checks.h"

#include <stdarg.h>
#include <stdio.h>

#define TEXT_BYTES 2048

static const struct {
	const char *name, *level, *why, *fix;
} findings[] = {
#define HEADING(text)
#define FINDING(id, name, level, when, why, fix) [FINDING_##id] = { name, level, why, fix },
#include "common/status/checks.def"
};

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

void checks_found(json_t *doc, enum finding_id id, const char *member, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	json_t *what = formatted(fmt, ap);
	va_end(ap);
	json_array_append_new(json_object_get(doc, "findings"),
		json_pack("{s:s,s:s,s:s?,s:o,s:s,s:s}", "name", findings[id].name, "level",
			findings[id].level, "member", member, "what", what, "why", findings[id].why,
			"fix", findings[id].fix));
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
