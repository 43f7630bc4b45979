/* The room of the other members: questions to them over REST. Rounds run beside each other; nobody
 * waits here. Worker process. */
#pragma once
#include "worker/base/base.h"
#include "worker/store/store.h"

#define PEER_WHY 240

/* Questions that are on their way together. */
struct peer_round {
	uint32_t serial;
	bool running, failsafe, failsafe_ok;
	struct ha_peer peers[LIMIT_PEERS];
	char silent[LIMIT_PEERS][PEER_WHY]; /* why there is no position, "" = there is one */
	unsigned count, due;
	void (*done)(void *arg);
	/* Beside it, may be NULL: called after each answer; true ends the round. */
	bool (*heard)(void *arg);
	void *arg;
	struct loop_timer nobody; /* nobody could be asked: the end comes from the loop, too */
};

/* What is reported upwards. */
struct peers_events {
	void (*position)(
		const char *member, int64_t lsn, void *arg); /* with its word for failsafe */
	void (*name_free)(void *arg); /* no other node has our name: the first cycle may begin */
};

struct peers {
	struct worker_base *g;
	const struct store *store;
	const struct peers_events *up;
	void *arg;
	struct peer_round round; /* the rules ask */
	struct peer_round aside; /* a task or a request of api asks */
	bool name_check_running, name_checked;
};

/* Login and certificates for calls between members, as Patroni has them: the server's chain is
 * verified only with a client certificate. Borrowed from the configuration. */
void peers_access(const json_t *tree, struct http_request *req);
/* The Kubernetes namespace of the members, borrowed from the configuration; NULL = another DCS. */
const char *peers_namespace(const json_t *tree);
/* Whether a failsafe request names another recipient. Patroni and earlier releases name none. */
bool peers_is_for_another(const struct worker_base *g, const json_t *request);
/* The turn awaits the end of these two. */
void peers_poll(struct peers *ps, const char (*names)[LIMIT_NAME], unsigned count);
/* Everybody on the map, and `more`. slots: positions of ours, borrowed; NULL = not known. */
void peers_failsafe_round(struct peers *ps, const char (*more)[LIMIT_NAME], unsigned more_count,
	const char *conn_url, json_t *slots, uint64_t lsn, int64_t timeline);
/* Not for the rules: `done` finds the answers in .aside. False: one such round is running. */
bool peers_ask_aside(struct peers *ps, const char (*names)[LIMIT_NAME], unsigned count,
	void (*done)(void *arg), bool (*heard)(void *arg), void *arg);
/* The same with the caller's own round, whose `done` is set. */
void peers_ask_round(
	struct peers *ps, struct peer_round *r, const char (*names)[LIMIT_NAME], unsigned count);
void peers_check_name(struct peers *ps); /* once, before the first cycle */
/* Another agent may have this name, and what runs here may be its. */
bool peers_name_open(const struct peers *ps);
