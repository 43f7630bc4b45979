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

/* Removes the last of the least severe findings. */
static void omit_one(struct findings *f)
{
	for (unsigned level = ARRAY_LEN(level_words); level-- > 0;) {
		for (size_t i = json_array_size(f->list); i-- > 0;) {
			const json_t *finding = json_array_get(f->list, i);
			if (!str_eq(json_path_str(finding, "level"), level_words[level]))
				continue;
			f->bytes -= bytes_of(finding);
			f->omitted++;
			json_array_remove(f->list, i);
			return;
		}
	}
}

void report(struct check *k, enum level level, const char *fmt, ...)
{
	struct findings *f = &k->findings;
	char text[2048];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	json_t *finding =
		json_pack("{s:s,s:o}", "level", level_words[level], "text", text_json(text));
	f->bytes += bytes_of(finding);
	f->errors += level == LEVEL_ERROR;
	if (json_array_append_new(f->list, finding) < 0)
		fail("out of memory");
	while (f->bytes > FINDINGS_BYTES && json_array_size(f->list) > 1)
		omit_one(f);
	if (f->omitted > 0)
		json_object_set_new(k->j->response, "omitted", json_integer(f->omitted));
}
