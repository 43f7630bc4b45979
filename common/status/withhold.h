/* What a client without a login may read of the status and the events: no value of a setting. */
#pragma once
#include <jansson.h>

/* Changes the document in place. member and scope fill the hints of entries that name no member. */
void withhold_values(json_t *doc, const char *member, const char *scope);
/* The same for a JSON text. Returns a new text, or NULL if it is no JSON or memory is short. */
char *withhold_in_text(const char *text, size_t len, const char *member, const char *scope);
