/* FNV-1a, to notice that something has changed. Not for secrets. */
#pragma once
#include <stdint.h>
#include <string.h>

#define HASH_START UINT64_C(14695981039346656037)

static inline uint64_t hash_add(uint64_t hash, uint64_t value)
{
	return (hash ^ value) * UINT64_C(1099511628211);
}

static inline uint64_t hash_add_bytes(uint64_t hash, const void *bytes, size_t len)
{
	for (size_t i = 0; i < len; i++)
		hash = hash_add(hash, ((const unsigned char *)bytes)[i]);
	return hash;
}

/* NULL counts as an empty string. */
static inline uint64_t hash_add_str(uint64_t hash, const char *text)
{
	return text != NULL ? hash_add_bytes(hash, text, strlen(text)) : hash;
}
