/* Rules of pg_hba. See hba.h. */
#include "worker/postgres/config/hba.h"

#include <string.h>

#include "common/core/str.h"

#define FIELDS_MAX 6 /* type, database, user, address, mask or method, method */

struct field {
	char text[512]; /* of a list: its words, separated by commas */
	bool quoted;	/* the first word: then it is a name, never a keyword */
};

/* One field: words with commas between them, blanks after a comma included. */
static const char *next_field(const char *p, struct field *f)
{
	size_t n = 0;
	bool in_quotes = false;
	p += strspn(p, " \t");
	memset(f, 0, sizeof(*f));
	f->quoted = *p == '"';
	for (; *p != '\0' && *p != '\n' && (in_quotes || *p != '#'); p++) {
		if (*p == '"') {
			in_quotes = !in_quotes;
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

static bool lists(const struct field *f, const char *name, const char *const keywords[])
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
	struct field f[FIELDS_MAX];
	unsigned count = 0;
	for (const char *p = line; count < FIELDS_MAX; count++) {
		p = next_field(p, &f[count]);
		if (f[count].text[0] == '\0')
			break;
	}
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
