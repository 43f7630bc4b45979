/* See wire.h. pgregent-heartbeat process. */
#include "worker/programs/heartbeat/wire.h"

#include <nettle/curve25519.h>
#include <nettle/hmac.h>
#include <nettle/memops.h>
#include <nettle/version.h>
#include <string.h>

#define SIGNED_BYTES (WIRE_DATAGRAM_BYTES - WIRE_MAC_BYTES)

static const uint8_t magic[4] = { 'p', 'g', 'h', 1 };

enum { KIND, FROM, TO, LEADER, EPOCH, LEASE, VOTERS, SENT_AT = VOTERS + SHORT_LEASE_VOTERS, WORDS };
_Static_assert(sizeof(magic) + 8 * WORDS == SIGNED_BYTES, "the layout is the protocol");

static void hmac(const uint8_t key[static 32], const uint8_t *bytes, size_t size,
	uint8_t out[static WIRE_MAC_BYTES])
{
	struct hmac_sha256_ctx context;
	hmac_sha256_set_key(&context, 32, key);
	hmac_sha256_update(&context, size, bytes);
#if NETTLE_VERSION_MAJOR >= 4
	hmac_sha256_digest(&context, out);
#else
	hmac_sha256_digest(&context, WIRE_MAC_BYTES, out);
#endif
}

void wire_derive_public_key(struct wire_identity *self)
{
	curve25519_mul_g(self->public_key, self->private_key);
}

bool wire_peer_init(struct wire_peer *out, const struct wire_identity *self,
	const uint8_t key[static HEARTBEAT_KEY_BYTES])
{
	static const uint8_t zero[CURVE25519_SIZE];
	uint8_t shared[CURVE25519_SIZE], both[2][HEARTBEAT_KEY_BYTES];
	int order = memcmp(self->public_key, key, HEARTBEAT_KEY_BYTES);
	curve25519_mul(shared, self->private_key, key);
	/* A point of small order gives a secret that everybody knows (RFC 7748). */
	if (order == 0 || memeql_sec(shared, zero, sizeof(shared)))
		return false;
	memcpy(both[order > 0], self->public_key, HEARTBEAT_KEY_BYTES);
	memcpy(both[order < 0], key, HEARTBEAT_KEY_BYTES);
	hmac(shared, (const uint8_t *)both, sizeof(both), out->secret);
	out->id = heartbeat_id(key);
	return true;
}

void wire_encode(const struct datagram *d, const struct wire_peer *to,
	uint8_t out[static WIRE_DATAGRAM_BYTES])
{
	uint64_t words[WORDS] = { [KIND] = d->kind,
		[FROM] = d->from,
		[TO] = d->to,
		[LEADER] = d->leader,
		[EPOCH] = (uint64_t)d->lease.epoch,
		[LEASE] = (uint64_t)d->lease.lease_ms,
		[SENT_AT] = (uint64_t)d->sent_at_ms };
	memcpy(&words[VOTERS], d->lease.voters, sizeof(d->lease.voters));
	memcpy(out, magic, sizeof(magic));
	for (unsigned i = 0; i < 8 * WORDS; i++)
		out[sizeof(magic) + i] = (uint8_t)(words[i / 8] >> (56 - i % 8 * 8));
	hmac(to->secret, out, SIGNED_BYTES, out + SIGNED_BYTES);
}

static bool is_authentic(
	const uint8_t *bytes, uint64_t from, const struct wire_peer *peers, unsigned count)
{
	uint8_t expected[WIRE_MAC_BYTES];
	for (unsigned i = 0; i < count; i++) {
		if (peers[i].id != from)
			continue;
		hmac(peers[i].secret, bytes, SIGNED_BYTES, expected);
		return memeql_sec(expected, bytes + SIGNED_BYTES, WIRE_MAC_BYTES);
	}
	return false;
}

bool wire_decode(const uint8_t *bytes, size_t size, const struct wire_peer *peers, unsigned count,
	struct datagram *out)
{
	uint64_t words[WORDS] = { 0 };
	if (size != WIRE_DATAGRAM_BYTES || memcmp(bytes, magic, sizeof(magic)) != 0)
		return false;
	for (unsigned i = 0; i < 8 * WORDS; i++)
		words[i / 8] = words[i / 8] << 8 | bytes[sizeof(magic) + i];
	if (!is_authentic(bytes, words[FROM], peers, count) || words[KIND] < DATAGRAM_REQUEST ||
		words[KIND] > DATAGRAM_VOTE ||
		(words[EPOCH] | words[LEASE] | words[SENT_AT]) > (uint64_t)INT64_MAX)
		return false;
	*out = (struct datagram){ .kind = (enum datagram_kind)words[KIND],
		.from = words[FROM],
		.to = words[TO],
		.leader = words[LEADER],
		.lease = { .epoch = (int64_t)words[EPOCH], .lease_ms = (int64_t)words[LEASE] },
		.sent_at_ms = (int64_t)words[SENT_AT] };
	memcpy(out->lease.voters, &words[VOTERS], sizeof(out->lease.voters));
	return true;
}
