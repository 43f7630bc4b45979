/* See libraries.h. */
#include "worker/postgres/config/libraries.h"

#include <string.h>

#include "common/model/commit_module.h"

struct entry {
	const char *text;
	size_t len;
};

/* Returns the rest of the list, or NULL at its end. */
static const char *next_entry(const char *list, struct entry *out)
{
	list += strspn(list, " \t\n,");
	size_t len = strcspn(list, ",");
	*out = (struct entry){ list, len };
	while (out->len > 0 && strchr(" \t\n", list[out->len - 1]) != NULL)
		out->len--;
	return len > 0 ? list + len : NULL;
}

/* PostgreSQL also accepts quotes, a directory and the suffix. */
static bool is_library(struct entry e, const char *library)
{
	if (e.len >= 2 && e.text[0] == '"')
		e = (struct entry){ e.text + 1, e.len - 2 };
	const char *slash = memrchr(e.text, '/', e.len);
	if (slash != NULL)
		e = (struct entry){ slash + 1, e.len - (size_t)(slash + 1 - e.text) };
	if (e.len > 3 && memcmp(e.text + e.len - 3, ".so", 3) == 0)
		e.len -= 3;
	return e.len == strlen(library) && memcmp(e.text, library, e.len) == 0;
}

void libraries_put_first(const char *list, const char *library, struct buf *out)
{
	struct entry e;
	buf_adds(out, library);
	while ((list = next_entry(list, &e)) != NULL) {
		if (e.len != strlen(library) || memcmp(e.text, library, e.len) != 0)
			buf_addf(out, ",%.*s", (int)e.len, e.text);
	}
}

/* The module comes early, so that the commit callbacks of other libraries run before its own and
 * can still be cancelled. But Citus refuses to load after another library. */
void libraries_add_commit_module(const char *list, struct buf *out)
{
	struct entry e;
	for (const char *rest = list; (rest = next_entry(rest, &e)) != NULL;) {
		if (is_library(e, COMMIT_MODULE)) {
			buf_adds(out, list);
			return;
		}
	}
	const char *rest = next_entry(list, &e);
	if (rest != NULL && is_library(e, "citus")) {
		buf_addf(out, "%.*s,", (int)e.len, e.text);
		list = rest;
	}
	libraries_put_first(list, COMMIT_MODULE, out);
}
