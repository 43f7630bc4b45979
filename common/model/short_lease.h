/* The short lease of fast_failover: what the worker and pgregent-heartbeat tell each other.
 * tests/model/README.md describes the protocol. The structs are sent as they are, so they have
 * fixed widths and no padding. Times are boot-time milliseconds of this machine. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define HEARTBEAT_KEY_BYTES 32
#define HEARTBEAT_PEERS	    15
/* A takeover needs the vote of each voter, and one grant keeps the lease. Two voters survive the
 * loss of either, and more would make it likelier that one is lost together with the leader. */
#define SHORT_LEASE_VOTERS 2
/* The lease that paces the requests while fast_failover only observes. */
#define OBSERVED_LEASE_MS 1500
#define OBSERVED_LEASES	  6
extern const int64_t observed_leases_ms[OBSERVED_LEASES];

struct short_lease {
	int64_t epoch; /* the version of the leader key that it belongs to; 0 = none */
	int64_t lease_ms;
	uint64_t voters[SHORT_LEASE_VOTERS]; /* heartbeat_id(); 0 = unused */
};

struct heartbeat_address {
	uint8_t ip[16]; /* IPv4 as ::ffff:a.b.c.d */
	uint32_t port, pad;
};

struct heartbeat_roster {
	struct heartbeat_address listen;
	int64_t lease_ms; /* it paces this member's requests; 0 = it sends none */
	uint64_t count;
	struct heartbeat_member {
		uint8_t key[HEARTBEAT_KEY_BYTES];
		struct heartbeat_address address;
	} members[HEARTBEAT_PEERS];
};

struct heartbeat_report {
	uint8_t key[HEARTBEAT_KEY_BYTES]; /* public; each process has a new one */
	uint64_t id;			  /* 0 = there is no process, or it has no socket */
	int64_t socket_errno;
	/* As the leader. Each time is that at which the answered request was sent. */
	struct heartbeat_peer {
		uint64_t id;
		int64_t answered_ms, steady_since_ms; /* 0 = never */
	} peers[HEARTBEAT_PEERS];
	int64_t epoch, granted_ms[SHORT_LEASE_VOTERS];
	int64_t observed_ms, expiries[OBSERVED_LEASES];
	/* As a voter: the highest epoch that it was asked for, unless it still promises or votes.
	 */
	int64_t past_epoch;
	/* All voters have voted that this lease has ended. */
	int64_t ended_epoch;
	uint64_t ended_leader;
	/* When each of peers last sent a request, by the time of its receipt; 0 = never. No request
	 * that came before made_ms is missing. */
	int64_t made_ms, asked_ms[HEARTBEAT_PEERS];
};
/* MSG_HEARTBEAT_REPORT has only this much, and MSG_HEARTBEAT_WHOLE_REPORT all of it. */
#define HEARTBEAT_REPORT_FIRST_BYTES offsetof(struct heartbeat_report, made_ms)

uint64_t heartbeat_id(const uint8_t key[static HEARTBEAT_KEY_BYTES]);
int64_t short_lease_interval_ms(int64_t lease_ms); /* between two requests */
/* From the sending of a granted request until the supervisor kills PostgreSQL. */
int64_t short_lease_usable_ms(int64_t lease_ms);
/* The longest stall that cannot make the lease expire. */
int64_t short_lease_survives_ms(int64_t lease_ms);
/* A voter whose last grant is older than this counts as silent. */
int64_t short_lease_doubt_ms(int64_t lease_ms);
/* The index in report->peers, or -1. */
int heartbeat_peer_index(const struct heartbeat_report *report, uint64_t id);
/* The shortest of observed_leases_ms that is one step above all that would have expired, or 0. */
int64_t short_lease_recommended_ms(const struct heartbeat_report *report);
