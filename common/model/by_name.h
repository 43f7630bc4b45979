/* Arrays that are sorted by name, and only as large as their content. Each element begins with its
 * name, as an array of char. They keep thousands of replication slots cheap to search. */
#pragma once
#include <stddef.h>

void by_name_sort(void *items, unsigned count, size_t size);
/* The index of the first element whose name is not less than `name`. */
unsigned by_name_index(const void *items, unsigned count, size_t size, const char *name);
void *by_name_find(const void *items, unsigned count, size_t size, const char *name);
/* Returns the element with this slot name, which is zeroed if it is new. `items` is the address of
 * a pointer that is NULL at first, and that only this function allocates. The caller may remove
 * elements. NULL: the array has LIMIT_SLOTS elements, the name is too long, or there is no memory.
 */
void *by_name_put(void *items, unsigned *count, size_t size, const char *name);

#define BY_NAME_SORT(items, count)	 by_name_sort(items, count, sizeof(*(items)))
#define BY_NAME_FIND(items, count, name) by_name_find(items, count, sizeof(*(items)), name)
#define BY_NAME_PUT(items, count, name)	 by_name_put(&(items), &(count), sizeof(*(items)), name)
