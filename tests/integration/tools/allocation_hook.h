/* Calls __sanitizer_malloc_hook(), which the including file defines, for each allocation, also for
 * those inside the C library. The address sanitizer does that by itself. In a build without it,
 * these functions take the place of glibc's. */
#pragma once
#include <stdlib.h>

void __sanitizer_malloc_hook(const volatile void *ptr, size_t size);

#ifndef __SANITIZE_ADDRESS__
void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *old, size_t size);
void *__libc_memalign(size_t alignment, size_t size);

void *malloc(size_t size)
{
	__sanitizer_malloc_hook(NULL, size);
	return __libc_malloc(size);
}

void *calloc(size_t count, size_t size)
{
	__sanitizer_malloc_hook(NULL, count * size);
	return __libc_calloc(count, size);
}

void *realloc(void *old, size_t size)
{
	__sanitizer_malloc_hook(NULL, size);
	return __libc_realloc(old, size);
}

void *aligned_alloc(size_t alignment, size_t size)
{
	__sanitizer_malloc_hook(NULL, size);
	return __libc_memalign(alignment, size);
}
#endif
