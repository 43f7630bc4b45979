/* The keys of a cluster as a backend knows them: read as a whole, changed by what its stream or its
 * own writes tell, shown to the owner as struct cluster. Worker and ctl. */
#pragma once
#include "common/dcs/dcs.h"
#include "common/dcs/decode.h"

struct dcs_view {
	dcs_watch_fn fn; /* NULL = nobody watches */
	void *arg;
	bool current;		    /* news come, and all keys are here */
	unsigned epoch, seen_epoch; /* as in struct cluster */
	struct dcs_kv *kvs;
	unsigned count, cap;
	int64_t revision; /* of the store, as of what was read */
	int64_t written;  /* ... of a write of our own that is newer */
	int64_t seen_leader, seen_config, seen_status, seen_failover, seen_sync;
	uint64_t seen_members;
	struct history_cache history;
};

const struct dcs_kv *view_peek(const struct dcs_view *v, const char *key);
/* All keys were read: takes them over. */
void view_replace(struct dcs_view *v, struct dcs_kv *kvs, unsigned count, int64_t revision);
/* One key changed: takes what kv points to. An older version than the known one is no news. */
void view_take(struct dcs_view *v, struct dcs_kv *kv);
void view_delete(struct dcs_view *v, const char *key, int64_t version);
/* A write of our own succeeded. */
void view_put(struct dcs_view *v, const char *key, const char *value, int64_t version,
	const char *session);
void view_publish(struct dcs_view *v); /* to the owner, if it is current */
void view_lost(struct dcs_view *v);    /* tells the owner that it is not */
void view_done(struct dcs_view *v);

void dcs_kvs_free(struct dcs_kv *kvs, unsigned count);
