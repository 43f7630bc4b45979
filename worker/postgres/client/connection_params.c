/* The parameters of a libpq connection. Worker process. See connection.h. */
#include "worker/postgres/client/connection.h"

#include <stdlib.h>
#include <string.h>

bool pgc_params_set(struct pgc_params *p, const char *static_key, const char *value)
{
	unsigned i = 0;
	while (i < p->count && strcmp(p->keys[i], static_key) != 0)
		i++;
	if (value == NULL || value[0] == '\0') {
		if (i < p->count) {
			free(p->values[i]);
			p->count--;
			memmove(&p->keys[i], &p->keys[i + 1], (p->count - i) * sizeof(p->keys[0]));
			memmove(&p->values[i], &p->values[i + 1],
				(p->count - i) * sizeof(p->values[0]));
			p->keys[p->count] = NULL;
			p->values[p->count] = NULL;
		}
		return true;
	}
	if (i == PGC_PARAMS_MAX)
		return false;
	char *copy = strdup(value);
	if (copy == NULL)
		return false;
	if (i == p->count)
		p->count++;
	else
		free(p->values[i]);
	p->keys[i] = static_key;
	p->values[i] = copy;
	return true;
}

const char *pgc_params_get(const struct pgc_params *p, const char *key)
{
	for (unsigned i = 0; i < p->count; i++) {
		if (strcmp(p->keys[i], key) == 0)
			return p->values[i];
	}
	return NULL;
}

bool pgc_params_copy(struct pgc_params *to, const struct pgc_params *from)
{
	pgc_params_done(to);
	for (unsigned i = 0; i < from->count; i++) {
		if (!pgc_params_set(to, from->keys[i], from->values[i]))
			return false;
	}
	return true;
}

void pgc_params_done(struct pgc_params *p)
{
	for (unsigned i = 0; i < p->count; i++)
		free(p->values[i]);
	memset(p, 0, sizeof(*p));
}

bool pgc_knows(const char *key)
{
	bool known = false;
	/* Of an empty string: all words, and no look at the environment or the users. */
	PQconninfoOption *all = PQconninfoParse("", NULL);
	for (const PQconninfoOption *o = all; o != NULL && o->keyword != NULL && !known; o++)
		known = strcmp(o->keyword, key) == 0;
	PQconninfoFree(all);
	return known;
}
