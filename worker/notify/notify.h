/* Notifications of a new leader and of the level of status. Each member works out what is due
 * (common/status/notices.h), one of them sends it (sender.c), and a job delivers it (delivery.c).
 * No HA decision depends on this module. Worker process; it must not block. */
#pragma once
#include "common/status/notices.h"
#include "worker/base/supervisor_client.h"
#include "worker/store/store.h"

/* One run of pgregent-worker --deliver. */
struct delivery {
	uint64_t job;					      /* 0 = none runs */
	void (*done)(struct delivery *d, const char *output); /* gets the receiver's words */
	void *arg;
	bool delivered, maybe_delivered;
	char summary[FIELD_TEXT_BYTES]; /* it has no part of the URL */
};

/* Another member that sends notifications. It is remembered, because it is needed most when the
 * DCS no longer lists it. */
struct notify_peer {
	char name[LIMIT_NAME]; /* "" = the row is free */
	char api_url[LIMIT_URL];
	json_t *report; /* of GET /pgregent/member; owned; NULL = none */
	int64_t responded_ms;
	struct http_call *call;
};

enum sender_role {
	SENDER_NONE,
	SENDER_DEPUTY, /* the sender cannot deliver, which may be a fault of its node alone */
	SENDER_ITSELF,
};

struct notify {
	struct worker_base *g;
	const struct store *store;
	struct host *host;
	void (*respond)(uint64_t id, unsigned status, const char *json, void *arg);
	void *arg;

	json_t *section; /* of the configuration; owned; NULL = notifications are off */
	struct notices notices;
	bool own_key_read;
	json_t *published; /* what was told, as the member key has it; owned */

	/* The notification that has not been delivered yet, and what it will have told. Owned. */
	json_t *notice, *notice_told;
	int64_t notice_follows; /* identifies what had been told when the last one was made */
	enum sender_role role;
	struct delivery delivery;
	unsigned failures;
	int64_t next_attempt_ms;

	struct delivery test;
	uint64_t test_request;

	/* sender.c */
	struct notify_peer peers[LIMIT_MEMBERS];
	bool in_dcs; /* this member's key is current, so the others can read it */
	int64_t outside_since_ms, asked_ms, sender_since_ms;
};

/* notify.c */
void notify_configure(struct notify *n);
/* Call with each new assessment of the cluster. The document is changed. */
void notify_follow(struct notify *n, json_t *status);
bool notify_needs_status(const struct notify *n); /* every second, and not only after a change */
/* Ends the jobs, which would make the supervisor refuse an upgrade. They are repeated later. */
void notify_interrupt(struct notify *n);
/* Responds to POST /pgregent/test-notify when the delivery has ended. */
void notify_test(struct notify *n, uint64_t request, const json_t *status);
/* Why the last attempt has failed; NULL = it has not. */
const char *notify_failure(const struct notify *n);
/* For the member's report and for events.json; null if notifications are off. */
json_t *notify_describe(const struct notify *n, bool with_peers);
void notify_restore(struct notify *n, const json_t *described);
/* A worker that was killed may have published what it had not saved yet. The next one must read
 * that before it replaces the member key. */
void notify_read_own_key(struct notify *n);

/* sender.c. Also takes over what the other members have told, and what they report. */
enum sender_role sender_elect(struct notify *n, json_t *status, int64_t now_ms);
json_t *sender_describe_peers(const struct notify *n);
void sender_remember(struct notify *n, const char *name, const char *api_url);
void sender_forget_all(struct notify *n);

/* delivery.c. d->done is called from the loop. */
void delivery_start(struct notify *n, struct delivery *d, const json_t *notice);
