/* How long before the end of the lease the supervisor fences PostgreSQL; the dead-man does it at
 * half of that. The worker goes by the same time when it stops PostgreSQL in good order before. */
#pragma once
#include <stdint.h>

static inline int64_t fence_margin_ms(int64_t ttl_ms)
{
	return ttl_ms / 20 > 1000 ? ttl_ms / 20 : 1000;
}

/* The same for the short lease of fast_failover. It covers the kill and the drift of the clocks. */
static inline int64_t short_lease_margin_ms(int64_t lease_ms)
{
	return lease_ms / 10 > 400 ? lease_ms / 10 : 400;
}
