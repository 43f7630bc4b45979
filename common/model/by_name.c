/* See by_name.h. */
#include "common/model/by_name.h"

#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/limits.h"

#define FIRST_CAPACITY 4u

static int name_order(const void *a, const void *b)
{
	return strcmp(a, b);
}

void by_name_sort(void *items, unsigned count, size_t size)
{
	if (count > 1)
		qsort(items, count, size, name_order);
}

unsigned by_name_index(const void *items, unsigned count, size_t size, const char *name)
{
	unsigned low = 0, high = count;
	while (low < high) {
		unsigned middle = low + (high - low) / 2;
		if (strcmp((const char *)items + middle * size, name) < 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

void *by_name_find(const void *items, unsigned count, size_t size, const char *name)
{
	unsigned at = by_name_index(items, count, size, name);
	char *item = at < count ? (char *)items + at * size : NULL;
	return item != NULL && strcmp(item, name) == 0 ? item : NULL;
}

/* The capacity need not be stored, because the array doubles whenever count is a power of two. */
static char *with_room(char *items, unsigned count, size_t size)
{
	bool full = count >= FIRST_CAPACITY && (count & (count - 1)) == 0;
	if (items != NULL && !full)
		return items;
	return realloc(items, (full ? 2 * count : FIRST_CAPACITY) * size);
}

void *by_name_put(void *items, unsigned *count, size_t size, const char *name)
{
	char *array;
	memcpy(&array, items, sizeof(array));
	char *item = by_name_find(array, *count, size, name);
	if (item != NULL || *count >= LIMIT_SLOTS || strlen(name) >= LIMIT_SLOT_NAME)
		return item;
	array = with_room(array, *count, size);
	if (array == NULL)
		return NULL;
	memcpy(items, &array, sizeof(array));
	unsigned at = by_name_index(array, *count, size, name);
	item = array + at * size;
	memmove(item + size, item, (*count - at) * size);
	memset(item, 0, size);
	memcpy(item, name, strlen(name));
	(*count)++;
	return item;
}
