/* The texts of the model, put together without printf: a history writes some hundred thousand. */
#pragma once
#include <stdint.h>
#include <string.h>

#include "common/core/invariant.h"

static inline void sim_put(char *out, size_t size, const char *word)
{
	size_t n = strlen(word);
	INVARIANT(n < size);
	memcpy(out, word, n + 1);
}

static inline void sim_put_number(char *out, unsigned n)
{
	char digits[12];
	unsigned count = 0;
	do
		digits[count++] = (char)('0' + n % 10);
	while ((n /= 10) > 0);
	while (count)
		*out++ = digits[--count];
	*out = '\0';
}

static inline void sim_put_session(char out[static 16], uint32_t id)
{
	out[0] = 's';
	sim_put_number(out + 1, id);
}

/* 7000000000000000001 is the first cluster of a history. */
static inline void sim_put_system_id(char out[static 24], unsigned cluster)
{
	memcpy(out, "7000000000000000000", sizeof("7000000000000000000"));
	for (char *digit = out + sizeof("7000000000000000000") - 2; cluster; cluster /= 10)
		*digit-- = (char)('0' + cluster % 10);
}

/* The name of a member is one letter. */
static inline void sim_put_conn_url(char out[static 32], const char *name)
{
	memcpy(out, "postgres://?:5432/postgres", sizeof("postgres://?:5432/postgres"));
	out[sizeof("postgres://") - 1] = name[0];
}

static inline void sim_put_api_url(char out[static 32], const char *name)
{
	memcpy(out, "http://?:8008/patroni", sizeof("http://?:8008/patroni"));
	out[sizeof("http://") - 1] = name[0];
}
