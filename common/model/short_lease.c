/* See short_lease.h. Pure. */
#include "common/model/short_lease.h"

#include "common/core/margin.h"

const int64_t observed_leases_ms[OBSERVED_LEASES] = { 1000, 1500, 2000, 3000, 5000, 10000 };

uint64_t heartbeat_id(const uint8_t key[static HEARTBEAT_KEY_BYTES])
{
	uint64_t id = 0;
	for (unsigned i = 0; i < sizeof(id); i++)
		id = id << 8 | key[i];
	return id != 0 ? id : 1;
}

int64_t short_lease_interval_ms(int64_t lease_ms)
{
	return lease_ms / 8;
}

int64_t short_lease_usable_ms(int64_t lease_ms)
{
	return lease_ms - short_lease_margin_ms(lease_ms);
}

int64_t short_lease_survives_ms(int64_t lease_ms)
{
	return short_lease_usable_ms(lease_ms) - short_lease_interval_ms(lease_ms);
}

int64_t short_lease_doubt_ms(int64_t lease_ms)
{
	return short_lease_usable_ms(lease_ms) / 2;
}

int heartbeat_peer_index(const struct heartbeat_report *report, uint64_t id)
{
	for (int i = 0; id != 0 && i < HEARTBEAT_PEERS; i++) {
		if (report->peers[i].id == id)
			return i;
	}
	return -1;
}

int64_t short_lease_recommended_ms(const struct heartbeat_report *report)
{
	for (unsigned i = 1; i < OBSERVED_LEASES; i++) {
		if (report->expiries[i - 1] == 0)
			return observed_leases_ms[i];
	}
	return 0;
}
