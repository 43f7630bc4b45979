/* Rules of pg_hba. See hba.h. */
#include "worker/postgres/config/hba.h"

#include <string.h>

#include "common/core/str.h"

/* One field: words with commas between them, blanks after a comma included. */
static const char *next_field(const char *p, struct hba_field *f)
{
	size_t n = 0;
	bool in_quotes = false;
	p += strspn(p, " \t");
	memset(f, 0, sizeof(*f));
	f->quoted = *p == '"';
	for (; *p != '\0' && *p != '\n' && (in_quotes || *p != '#'); p++) {
		if (*p == '"') {
			in_quotes = !in_quotes;
			f->has_quotes = true;
			continue;
		}
		if (!in_quotes && (*p == ' ' || *p == '\t' || *p == '\r')) {
			if (n > 0 && f->text[n - 1] == ',')
				continue;
			break;
		}
		if (n + 1 < sizeof(f->text))
			f->text[n++] = *p;
	}
	return p;
}

unsigned hba_split(const char *line, struct hba_field out[static HBA_FIELDS_MAX])
{
	unsigned count = 0;
	for (const char *p = line; count < HBA_FIELDS_MAX; count++) {
		p = next_field(p, &out[count]);
		if (out[count].text[0] == '\0')
			break;
	}
	return count;
}

static bool lists(const struct hba_field *f, const char *name, const char *const keywords[])
{
	for (const char *p = f->text; *p != '\0';) {
		size_t n = strcspn(p, ",");
		char word[512];
		if (!str_copy_n(word, sizeof(word), p, n) || strcmp(word, name) == 0 ||
			strchr("+@/", word[0]) != NULL)
			return true;
		for (unsigned i = 0; !f->quoted && keywords[i] != NULL; i++) {
			if (strcmp(word, keywords[i]) == 0)
				return true;
		}
		p += n + (p[n] == ',');
	}
	return false;
}

static bool line_lets_in(const char *line, const char *user, const char *database)
{
	static const char *const users[] = { "all", NULL }, *const none[] = { NULL },
				 *const databases[] = { "all", "sameuser", "samerole", "samegroup",
					 NULL };
	struct hba_field f[HBA_FIELDS_MAX];
	unsigned count = hba_split(line, f);
	if (count > 0 && str_starts(f[0].text, "include"))
		return true;
	if (count < 4)
		return false;
	bool physical = strcmp(database, "replication") == 0;
	for (unsigned i = 3; i < count; i++) {
		if (strcmp(f[i].text, "reject") == 0)
			return false;
	}
	return lists(&f[1], database, physical ? none : databases) && lists(&f[2], user, users);
}

bool hba_lets_in(const char *text, const char *user, const char *database)
{
	for (const char *line = text; *line != '\0';) {
		if (line_lets_in(line, user, database))
			return true;
		line += strcspn(line, "\n");
		line += *line == '\n';
	}
	return false;
}
