/* What other stores do and etcd does not (common/dcs/dcs.h): each trait is a switch of a history.
 */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/dcs/record.h"
#include "common/dcs/versions.h"

enum sim_trait {
	/* Each key counts for itself, from 0 on, and news come by reading only: the worker has
	 * numbers of its own. */
	TRAIT_VERSIONS = 1 << 0,
	TRAIT_HALF = 1 << 1,	   /* the store promises half of the ttl, and keeps it for longer */
	TRAIT_DELAY = 1 << 2,	   /* a key whose holder was lost is refused for a while */
	TRAIT_NO_SESSION = 1 << 3, /* the leader key and a member key end each by itself */
	TRAIT_NO_TXN = 1 << 4,	   /* a write as leader is guarded by the version of its own key */
	TRAIT_READERS = 1 << 5,	   /* the leader key never ends: each reader judges by its clock */
	TRAITS_ALL = (1 << 6) - 1,
};

struct sim;
struct sim_op;
struct sim_request;
struct sim_snapshot;

/* Keys that have a version of their own; members follow. */
enum sim_key {
	KEY_NONE = 0,
	KEY_LEADER,
	KEY_SYNC,
	KEY_FAILOVER,
	KEY_FAILSAFE,
	KEY_INIT,
	KEY_STATUS,
	KEY_HISTORY,
	KEY_RESTORE,
	KEY_PG_UPGRADE,
	KEY_MEMBERS,
	KEY_COUNT = KEY_MEMBERS + 7,
};

/* Of one worker: what its store layer knows. */
struct sim_layer {
	struct versions versions;
	uint32_t member_session;
	int64_t wrote[KEY_COUNT]; /* the store's versions of what it has written itself */
	bool looking, look_again;
	int64_t kept_ms, keep_every_ms; /* the session of the member key (TRAIT_HALF) */
	struct record leader;
};

void traits_draw(struct sim *s, uint64_t seed);
bool traits_read(const char *words, unsigned *out); /* "half,delay"; false: not known */
bool traits_choose(const char *words);		    /* for every history */
void traits_print(const struct sim *s);
#define traits_has(s, t) (((s)->cfg.store_traits & (unsigned)(t)) != 0)
enum sim_key traits_key(const struct sim_op *op);

/* A request leaves the worker; an answer reaches it. */
void traits_send(struct sim *s, int node, struct sim_op *op, struct sim_request *req);
void traits_answer(struct sim *s, int node, struct sim_op *op, const struct sim_request *req);
void traits_keep(struct sim *s, int node, int64_t since_ms);
/* A view as this worker understands it: a reference of its own. */
struct sim_snapshot *traits_view(struct sim *s, int node, struct sim_snapshot *snap, int64_t asked);
