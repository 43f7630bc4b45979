/* The watched view of etcd v3: range, then a watch stream from that revision; broken streams are
 * rebuilt. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v3/etcd3.h"
#include "common/ext/json.h"

#define PAGE_KEYS 1    /* in one answer, when all in one was too much: a key may have 1.5 MiB */
#define KEYS_MAX  4096 /* of a scope; more are not ours */

static void read_page(struct etcd3 *e);

/* One kv of a range or an event; false: not below our prefix, or no memory. */
static bool read_kv(const struct etcd3 *e, const json_t *j, struct dcs_kv *out)
{
	size_t len = 0;
	const char *b64 = json_string_value(json_object_get(j, "key"));
	AUTO_FREE char *path = b64 != NULL ? b64_decode(b64, &len) : NULL;
	if (path == NULL || strlen(path) != len || !str_starts(path, e->l.prefix))
		return false;
	memset(out, 0, sizeof(*out));
	out->key = strdup(path + strlen(e->l.prefix));
	const json_t *value = json_object_get(j, "value");
	/* What nobody will read is not kept; its size says so (decode). */
	bool huge = json_string_length(value) / 4 * 3 > LIMIT_DCS_VALUE;
	out->value = b64_decode(
		json_is_string(value) && !huge ? json_string_value(value) : "", &out->value_len);
	if (huge)
		out->value_len = LIMIT_DCS_VALUE + 1;
	out->version = etcd_int(json_object_get(j, "mod_revision"));
	const char *lease = json_string_value(json_object_get(j, "lease"));
	if (lease != NULL && strcmp(lease, "0") != 0 &&
		!str_copy(out->session, sizeof(out->session), lease))
		out->session[0] = '\0';
	if (out->key == NULL || out->value == NULL) {
		free(out->key);
		free(out->value);
		return false;
	}
	return true;
}

int etcd_read_kvs(const struct etcd3 *e, const json_t *body, struct dcs_kv **out)
{
	const json_t *list = json_object_get(body, "kvs");
	size_t n = json_array_size(list);
	struct dcs_kv *kvs = calloc(n + 1, sizeof(*kvs));
	int count = 0;
	if (kvs == NULL)
		return -1;
	for (size_t i = 0; i < n; i++) {
		if (read_kv(e, json_array_get(list, i), &kvs[count]))
			count++;
	}
	*out = kvs;
	return count;
}

/* ---- stream ---- */

/* false: the stream is over. */
static bool take_events(struct etcd3 *e, const json_t *result)
{
	if (json_is_true(json_object_get(result, "canceled"))) {
		etcd_stream_lost(&e->client, "canceled by the server");
		return false;
	}
	const json_t *events = json_object_get(result, "events");
	size_t n = json_array_size(events);
	for (size_t i = 0; i < n; i++) {
		const json_t *ev = json_array_get(events, i);
		struct dcs_kv kv;
		if (!read_kv(e, json_object_get(ev, "kv"), &kv))
			continue;
		/* The header tells where the store is. A stream that catches up is not there yet.
		 */
		if (kv.version > e->l.view.revision)
			e->l.view.revision = kv.version;
		if (str_eq(json_string_value(json_object_get(ev, "type")), "DELETE")) {
			view_delete(&e->l.view, kv.key, kv.version);
			free(kv.key);
			free(kv.value);
		} else {
			view_take(&e->l.view, &kv);
		}
	}
	if (n > 0)
		view_publish(&e->l.view);
	return e->client.stream.http != NULL;
}

bool etcd_watch_take(struct dcs_layer *l, const char *line, size_t len)
{
	struct etcd3 *e = (struct etcd3 *)l;
	struct err err = ERR_INIT;
	json_auto_t *doc = json_read(line, len, &err);
	if (doc == NULL || json_object_get(doc, "error") != NULL) {
		const char *said = json_path_str(doc, "error.message");
		etcd_hosts_next(&e->hosts);
		etcd_stream_lost(&e->client, doc == NULL    ? err.text
					     : said != NULL ? said
							    : "error from the server");
		return false;
	}
	if (etcd_history_take(&e->history, doc, false, e->client.stream.began_ms, clock_boot_ms(),
		    e->l.ttl_ms, e->hosts.current, e->hosts.count) != ETCD_FROM_KNOWN) {
		etcd_hosts_next(&e->hosts);
		etcd_stream_lost(&e->client, "etcd member that is behind the others");
		return false;
	}
	return take_events(e, json_object_get(doc, "result"));
}

void etcd_watch_open(struct dcs_layer *l)
{
	struct etcd3 *e = (struct etcd3 *)l;
	char end[3 * LIMIT_NAME], revision[24], url[LIMIT_URL + 32], auth[ETCD_TOKEN_MAX + 24];
	memcpy(end, e->l.prefix, sizeof(end));
	end[strlen(end) - 1]++;
	if (!str_format(revision, sizeof(revision), "%lld", (long long)e->l.view.revision) ||
		!str_format(url, sizeof(url), "%s%s/watch", etcd_hosts_current(&e->hosts), e->api))
		return;
	json_auto_t *body =
		json_pack("{s:{s:o,s:o,s:s,s:[]}}", "create_request", "key", b64_json(e->l.prefix),
			"range_end", b64_json(end), "start_revision", revision, "filters");
	AUTO_FREE char *text = json_compact(body);
	struct http_request req = {
		.method = "POST", .url = url, .body = text, .body_len = strlen(text)
	};
	etcd_http_request(e, &req);
	/* Without it a member that has lost its quorum keeps the stream open, and no news come. */
	req.headers[0] = "Grpc-Metadata-hasleader: true";
	if (e->token[0] != '\0' && str_format(auth, sizeof(auth), "authorization: %s", e->token))
		req.headers[1] = auth;
	etcd_stream_open(&e->client, &req);
}

static void read_failed(struct etcd3 *e, enum etcd_answer a, const char *text)
{
	bool at_once = a == ETCD_ANSWER_TOO_LARGE && !e->paged;
	/* It may have been too large, or too much for the time: now in pages. */
	e->paged = true;
	if (at_once) {
		if (!e->large_told)
			log_warning("reading the cluster's keys from etcd in pages: %s", text);
		e->large_told = true;
		read_page(e);
		return;
	}
	etcd_stream_unread(&e->client, text);
}

/* Where the next page begins: just after the last key, which may be one that we skip. */
static bool page_next(struct etcd3 *e, const json_t *body)
{
	const json_t *list = json_object_get(body, "kvs");
	const json_t *last = json_array_get(list, json_array_size(list) - 1);
	size_t len = 0;
	const char *b64 = json_string_value(json_object_get(last, "key"));
	AUTO_FREE char *key = b64 != NULL ? b64_decode(b64, &len) : NULL;
	free(e->page_from);
	e->page_from = key != NULL ? b64_encode(key, len + 1) : NULL; /* with its zero */
	return e->page_from != NULL;
}

/* Takes kvs over. */
static bool page_add(struct etcd3 *e, struct dcs_kv *kvs, unsigned n)
{
	struct dcs_kv *all = NULL;
	if (e->page_count + n <= KEYS_MAX)
		all = realloc(e->page_kvs, (e->page_count + n + 1) * sizeof(*all));
	if (all == NULL) {
		dcs_kvs_free(kvs, n);
		return false;
	}
	memcpy(all + e->page_count, kvs, n * sizeof(*kvs));
	free(kvs);
	e->page_kvs = all;
	e->page_count += n;
	return true;
}

void etcd_pages_drop(struct etcd3 *e)
{
	dcs_kvs_free(e->page_kvs, e->page_count);
	free(e->page_from);
	e->page_kvs = NULL;
	e->page_from = NULL;
	e->page_count = 0;
	e->page_revision = 0;
}

static void on_range(struct etcd3 *e, enum etcd_answer a, const json_t *body, int64_t sent_at_ms,
	const char *text, void *arg)
{
	(void)arg;
	(void)sent_at_ms;
	if (!etcd_stream_is_wanted(&e->client))
		return;
	struct dcs_kv *kvs = NULL;
	int n = a == ETCD_ANSWER_OK ? etcd_read_kvs(e, body, &kvs) : -1;
	if (n < 0 || !page_add(e, kvs, (unsigned)n)) {
		read_failed(e, a, n < 0 ? text : "too many keys, or no memory");
		return;
	}
	if (e->page_revision == 0)
		e->page_revision = etcd_int(json_path(body, "header.revision"));
	if (json_is_true(json_object_get(body, "more"))) {
		if (page_next(e, body))
			read_page(e);
		else
			read_failed(e, a, "a page without a key");
		return;
	}
	e->large_told = e->large_told && e->paged;
	e->paged = false;
	kvs = e->page_kvs;
	unsigned count = e->page_count;
	e->page_kvs = NULL;
	e->page_count = 0;
	etcd_stream_begin(&e->client, kvs, count, e->page_revision);
}

/* All keys in one answer, or PAGE_KEYS of them, as of the revision of the first page. */
static void read_page(struct etcd3 *e)
{
	char end[3 * LIMIT_NAME], revision[24];
	memcpy(end, e->l.prefix, sizeof(end));
	end[strlen(end) - 1]++;
	snprintf(revision, sizeof(revision), "%lld", (long long)e->page_revision);
	json_t *from = e->page_from != NULL ? json_string(e->page_from) : b64_json(e->l.prefix);
	/* Linearizable: a view that decisions rest on must not come from a member that is behind.
	 */
	json_t *body = json_pack("{s:o,s:o}", "key", from, "range_end", b64_json(end));
	if (e->paged)
		json_object_set_new(body, "limit", json_integer(PAGE_KEYS));
	if (e->page_revision != 0)
		json_object_set_new(body, "revision", json_string(revision));
	etcd_call(e, "/kv/range", body, clock_boot_ms() + e->l.retry_timeout_ms, ETCD_CURRENT,
		on_range, NULL);
}

void etcd_watch_read(struct dcs_layer *l)
{
	struct etcd3 *e = (struct etcd3 *)l;
	etcd_pages_drop(e);
	read_page(e);
}

void etcd_watch(struct dcs *d, dcs_watch_fn fn, void *arg)
{
	etcd_stream_watch(&((struct etcd3 *)d)->client, fn, arg);
}
