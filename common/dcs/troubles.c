/* See troubles.h. Worker and ctl. */
#include "common/dcs/troubles.h"

#include <stdio.h>
#include <string.h>

#include "common/core/log.h"
#include "common/core/str.h"

#define AGAIN_MS 10000 /* other words about the same thing */

static struct trouble *find(struct troubles *t, const char *what)
{
	for (unsigned i = 0; i < TROUBLES_MAX; i++) {
		if (strcmp(t->list[i].what, what) == 0)
			return &t->list[i];
	}
	return NULL;
}

void trouble_begins(
	struct troubles *t, const char *what, const char *words, const char *hint, int64_t now_ms)
{
	char text[sizeof(t->list[0].words)];
	if (t->quiet)
		return;
	(void)snprintf(text, sizeof(text), "%s%s%s", words, hint != NULL ? ": " : "",
		hint != NULL ? hint : "");
	struct trouble *one = find(t, what);
	if (one != NULL && (strcmp(one->words, text) == 0 || now_ms - one->said_ms < AGAIN_MS))
		return;
	if (one == NULL) {
		one = find(t, "");
		if (one == NULL || !str_copy(one->what, sizeof(one->what), what))
			return; /* so many at a time are told of already */
		one->since_ms = now_ms;
	}
	memcpy(one->words, text, sizeof(text));
	one->said_ms = now_ms;
	log_warning("DCS problem: %s: %s", what, text);
}

void trouble_ends(struct troubles *t, const char *what, int64_t now_ms)
{
	struct trouble *one = what[0] != '\0' ? find(t, what) : NULL;
	if (one == NULL)
		return;
	log_info("DCS problem resolved: %s: after %lld s: %s", what,
		(long long)((now_ms - one->since_ms) / 1000), one->words);
	memset(one, 0, sizeof(*one));
}
