/* See rule_text.h. */
#include "ctl/commands/why/rule_text.h"

#include <string.h>

#include "common/model/rules.h"

#define WIDTH 78

/* Words of a text in lines of a terminal. */
static void write_folded(FILE *to, const char *text)
{
	size_t at = 0;
	for (const char *p = text; *p != '\0';) {
		size_t n = strcspn(p, " ");
		if (at > 0 && at + 1 + n > WIDTH) {
			(void)fputs("\n", to);
			at = 0;
		}
		(void)fprintf(to, "%s%.*s", at == 0 ? "  " : " ", (int)n, p);
		at += n + (at == 0 ? 2 : 1);
		p += n + strspn(p + n, " ");
	}
	(void)fputs("\n", to);
}

/* After a few words of ours. */
static void write_after(FILE *to, const char *words, const char *text)
{
	char line[800];
	(void)snprintf(line, sizeof(line), "%s: %s", words, text);
	write_folded(to, line);
}

static void write_promises(FILE *to, const char *names)
{
	for (const char *p = names; *p != '\0';) {
		char name[8], words[24];
		size_t n = strcspn(p, " ");
		(void)snprintf(name, sizeof(name), "%.*s", (int)n, p);
		(void)snprintf(words, sizeof(words), "Keeps %s", name);
		const struct rule_text *t = rule_text_of(name);
		if (t != NULL)
			write_after(to, words, t->says);
		p += n + strspn(p + n, " ");
	}
}

bool why_write(FILE *to, const char *word)
{
	const char *name = strncmp(word, "rule=", 5) == 0 ? word + 5 : word;
	const struct rule_text *t = rule_text_of(name);
	if (t == NULL)
		return false;
	(void)fprintf(to, "%s: %s\n", t->name, t->title);
	write_folded(to, t->says);
	write_promises(to, t->keeps);
	if (t->act[0] != '\0')
		write_after(to, "What you can do", t->act);
	return true;
}
