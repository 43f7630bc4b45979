/* A time of the wall clock as text. */
#pragma once
#include <stddef.h>
#include <stdint.h>

/* ISO 8601 with microseconds and zone "+00:00" (UTC), at most 33 bytes with the final zero. */
void clock_iso8601(int64_t wall_us, char *out, size_t out_len);
