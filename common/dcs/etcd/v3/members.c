/* Where else etcd answers: it names the client URLs of its members itself. Those are what
 * its administrator wrote, for other networks perhaps, for gRPC alone, or "localhost" of each
 * machine. So each is tried before it may stand for a member, and an endpoint that answers is never
 * given up for one that does not. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v3/request.h"
#include "common/ext/json.h"

#define TRY_MS	       2000
#define CANDIDATES_MAX (2 * ETCD_ENDPOINTS_MAX)

struct candidate {
	struct etcd_look *look;
	struct http_call *http;
	char url[LIMIT_URL];
	char member[24]; /* which one answers there, or is said to */
	bool answers, in_use, seed;
};

/* One look at all of them. */
struct etcd_look {
	struct etcd3 *e;
	unsigned count, open;
	struct candidate list[CANDIDATES_MAX];
};

static struct candidate *add(struct etcd_look *k, const char *url, const char *member)
{
	char clean[1][LIMIT_URL];
	unsigned n = 0;
	etcd_hosts_add(clean, &n, url);
	if (n == 0)
		return NULL;
	for (unsigned i = 0; i < k->count; i++) {
		if (strcmp(k->list[i].url, clean[0]) == 0)
			return &k->list[i];
	}
	if (k->count == CANDIDATES_MAX)
		return NULL;
	struct candidate *d = &k->list[k->count++];
	d->look = k;
	memcpy(d->url, clean[0], sizeof(d->url));
	if (member != NULL && !str_copy(d->member, sizeof(d->member), member))
		d->member[0] = '\0';
	return d;
}

static bool has_answering(const struct etcd_look *k, const char *member)
{
	for (unsigned i = 0; i < k->count; i++) {
		if (k->list[i].answers && strcmp(k->list[i].member, member) == 0)
			return true;
	}
	return false;
}

/* One URL for each member that answers, the one in use if there is a choice, so that no member is
 * asked twice. Of those that do not answer, all: nobody knows which will. */
static bool is_wanted(const struct etcd_look *k, const struct candidate *d)
{
	if (!d->answers)
		return d->member[0] == '\0' || !has_answering(k, d->member);
	if (d->member[0] == '\0')
		return true;
	for (unsigned i = 0; i < k->count; i++) {
		const struct candidate *o = &k->list[i];
		if (o == d || !o->answers || strcmp(o->member, d->member) != 0)
			continue;
		if ((o->in_use && !d->in_use) || (o->in_use == d->in_use && o < d))
			return false;
	}
	return true;
}

static void end(struct etcd_look *k)
{
	struct etcd3 *e = k->e;
	static char list[ETCD_ENDPOINTS_MAX][LIMIT_URL];
	const char *current = etcd_hosts_current(&e->hosts);
	unsigned count = 0, answering = 0;
	for (unsigned i = 0; i < k->count; i++)
		k->list[i].in_use = strcmp(k->list[i].url, current) == 0;
	/* Those that answer come first. */
	for (int answers = 1; answers >= 0; answers--) {
		for (unsigned i = 0; i < k->count; i++) {
			const struct candidate *d = &k->list[i];
			if (d->answers == (answers == 1) && is_wanted(k, d))
				etcd_hosts_add(list, &count, d->url);
		}
		answering = answers == 1 ? count : answering;
	}
	e->look = NULL;
	if (answering > 0)
		etcd_client_renumber(&e->client, list, count);
	free(k);
}

/* Any JSON of etcd will do, an error too: the port has the gateway. */
static void on_try(const struct http_reply *r, void *arg)
{
	struct candidate *d = arg;
	struct etcd_look *k = d->look;
	struct etcd3 *e = k->e;
	struct etcd_said said;
	json_auto_t *body = r->status != 0 ? json_read(r->body, r->len, NULL) : NULL;
	const char *id = json_path_str(body, "header.member_id"),
		   *cluster = json_path_str(body, "header.cluster_id");
	d->http = NULL;
	etcd_read_answer(r, body, &said);
	d->answers = json_is_object(body) && !said.wrong_path;
	if (cluster != NULL && e->history.cluster_id[0] != '\0' &&
		strcmp(cluster, e->history.cluster_id) != 0) {
		log_info("etcd member %s advertises %s, but another etcd responds there", d->member,
			d->url);
		d->answers = false;
	} else if (!d->answers && !d->seed && d->member[0] != '\0') {
		char text[400];
		etcd_said_text(&said, text, sizeof(text));
		log_debug("etcd member %s does not respond at %s: %s", d->member, d->url, text);
	}
	if (d->answers && id != NULL && !str_copy(d->member, sizeof(d->member), id))
		d->member[0] = '\0';
	if (--k->open == 0)
		end(k);
}

static void try_one(struct candidate *d)
{
	struct etcd3 *e = d->look->e;
	char url[LIMIT_URL + 64], auth[ETCD_TOKEN_MAX + 24];
	if (!str_format(url, sizeof(url), "%s%s" ETCD_MEMBERS, d->url, e->api))
		return;
	struct http_request req = { .method = "POST",
		.url = url,
		.body = "{}",
		.body_len = 2,
		.deadline_ms = clock_boot_ms() + TRY_MS,
		.connect_ms = TRY_MS };
	etcd_http_request(e, &req);
	if (e->token[0] != '\0' && str_format(auth, sizeof(auth), "authorization: %s", e->token))
		req.headers[0] = auth;
	d->look->open++;
	d->http = http_send(e->http, &req, on_try, NULL, d);
}

/* All that the store names are in use: nothing to look at. */
static bool is_known(const struct etcd3 *e, const struct etcd_look *k)
{
	unsigned known = 0;
	for (unsigned i = 0; i < k->count; i++) {
		for (unsigned n = 0; n < e->hosts.count; n++)
			known += strcmp(k->list[i].url, e->hosts.list[n]) == 0;
	}
	return known == k->count && known == e->hosts.count;
}

static void look(struct etcd3 *e, const json_t *members)
{
	struct etcd_look *k = calloc(1, sizeof(*k));
	if (k == NULL)
		return; /* the next refresh tries again */
	k->e = e;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		const json_t *urls = json_object_get(m, "clientURLs");
		for (size_t n = 0; n < json_array_size(urls); n++) {
			const char *u = json_string_value(json_array_get(urls, n));
			if (u != NULL)
				(void)add(k, u, json_string_value(json_object_get(m, "ID")));
		}
	}
	if (k->count == 0 || is_known(e, k)) {
		free(k);
		return;
	}
	for (unsigned i = 0; i < e->hosts.seed_count; i++) {
		struct candidate *d = add(k, e->hosts.seeds[i], NULL);
		if (d != NULL)
			d->seed = true;
	}
	(void)add(k, etcd_hosts_current(&e->hosts), NULL);
	e->look = k;
	k->open = 1;
	for (unsigned i = 0; i < k->count; i++)
		try_one(&k->list[i]);
	if (--k->open == 0)
		end(k);
}

void etcd_look_drop(struct etcd3 *e)
{
	struct etcd_look *k = e->look;
	e->look = NULL;
	if (k == NULL)
		return;
	for (unsigned i = 0; i < k->count; i++)
		http_cancel(k->list[i].http);
	free(k);
}

static void on_topology(struct etcd3 *e, enum etcd_answer a, const json_t *body, int64_t sent_at_ms,
	const char *text, void *arg)
{
	(void)arg;
	(void)sent_at_ms;
	e->topology_running = false;
	if (e->l.closing)
		return;
	/* A refusal lasts, mostly: some versions tell administrators only. */
	bool refused = a == ETCD_ANSWER_DENIED;
	if (refused && !e->topology_refused)
		log_info(
			"this user may not list etcd's members, so the configured hosts are used: %s",
			text);
	e->topology_refused = refused;
	if (refused || a == ETCD_ANSWER_OK)
		e->topology_ms = clock_boot_ms();
	if (a == ETCD_ANSWER_OK) {
		look(e, json_object_get(body, "members"));
		return;
	}
	etcd_hosts_reseed(&e->hosts);
}

static void on_timer(struct loop *l, void *arg)
{
	struct etcd3 *e = arg;
	int64_t now_ms = clock_boot_ms(), every_ms = e->l.ttl_ms * ETCD_TOPOLOGY_TTLS;
	if (e->topology_ms == 0 || now_ms - e->topology_ms >= every_ms)
		etcd_refresh_topology(&e->l);
	/* One that fails is made again sooner. */
	int64_t next_ms = e->topology_ms + every_ms;
	if (e->hosts.fixed)
		next_ms = now_ms + every_ms;
	else if (next_ms <= now_ms || e->topology_ms == 0)
		next_ms = now_ms + e->l.ttl_ms / 3;
	loop_timer_set(l, &e->topology_timer, next_ms, on_timer, e);
}

void etcd_topology_start(struct etcd3 *e)
{
	if (!e->l.short_lived)
		loop_timer_set(e->l.loop, &e->topology_timer, clock_boot_ms() + ETCD_FIRST_LIST_MS,
			on_timer, e);
}

void etcd_refresh_topology(struct dcs_layer *l)
{
	struct etcd3 *e = (struct etcd3 *)l;
	int64_t now_ms = clock_boot_ms();
	if (e->hosts.fixed || e->topology_running || e->look != NULL || e->l.closing)
		return;
	if (e->topology_refused && now_ms - e->topology_ms < e->l.ttl_ms * ETCD_TOPOLOGY_TTLS)
		return;
	e->topology_running = true;
	etcd_call(e, ETCD_MEMBERS, json_object(), now_ms + e->l.retry_timeout_ms, ETCD_CURRENT,
		on_topology, NULL);
}
