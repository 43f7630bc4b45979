/* Keeps the other members' copies of the holder's list of connections up to date, through their
 * REST API. It sends only changes, and each member has one request under way at most. Worker
 * process. */
#pragma once
#include "worker/store/store.h"
#include "worker/vip/client_update.h"

struct client_sender {
	/* The owner sets these, and counts `changes` up whenever it changes `set`. */
	struct worker_base *g;
	struct vip_ip vip;
	int64_t holder_id;
	struct client_set set;
	uint64_t changes;

	struct client_receiver *receivers; /* a list; owned */
};

/* Call at short intervals while this member has the address. */
void client_sender_follow(struct client_sender *s, const struct cluster *c);
/* Cancels the requests, and forgets what the members have. */
void client_sender_stop(struct client_sender *s);
