/* The watched view by etcd's API v2: all keys, then a stream of what changes after them. The server
 * ends no stream that has lost its source, so what we write ourselves has to come back on it.
 * Worker and ctl. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v2/etcd2.h"
#include "common/ext/json.h"

#define OWED_MS	 2500 /* for a change to come back */
#define KEYS_MAX 4096 /* of a scope; more are not ours */

/* ---- keys ---- */

/* False: not below our prefix, or no memory. */
static bool read_kv(const struct etcd2 *e, const struct etcd2_node *n, struct dcs_kv *out)
{
	if (n->is_dir || !str_starts(n->key, e->l.prefix))
		return false;
	const char *key = n->key + strlen(e->l.prefix);
	/* What nobody will read is not kept; its size says so (decode). */
	bool huge = n->value_len > LIMIT_DCS_VALUE;
	*out = (struct dcs_kv){ .key = strdup(key),
		.value = strdup(huge ? "" : n->value),
		.value_len = n->value_len,
		.version = n->modified };
	if (out->key == NULL || out->value == NULL) {
		free(out->key);
		free(out->value);
		return false;
	}
	if (strcmp(key, "leader") == 0)
		etcd2_leader_whose(e, n, out);
	/* What I want to stand there, and renew. */
	else if (str_starts(key, "members/") && strcmp(key + strlen("members/"), e->l.name) == 0 &&
		 str_eq(e->member, n->value))
		memcpy(out->session, e->l.lease, sizeof(out->session));
	return true;
}

static void add_nodes(
	const struct etcd2 *e, const json_t *dir, struct dcs_kv *kvs, int *count, size_t max)
{
	const json_t *list = json_object_get(dir, "nodes");
	struct etcd2_node n;
	for (size_t i = 0; i < json_array_size(list) && (size_t)*count < max; i++) {
		if (etcd2_read_node(json_array_get(list, i), &n) && read_kv(e, &n, &kvs[*count]))
			(*count)++;
	}
}

/* The node itself and the directories in it. Nothing of ours is deeper, except in a Citus cluster,
 * whose groups are one more level. */
static json_t *directories_of(const struct etcd2 *e, const json_t *root)
{
	json_t *dirs = json_pack("[O?]", root);
	size_t next = 0;
	for (int depth = e->l.all_groups ? 2 : 1; depth > 0; depth--) {
		for (size_t end = json_array_size(dirs); next < end; next++)
			json_array_extend(
				dirs, json_object_get(json_array_get(dirs, next), "nodes"));
	}
	return dirs;
}

int etcd2_read_tree(const struct etcd2 *e, const json_t *body, struct dcs_kv **out)
{
	unsigned failures = json_memory_failures();
	json_auto_t *dirs = directories_of(e, json_object_get(body, "node"));
	size_t max = 0;
	int count = 0;
	for (size_t i = 0; i < json_array_size(dirs); i++)
		max += json_array_size(json_object_get(json_array_get(dirs, i), "nodes"));
	/* A Citus cluster has that many for each group, and the size of a response is limited. */
	max = max < KEYS_MAX || e->l.all_groups ? max : KEYS_MAX;
	struct dcs_kv *kvs =
		json_memory_failures() == failures ? calloc(max + 1, sizeof(*kvs)) : NULL;
	if (kvs == NULL)
		return -1;
	for (size_t i = 0; i < json_array_size(dirs); i++)
		add_nodes(e, json_array_get(dirs, i), kvs, &count, max);
	*out = kvs;
	return count;
}

static void on_tree(struct etcd2 *e, const struct etcd2_reply *r, void *arg)
{
	struct dcs_kv *kvs = NULL;
	(void)arg;
	if (!etcd_stream_is_wanted(&e->client))
		return;
	bool ok = r->verdict == ETCD2_OK || r->verdict == ETCD2_ABSENT;
	int n = ok ? etcd2_read_tree(e, r->body, &kvs) : -1;
	if (n < 0)
		etcd_stream_unread(&e->client, r->text);
	else
		etcd_stream_begin(&e->client, kvs, (unsigned)n, r->index);
}

void etcd2_watch_read(struct dcs_layer *l)
{
	/* By a quorum: a view that decisions rest on must not come from a member that is behind. */
	etcd2_call((struct etcd2 *)l, &(struct etcd2_request){ .method = "GET",
					      .key = "",
					      .query = "recursive=true&quorum=true",
					      .deadline_ms = clock_boot_ms() + l->retry_timeout_ms,
					      .endpoint = DCS_ANYWHERE,
					      .fn = on_tree });
}

/* ---- the stream ---- */

/* False: the stream is over. */
static bool take_event(struct etcd2 *e, const json_t *event)
{
	struct etcd2_node n;
	struct dcs_kv kv;
	const char *action = json_path_str(event, "action");
	if (action == NULL || !etcd2_read_node(json_object_get(event, "node"), &n)) {
		etcd_hosts_next(&e->hosts);
		etcd_stream_lost(&e->client, "the response is not an etcd event");
		return false;
	}
	if (n.is_dir) {
		/* Many keys at once: what is left is read. */
		etcd_stream_restart(&e->client, "a directory has changed");
		return false;
	}
	bool gone = strcmp(action, "delete") == 0 || strcmp(action, "expire") == 0 ||
		    strcmp(action, "compareAndDelete") == 0;
	if (gone && str_starts(n.key, e->l.prefix))
		view_delete(&e->l.view, n.key + strlen(e->l.prefix), n.modified);
	else if (!gone && read_kv(e, &n, &kv))
		view_take(&e->l.view, &kv);
	if (n.modified > e->l.view.revision)
		e->l.view.revision = n.modified;
	if (e->l.view.revision >= e->owed)
		e->owed = 0;
	view_publish(&e->l.view);
	return e->client.stream.http != NULL;
}

/* A stream that began with an event of the past brings no other one: the next begins after it. */
static bool was_past(const struct etcd2 *e)
{
	char text[24];
	int64_t began = 0;
	return !http_stream_header(e->client.stream.http, "X-Etcd-Index", text, sizeof(text)) ||
	       !str_to_i64(text, &began) || e->l.view.revision <= began;
}

bool etcd2_watch_take(struct dcs_layer *l, const char *line, size_t len)
{
	struct etcd2 *e = (struct etcd2 *)l;
	json_auto_t *event = json_read(line, len, NULL);
	if (!take_event(e, event))
		return false;
	if (!was_past(e))
		return true;
	etcd_stream_reopen(&e->client);
	return false;
}

void etcd2_watch_open(struct dcs_layer *l)
{
	struct etcd2 *e = (struct etcd2 *)l;
	AUTO(buf) url = BUF_INIT(8192);
	char query[96];
	e->owed = 0; /* it was of the stream before */
	(void)snprintf(query, sizeof(query), "recursive=true&wait=true&stream=true&waitIndex=%llu",
		(unsigned long long)l->view.revision + 1);
	if (!etcd2_url(e, etcd_hosts_current(&e->hosts), "", query, &url))
		return;
	struct http_request req = { .method = "GET", .url = buf_str(&url) };
	etcd2_http_request(e, &req);
	etcd_stream_open(&e->client, &req);
}

static void on_owed(struct loop *l, void *arg)
{
	struct etcd2 *e = arg;
	(void)l;
	if (e->owed == 0 || e->client.stream.http == NULL)
		return;
	e->owed = 0;
	etcd_hosts_next(&e->hosts);
	etcd_stream_lost(&e->client, "the watch did not report a write");
}

void etcd2_watch_owes(struct etcd2 *e, int64_t index)
{
	if (e->client.stream.http == NULL || e->l.view.revision >= index || e->owed != 0)
		return;
	e->owed = index;
	loop_timer_set(e->l.loop, &e->owed_timer, clock_boot_ms() + OWED_MS, on_owed, e);
}

void etcd2_watch(struct dcs *d, dcs_watch_fn fn, void *arg)
{
	etcd_stream_watch(&((struct etcd2 *)d)->client, fn, arg);
}
