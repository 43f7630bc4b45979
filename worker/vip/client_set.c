/* See client_set.h. Worker process. */
#include "worker/vip/client_set.h"

#include <stdlib.h>
#include <string.h>

#define FIRST_ROOM 16

static int order(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct vip_client));
}

bool client_set_add(struct client_set *s, const struct vip_client *c)
{
	if (s->count == LIMIT_VIP_CLIENTS)
		return false;
	if (s->count == s->room) {
		unsigned room = s->room != 0 ? 2 * s->room : FIRST_ROOM;
		struct vip_client *rows = realloc(s->rows, room * sizeof(*rows));
		if (rows == NULL)
			return false;
		s->rows = rows;
		s->room = room;
	}
	s->rows[s->count++] = *c;
	return true;
}

void client_set_sort(struct client_set *s)
{
	unsigned kept = 1;
	if (s->count == 0)
		return;
	qsort(s->rows, s->count, sizeof(*s->rows), order);
	for (unsigned i = 1; i < s->count; i++) {
		if (order(&s->rows[kept - 1], &s->rows[i]) != 0)
			s->rows[kept++] = s->rows[i];
	}
	s->count = kept;
}

bool client_set_add_all(struct client_set *s, const struct client_set *from,
	const struct client_set *except, unsigned count_max)
{
	bool complete = true, was_empty = s->count == 0;
	unsigned before = s->count;
	for (unsigned i = 0, k = 0; complete && i < from->count; i++) {
		const struct vip_client *c = &from->rows[i];
		while (k < except->count && order(&except->rows[k], c) < 0)
			k++;
		if (k == except->count || order(&except->rows[k], c) != 0)
			complete = s->count < count_max && client_set_add(s, c);
	}
	if (!was_empty && s->count != before)
		client_set_sort(s);
	return complete;
}

bool client_set_equals(const struct client_set *a, const struct client_set *b)
{
	return a->count == b->count &&
	       (a->count == 0 || memcmp(a->rows, b->rows, a->count * sizeof(*a->rows)) == 0);
}

void client_set_take(struct client_set *s, struct client_set *from)
{
	free(s->rows);
	*s = *from;
	*from = (struct client_set){ 0 };
}

void client_set_done(struct client_set *s)
{
	client_set_take(s, &(struct client_set){ 0 });
}
