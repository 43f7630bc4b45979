/* The datagrams of the short lease as bytes, and their authentication. pgregent-heartbeat process.
 *
 * Each process makes an X25519 key pair when it starts, and its member key in the DCS has the
 * public key. Two processes derive a shared secret from these, and end each datagram with its
 * HMAC-SHA256. So the DCS holds no secret, and a datagram is useless after either has restarted.
 *
 * A datagram is "pgh" and the version 1, then nine numbers of 8 bytes in network byte order: kind,
 * from, to, leader, epoch, lease_ms, two voters and sent_at_ms. The HMAC covers all of these. */
#pragma once
#include <stddef.h>

#include "worker/programs/heartbeat/exchange.h"

#define WIRE_MAC_BYTES	    32
#define WIRE_DATAGRAM_BYTES (4 + 9 * 8 + WIRE_MAC_BYTES)

struct wire_identity {
	uint8_t private_key[HEARTBEAT_KEY_BYTES], public_key[HEARTBEAT_KEY_BYTES];
};

struct wire_peer {
	uint64_t id;
	uint8_t secret[32];
};

/* private_key must be filled with random bytes. */
void wire_derive_public_key(struct wire_identity *self);
/* False: that is no usable public key. */
bool wire_peer_init(struct wire_peer *out, const struct wire_identity *self,
	const uint8_t key[static HEARTBEAT_KEY_BYTES]);
void wire_encode(const struct datagram *d, const struct wire_peer *to,
	uint8_t out[static WIRE_DATAGRAM_BYTES]);
/* False: the bytes are no datagram, or not one that its sender has authenticated. */
bool wire_decode(const uint8_t *bytes, size_t size, const struct wire_peer *peers, unsigned count,
	struct datagram *out);
