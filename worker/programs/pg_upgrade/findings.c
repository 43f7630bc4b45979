/* The list of findings in the response of the check. Part of pgregent-pgupgrade. */
#include <stdio.h>
#include <string.h>

#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/check.h"

#define FINDINGS_BYTES 11000 /* the supervisor keeps 16 kB of the response */

static const char *const level_words[] = { "error", "warning", "note" };

static size_t bytes_of(const json_t *finding)
{
	AUTO_FREE char *printed = json_compact(finding);
	return printed != NULL ? strlen(printed) + 1 : 0;
}

/* Removes the last finding of the most frequent kind, so that hundreds of slots do not push out the
 * only warning of another kind. If no kind repeats, removes the last of the least severe. */
static void omit_one(struct findings *f)
{
	json_auto_t *counts = json_object();
	json_int_t most = 0, least_severe = 0;
	size_t chosen = 0;
	for (size_t i = 0; i < json_array_size(f->list); i++) {
		const json_t *kind = json_array_get(f->kinds, i);
		const char *format = json_string_value(json_array_get(kind, 1));
		json_int_t level = json_integer_value(json_array_get(kind, 0));
		json_int_t count = json_integer_value(json_object_get(counts, format)) + 1;
		json_object_set_new(counts, format, json_integer(count));
		if (count > most || (count == most && level >= least_severe)) {
			chosen = i;
			most = count;
			least_severe = level;
		}
	}
	f->bytes -= bytes_of(json_array_get(f->list, chosen));
	f->omitted++;
	json_array_remove(f->list, chosen);
	json_array_remove(f->kinds, chosen);
}

void report(struct check *k, enum level level, const char *fmt, ...)
{
	struct findings *f = &k->findings;
	char text[2048];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	json_t *finding = json_pack(
		"{s:s,s:o}", PGU_FIELD_LEVEL, level_words[level], PGU_FIELD_TEXT, text_json(text));
	f->bytes += bytes_of(finding);
	f->errors += level == LEVEL_ERROR;
	f->kinds = f->kinds != NULL ? f->kinds : json_array();
	if (json_array_append_new(f->list, finding) < 0 ||
		json_array_append_new(f->kinds, json_pack("[i,s]", level, fmt)) < 0)
		fail("out of memory");
	while (f->bytes > FINDINGS_BYTES && json_array_size(f->list) > 1)
		omit_one(f);
	if (f->omitted > 0)
		json_object_set_new(k->j->response, PGU_FIELD_OMITTED, json_integer(f->omitted));
}
