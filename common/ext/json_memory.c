/* Counts the allocations of jansson that fail. See json_memory_failures in json.h. */
#include "common/ext/json.h"

/* The allocator of jansson is one for the process, and takes no argument of ours. */
static json_malloc_t allocate;
static unsigned failures;

static void *counting(size_t size)
{
	void *p = allocate(size);
	failures += p == NULL;
	return p;
}

unsigned json_memory_failures(void)
{
	json_malloc_t now;
	json_free_t release;
	json_get_alloc_funcs(&now, &release);
	if (now != counting) {
		allocate = now;
		json_set_alloc_funcs(counting, release);
	}
	return failures;
}
