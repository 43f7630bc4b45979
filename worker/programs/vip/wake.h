/* Makes the clients of an earlier holder notice that their connections are dead. pgregent-vip.
 *
 * A client responds to a segment that does not fit its connection with an ACK that has the right
 * sequence numbers (RFC 9293, RFC 5961). This machine does not know the connection, so its kernel
 * responds with a reset that the client accepts. A connection that is alive loses nothing. */
#pragma once
#include "common/core/buf.h"
#include "common/core/ipc/ipc_msgs.h"
#include "common/core/loop.h"
#include "common/core/vip_client.h"
#include "worker/programs/vip/vip_program.h"

#define WAKE_SEGMENT_BYTES 20
#define WAKE_ACK	   0x10
#define WAKE_SYN_ACK	   0x12

struct waker {
	struct msg_vip order;
	struct buf clients; /* an array of struct vip_client */
	size_t sent_bytes;  /* of that array */
	unsigned failures;
	int failure; /* the last errno */
	struct loop_timer timer;
};

/* A TCP segment without data, from the address to the client. */
void wake_build_segment(const struct address *a, const struct vip_client *c, uint8_t flags,
	uint8_t out[static WAKE_SEGMENT_BYTES]);
/* Takes the list of MSG_VIP_WAKE, in place of one that is not finished. It sends between the
 * worker's other orders, and only while this machine has the address. */
void wake_begin(struct waker *w, struct loop *l, const struct msg_vip *order, int list_fd);
void wake_done(struct waker *w);
