/* The I/O of fast_failover: it runs the rules of worker/ha/lease/arming.h, revocation.h and
 * tuner.h, and configures pgregent-heartbeat. Others read this struct and change nothing in it.
 * Worker process.
 */
#pragma once
#include "worker/base/supervisor_client.h"
#include "worker/ha/lease/revocation.h"
#include "worker/ha/lease/tuner.h"
#include "worker/store/store.h"

/* process.c: the connection to pgregent-heartbeat. */
struct heartbeat_link {
	bool connected, stopped;
	int fd;
	uint32_t next_op;		/* of the next MSG_HEARTBEAT_PROCESS; 0 = connect */
	int64_t order_at_ms, heard_ms;	/* when that may be sent; of the last report */
	struct heartbeat_report report; /* zeros without a connection */
	struct heartbeat_roster sent;
};

/* roster.c: a host name and its address. */
struct heartbeat_host {
	char name[256];
	uint8_t ip[16];
	enum { HOST_ASKED, HOST_UNKNOWN, HOST_KNOWN } state;
	bool prefers_ipv6;
	int64_t ask_at_ms;
	struct fast_failover *owner;
};

struct fast_failover {
	struct worker_base *g;
	struct store *store;
	struct host *host;
	/* The short lease of this member has expired, so its PostgreSQL is fenced. */
	void (*on_expired)(const char *leader, void *arg);
	/* The leader key with this version was deleted. */
	void (*on_revoked)(int64_t epoch, void *arg);
	void *arg;

	struct heartbeat_link link;
	struct heartbeat_host hosts[HEARTBEAT_PEERS + 1]; /* the first is where it listens */
	uint64_t roster_serial;				  /* of the snapshot; 0 = make it again */
	int64_t roster_at_ms;
	struct arming arming;
	struct revocation revocation;
	struct tuner tuner;
	int64_t revoked_epoch; /* the last that on_revoked has got */
	bool agent_upgrades, primary_serves;
	uint64_t order_id; /* the supervisor's answer to it is awaited; 0 = none */
	struct loop_timer timer;
};

/* After each turn of the loop. The flags are those of struct short_lease_facts. */
void fast_failover_follow(struct fast_failover *ff, bool primary_serves, bool agent_upgrades);
bool fast_failover_is_set(const struct fast_failover *ff);
bool fast_failover_is_known(const struct fast_failover *ff); /* to the supervisor's release */
struct short_lease_facts fast_failover_facts(const struct fast_failover *ff);

/* describe.c */
/* Whether this member leads without the short lease that the settings ask for, and why. */
bool fast_failover_is_suspended(const struct fast_failover *ff, char *out_why, size_t size);
void fast_failover_describe_in_key(const struct fast_failover *ff, json_t *member);
json_t *fast_failover_describe(const struct fast_failover *ff); /* null while it is off */

/* process.c */
void heartbeat_link_take(struct fast_failover *ff, int fd);
void heartbeat_link_read(struct fast_failover *ff); /* the reports that are waiting */
/* Starts, replaces or stops the process. Returns when to call again, or INT64_MAX. */
int64_t heartbeat_link_follow(struct fast_failover *ff, bool wanted, int64_t now_ms);
void heartbeat_link_replace(struct fast_failover *ff, const char *why);
void heartbeat_link_send(
	struct fast_failover *ff, enum msg_type type, const void *tail, size_t size);

/* roster.c. Sends the members' keys and addresses when they have changed. Returns as above. */
int64_t heartbeat_roster_follow(struct fast_failover *ff, int64_t pace_ms, int64_t now_ms);
