/* synchronous_standby_names. See sync_names.h. */
#include "worker/postgres/config/sync_names.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"

static bool name_char(char c, bool first)
{
	return isalpha((unsigned char)c) || c == '_' || (unsigned char)c >= 0x80 ||
	       (!first && (isdigit((unsigned char)c) || c == '$'));
}

static bool needs_quotes(const char *name)
{
	if (!name_char(name[0], true) || str_eq_nocase(name, "first") || str_eq_nocase(name, "any"))
		return true;
	for (const char *p = name; *p != '\0'; p++) {
		if (!name_char(*p, false) || (unsigned char)*p >= 0x80)
			return true;
	}
	return false;
}

static void add_quoted_name(struct buf *out, const char *name)
{
	if (needs_quotes(name))
		buf_add_quoted(out, '"', name);
	else
		buf_adds(out, name);
}

bool sync_names_write(const char (*names)[LIMIT_NAME], unsigned count, int num, bool quorum,
	int32_t server_version, struct buf *out)
{
	const char *sorted[LIMIT_SYNC_NAMES];
	if (count > LIMIT_SYNC_NAMES)
		count = LIMIT_SYNC_NAMES;
	bool placeholder = count == 0 && num >= 1;
	for (unsigned i = 0; i < count; i++) {
		sorted[i] = names[i];
		placeholder |= strcmp(names[i], "*") == 0;
	}
	if (count == 0 && !placeholder)
		return false;
	if (placeholder) {
		sorted[0] = SYNC_PLACEHOLDER;
		count = 1;
	}
	qsort(sorted, count, sizeof(sorted[0]), str_order);
	bool multiple = server_version >= 90600;
	if (!multiple)
		count = 1;
	/* Never 0: PostgreSQL rejects it, at the next start as well. Never more than there are, or
	 * nothing is confirmed. */
	if (num < 0 || (!placeholder && num > (int)count))
		num = (int)count;
	if (num < 1)
		num = 1;
	bool list = multiple && (count > 1 || quorum);
	if (list)
		buf_addf(out, "%s%d (", quorum && server_version >= 100000 ? "ANY " : "", num);
	for (unsigned i = 0; i < count; i++) {
		if (i > 0)
			buf_adds(out, ",");
		add_quoted_name(out, sorted[i]);
	}
	if (list)
		buf_adds(out, ")");
	return true;
}

/* The value after "name =", quoted as PostgreSQL's file syntax has it. */
static bool conf_value(const char *p, const char *end, char *out, size_t size)
{
	size_t n = 0;
	while (p < end && (*p == ' ' || *p == '\t' || *p == '='))
		p++;
	if (p == end || *p++ != '\'')
		return false;
	for (; p < end; p++) {
		if (*p == '\'') {
			if (p + 1 == end || p[1] != '\'') {
				out[n] = '\0';
				return true;
			}
			p++;
		} else if (*p == '\\' && p + 1 < end) {
			p++;
		}
		if (n + 1 >= size)
			return false;
		out[n++] = *p;
	}
	return false;
}

bool sync_names_of_conf(const char *text, size_t len, char *out, size_t size)
{
	return setting_of_conf("synchronous_standby_names", text, len, out, size);
}

bool setting_of_conf(const char *name, const char *text, size_t len, char *out, size_t size)
{
	const char *end = text + len;
	bool found = false;
	for (const char *line = text; line < end;) {
		const char *stop = memchr(line, '\n', (size_t)(end - line));
		stop = stop != NULL ? stop : end;
		const char *after = line + strlen(name);
		if (after < stop && memcmp(line, name, strlen(name)) == 0 &&
			(*after == ' ' || *after == '=' || *after == '\t'))
			found = conf_value(after, stop, out, size);
		line = stop + 1;
	}
	if (!found)
		out[0] = '\0';
	return found;
}
