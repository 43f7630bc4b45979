/* Datagrams for pgregent-heartbeat, one after the other. Each is tried as it is, and then with a
 * valid HMAC, as a faulty member would send it. The first byte of its HMAC is the time until the
 * next one, in steps of 20 ms. The receiver is 1, leads, and knows the peers 2 and 3. */
#include <nettle/hmac.h>
#include <nettle/version.h>

#include "tests/fuzz/lib/fuzz.h"
#include "worker/programs/heartbeat/wire.h"

#define SIGNED_BYTES (WIRE_DATAGRAM_BYTES - WIRE_MAC_BYTES)

static const struct wire_peer peers[] = { { .id = 2 }, { .id = 3 } };

static void authenticate(uint8_t bytes[static WIRE_DATAGRAM_BYTES])
{
	struct hmac_sha256_ctx context;
	hmac_sha256_set_key(&context, sizeof(peers[0].secret), peers[0].secret);
	hmac_sha256_update(&context, SIGNED_BYTES, bytes);
#if NETTLE_VERSION_MAJOR >= 4
	hmac_sha256_digest(&context, bytes + SIGNED_BYTES);
#else
	hmac_sha256_digest(&context, WIRE_MAC_BYTES, bytes + SIGNED_BYTES);
#endif
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	struct exchange x;
	struct exchange_output out;
	struct datagram d;
	uint8_t copy[WIRE_DATAGRAM_BYTES], again[WIRE_DATAGRAM_BYTES];
	int64_t now_ms = 1000, voted_epoch = 0;
	(void)text;
	exchange_init(&x, 1);
	exchange_set_peers(&x, (uint64_t[]){ 2, 3 }, 2, 1500);
	exchange_set_lease(&x, &(struct short_lease){ 7, 1500, { 2, 3 } });
	(void)wire_decode((const uint8_t *)bytes, size, peers, 2, &d);
	for (; size >= sizeof(copy); size -= sizeof(copy), bytes += sizeof(copy)) {
		memcpy(copy, bytes, sizeof(copy));
		authenticate(copy);
		if (!wire_decode(copy, sizeof(copy), peers, 2, &d))
			continue;
		wire_encode(&d, &peers[0], again);
		INVARIANT(memcmp(copy, again, sizeof(copy)) == 0);
		exchange_receive(&x, &d, now_ms, &out);
		INVARIANT(out.count <= 1 && out.granted_ms <= now_ms);
		INVARIANT(out.count == 0 || out.datagrams[0].lease.epoch == 0 ||
			  out.datagrams[0].lease.epoch > voted_epoch);
		now_ms += 20 * (uint8_t)bytes[SIGNED_BYTES];
		exchange_tick(&x, now_ms, &out);
		if (out.count > 0 && out.datagrams[out.count - 1].kind == DATAGRAM_VOTE)
			voted_epoch = out.datagrams[out.count - 1].lease.epoch;
	}
}
