/* The names of reply_codes.def, and the only place that recognizes a response by its text. Pure. */
#include "common/status/reply_code.h"

#include <fnmatch.h>

#include "common/core/str.h"

static const struct {
	const char *name, *released;
} codes[REPLY_CODE_COUNT] = {
	{ "other", NULL },
#define CODE(id, name, released) { name, released },
#include "common/status/reply_codes.def"
};

const char *reply_code_name(enum reply_code code)
{
	return codes[code < REPLY_CODE_COUNT ? code : REPLY_OTHER].name;
}

enum reply_code reply_code_of(const char *header, const char *body)
{
	for (enum reply_code code = REPLY_OTHER; code < REPLY_CODE_COUNT; code++) {
		const char *released = codes[code].released;
		if (header != NULL ? str_eq(header, codes[code].name)
				   : released != NULL && body != NULL &&
					     fnmatch(released, body, 0) == 0)
			return code;
	}
	return REPLY_OTHER;
}
