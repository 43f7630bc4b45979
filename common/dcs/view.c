/* See view.h. */
#include "common/dcs/view.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/history_key.h"

static void drop(struct dcs_kv *kv)
{
	free(kv->key);
	free(kv->value);
}

void dcs_kvs_free(struct dcs_kv *kvs, unsigned count)
{
	for (unsigned i = 0; i < count; i++)
		drop(&kvs[i]);
	free(kvs);
}

static struct dcs_kv *find(const struct dcs_view *v, const char *key)
{
	for (unsigned i = 0; i < v->count; i++) {
		if (strcmp(v->kvs[i].key, key) == 0)
			return &v->kvs[i];
	}
	return NULL;
}

const struct dcs_kv *view_peek(const struct dcs_view *v, const char *key)
{
	return find(v, key);
}

/* Equal versions overwrite: they fill in session and value. */
void view_take(struct dcs_view *v, struct dcs_kv *kv)
{
	struct dcs_kv *old = find(v, kv->key);
	if (old != NULL && old->version > kv->version) {
		drop(kv);
		return;
	}
	if (old != NULL) {
		drop(old);
		*old = *kv;
		return;
	}
	if (v->count == v->cap) {
		unsigned cap = v->cap != 0 ? v->cap * 2 : 32;
		struct dcs_kv *kvs = realloc(v->kvs, cap * sizeof(*kvs));
		if (kvs == NULL) {
			drop(kv);
			return;
		}
		v->kvs = kvs;
		v->cap = cap;
	}
	v->kvs[v->count++] = *kv;
}

void view_put(struct dcs_view *v, const char *key, const char *value, int64_t version,
	const char *session)
{
	struct dcs_kv kv = { .key = strdup(key),
		.value = strdup(value),
		.value_len = strlen(value),
		.version = version };
	if (kv.key == NULL || kv.value == NULL || !v->current) {
		drop(&kv);
		return;
	}
	str_copy_or_empty(kv.session, sizeof(kv.session), session);
	view_take(v, &kv);
	/* Answers overtake each other. */
	if (version > v->revision && version > v->written)
		v->written = version;
}

void view_delete(struct dcs_view *v, const char *key, int64_t version)
{
	struct dcs_kv *old = find(v, key);
	if (old == NULL || old->version > version)
		return;
	drop(old);
	*old = v->kvs[--v->count];
}

void view_replace(struct dcs_view *v, struct dcs_kv *kvs, unsigned count, int64_t revision)
{
	dcs_kvs_free(v->kvs, v->count);
	v->kvs = kvs;
	v->count = v->cap = count;
	v->revision = revision;
	v->current = true;
}

static int64_t version_of(const struct dcs_view *v, const char *key)
{
	const struct dcs_kv *kv = find(v, key);
	return kv != NULL ? kv->version : 0;
}

static bool differs(const struct dcs_view *v, const char *key, int64_t *seen)
{
	int64_t now = version_of(v, key);
	bool changed = *seen != now || v->epoch != v->seen_epoch;
	*seen = now;
	return changed;
}

void view_publish(struct dcs_view *v)
{
	if (!v->current || v->fn == NULL)
		return;
	struct cluster *c =
		decode_cluster_cached(v->kvs, v->count, v->revision, clock_boot_ms(), &v->history);
	if (c == NULL)
		return;
	/* What we wrote ourselves says nothing of what others wrote before it, nor of what is on
	 * its way to us. */
	if (v->written > c->revision)
		c->revision = v->written;
	c->epoch = v->epoch;
	uint64_t members = c->member_count;
	for (unsigned i = 0; i < v->count; i++) {
		if (str_starts(v->kvs[i].key, "members/"))
			members = members * 31 + (uint64_t)v->kvs[i].version;
	}
	/* A change of the leader key is one of its value, its owner, or its existence; renewals
	 * change nothing. */
	struct dcs_watch_event ev = { .current = true,
		.cluster = c,
		.leader_changed = differs(v, "leader", &v->seen_leader),
		.config_changed = differs(v, "config", &v->seen_config),
		.status_changed = differs(v, "status", &v->seen_status),
		.failover_changed = differs(v, "failover", &v->seen_failover),
		.sync_changed = differs(v, "sync", &v->seen_sync),
		.members_changed = members != v->seen_members || v->epoch != v->seen_epoch };
	v->seen_members = members;
	v->seen_epoch = v->epoch;
	v->fn(&ev, v->arg);
}

void view_lost(struct dcs_view *v)
{
	struct dcs_watch_event ev = { .current = false };
	v->current = false;
	if (v->fn != NULL)
		v->fn(&ev, v->arg);
}

void view_done(struct dcs_view *v)
{
	dcs_kvs_free(v->kvs, v->count);
	history_cache_done(&v->history);
	v->kvs = NULL;
	v->count = v->cap = 0;
}
