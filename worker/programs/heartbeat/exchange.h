/* The requests, grants and votes of the short lease, for one member in both roles: it asks while it
 * leads or holds the virtual IP, and it answers. tests/model/README.md describes the protocol. This
 * code does no I/O and reads no clock, so tests/sim can run it. Datagrams are authenticated before
 * they come here. */
#pragma once
#include "common/model/short_lease.h"

enum datagram_kind {
	DATAGRAM_REQUEST = 1, /* with epoch 0 it only asks whether the peer is there */
	DATAGRAM_ANSWER,      /* it is a grant if it has the request's epoch */
	DATAGRAM_VOTE,
};

struct datagram {
	enum datagram_kind kind;
	uint64_t from, to;
	uint64_t leader;
	struct short_lease lease;
	int64_t sent_at_ms; /* of the request, on the leader's clock */
};

struct exchange_output {
	/* One tick can send a request and a vote to each peer. */
	struct datagram datagrams[2 * HEARTBEAT_PEERS];
	unsigned count;
	int64_t granted_ms; /* for the supervisor: a request of that time was granted; 0 = none */
	bool reports;	    /* the worker must get the report now */
};

struct exchange {
	struct heartbeat_report report;
	int64_t last_request_ms[HEARTBEAT_PEERS]; /* of each of report.peers, on its own clock */
	/* As the leader. */
	struct short_lease own;
	int64_t first_request_ms; /* for that lease; 0 = none yet */
	int64_t pace_lease_ms, requested_ms, request_at_ms;
	int64_t answered_ms; /* the newest of all peers */
	bool lacked_answer;  /* some peer did not answer the previous request */
	/* As a voter. The epoch only grows. */
	struct promise {
		uint64_t leader;
		struct short_lease lease;
		int64_t until_ms; /* 0 = this member has voted */
		int64_t vote_at_ms, last_vote_ms;
	} promise;
	struct tally {
		uint64_t leader;
		struct short_lease lease;
		bool voted[SHORT_LEASE_VOTERS];
	} tally;
};

void exchange_init(struct exchange *x, uint64_t id);
/* pace_lease_ms: as in struct heartbeat_roster. */
void exchange_set_peers(
	struct exchange *x, const uint64_t *ids, unsigned count, int64_t pace_lease_ms);
/* Only after supervisor and dead-man enforce this lease. Epoch 0 ends the requests for grants. */
void exchange_set_lease(struct exchange *x, const struct short_lease *lease);
/* now_ms must be read after the datagram was received. Both functions clear *out first. */
void exchange_receive(
	struct exchange *x, const struct datagram *d, int64_t now_ms, struct exchange_output *out);
void exchange_tick(struct exchange *x, int64_t now_ms, struct exchange_output *out);
int64_t exchange_next_ms(const struct exchange *x); /* INT64_MAX = no tick is due */
