/* The DCS key /vip: the lease of the virtual IP. Its holder renews it by compare-and-swap. The
 * leader takes it over once it has seen the same version for lease_ms by its own clock, so the
 * lease needs no sessions in the DCS and no synchronized clocks. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"

#define VIP_ADDRESS_BYTES 48
#define VIP_LEASE_MAX_MS  86400000

/* The field "vip" of a member key: whether that member could serve clients at the address. */
enum vip_offer { VIP_OFFER_UNKNOWN = 0, VIP_OFFER_READY, VIP_OFFER_FAILS };

struct vip_key {
	int64_t version; /* 0 = the key does not exist */
	/* The last holder has removed the address from its interface. */
	bool released;
	char member[LIMIT_NAME];
	int64_t holder_id; /* random; two machines may have the same member name */
	int64_t lease_ms;
	char address[VIP_ADDRESS_BYTES];
	/* The holder removes the address when the short lease of this epoch expires; 0 = none. */
	int64_t epoch;
	/* A holder of release 0.3.0 or 0.4.0 removes the address so long after it sent this write;
	 * 0 = no such promise. */
	int64_t short_ms;
	/* The holder removes the address watched_ms after it sent this write, or the last request
	 * that the heartbeat process `watcher` has answered; 0 = no such promise. */
	int64_t watcher, watched_ms;
	bool served; /* the address was on the holder's interface when it wrote this */
};
