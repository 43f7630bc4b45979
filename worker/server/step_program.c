/* See step_program.h. Worker process. */
#include "worker/server/step_program.h"

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/postgres/client/conninfo.h"

json_t *step_connection(
	const struct pgctx *p, const char *section, const char *host, const char *port)
{
	static struct conninfo words; /* large */
	json_t *o = json_pack("{s:s,s:s,s:s}", "host", host, "port", port, "dbname", p->database);
	words.count = 0;
	bool ok = pgctx_auth_words(p, section, &words);
	for (unsigned i = 0; ok && i < words.count; i++) {
		if (pgc_knows(words.words[i].key))
			json_object_set_new(
				o, words.words[i].key, json_string(words.words[i].value));
	}
	return o;
}

json_t *step_response(const char *program, const char *output, size_t len, const char *errors)
{
	json_t *doc = len > 0 ? json_read(output, len, NULL) : NULL;
	if (json_path_str(doc, STEP_FIELD_OUTCOME) != NULL &&
		json_path_str(doc, STEP_FIELD_ERROR) != NULL)
		return doc;
	json_decref(doc);
	char text[OP_TEXT_BYTES - 40];
	str_copy_end(text, sizeof(text), errors != NULL ? errors : "");
	for (char *c = text; *c != '\0'; c++)
		*c = *c >= ' ' && *c <= '~' ? *c : ' ';
	return json_pack("{s:s,s:s++}", STEP_FIELD_OUTCOME, STEP_OUTCOME_TRY_AGAIN,
		STEP_FIELD_ERROR, program, " gave no result: ", text);
}

enum step_outcome step_outcome_of(const json_t *response)
{
	const char *word = json_path_str(response, STEP_FIELD_OUTCOME);
	return str_eq(word, STEP_OUTCOME_OK)	   ? STEP_OK
	       : str_eq(word, STEP_OUTCOME_FAILED) ? STEP_FAILED
						   : STEP_TRY_AGAIN;
}
