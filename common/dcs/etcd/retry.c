/* How a request to etcd gets its answer: endpoints, pauses, and the time that it has. See
 * client.h. Worker and ctl. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/etcd/client.h"

#define PAUSE_FIRST_MS 100
#define PAUSE_LAST_MS  1000
#define SEARCH_POLL_MS 1000

/* ---- the client ---- */

void etcd_client_init(struct etcd_client *c, struct dcs_layer *l, struct etcd_hosts *hosts,
	struct etcd_history *history, const struct etcd_interface *speaks)
{
	*c = (struct etcd_client){ .l = l, .hosts = hosts, .history = history, .speaks = speaks };
	c->stream.buf.max = ETCD_AT_ONCE_MAX;
	hosts->found = etcd_tries_kick;
	hosts->arg = c;
}

void etcd_client_close(struct etcd_client *c)
{
	buf_done(&c->stream.buf);
}

void etcd_client_http(const struct etcd_client *c, struct http_request *req)
{
	const struct etcd_hosts *h = c->hosts;
	req->tls = (struct http_tls){ .cacert = h->cacert, .cert = h->cert, .key = h->key };
	req->keepalive_ttl_ms = c->l->ttl_ms;
	req->keepalive_idle_ms = c->l->loop_wait_ms + c->l->retry_timeout_ms;
}

int etcd_client_route(struct etcd_client *c, bool other)
{
	const struct etcd_hosts *h = c->hosts;
	c->renewed_at = other && h->count > 0 ? (c->renewed_at + 1) % h->count : h->current;
	return other ? (int)c->renewed_at : DCS_IN_USE;
}

void etcd_client_use(struct etcd_client *c, unsigned endpoint)
{
	if (c->hosts->current == endpoint % c->hosts->count)
		return;
	c->hosts->current = endpoint % c->hosts->count;
	etcd_stream_restart(c, "endpoint changed");
}

void etcd_client_renumber(struct etcd_client *c, char (*list)[LIMIT_URL], unsigned count)
{
	unsigned place[ETCD_ENDPOINTS_MAX];
	struct etcd_hosts *h = c->hosts;
	if (h->count == count && memcmp(h->list, list, count * sizeof(*list)) == 0)
		return;
	for (unsigned i = 0; i < h->count; i++) {
		place[i] = count;
		for (unsigned k = 0; k < count; k++) {
			if (strcmp(h->list[i], list[k]) == 0)
				place[i] = k;
		}
	}
	for (struct etcd_tries *t = c->tries; t != NULL; t = t->next) {
		t->unlisted |= t->http != NULL && place[t->endpoint % h->count] == count;
		t->endpoint = place[t->endpoint % h->count] % count;
		t->tried = 0;
	}
	h->current = place[h->current % h->count] % count;
	c->renewed_at = place[c->renewed_at % h->count] % count;
	memcpy(h->list, list, count * sizeof(*list));
	h->count = count;
	log_debug("etcd: using %u endpoints", count);
	etcd_history_renumber(c->history);
}

/* Whoever leads goes on asking for the key under the same lease; everybody else begins anew, too,
 * and leaves a former leader the time to notice. */
void etcd_client_anew(struct etcd_client *c)
{
	log_warning("etcd was restored from a snapshot or wiped: %s", c->history->told);
	layer_store_anew(c->l, c->history->leader_until_ms);
	etcd_stream_restart(c, "etcd was restored or wiped");
}

/* ---- a request ---- */

void etcd_tries_begin(
	struct etcd_client *c, struct etcd_tries *t, int64_t deadline_ms, int endpoint)
{
	t->client = c;
	t->deadline_ms = deadline_ms;
	t->pause_ms = PAUSE_FIRST_MS;
	t->endpoint = c->hosts->current;
	t->undivided = endpoint == DCS_IN_USE;
	if (endpoint >= 0 && c->hosts->count > 0) {
		t->endpoint = (unsigned)endpoint % c->hosts->count;
		t->fresh = true;
	}
	t->next = c->tries;
	if (t->next != NULL)
		t->next->prev_next = &t->next;
	t->prev_next = &c->tries;
	c->tries = t;
}

void etcd_tries_end(struct etcd_tries *t)
{
	http_cancel(t->http);
	loop_timer_stop(t->client->l->loop, &t->timer);
	*t->prev_next = t->next;
	if (t->next != NULL)
		t->next->prev_next = t->prev_next;
}

void etcd_tries_drop(struct etcd_client *c)
{
	while (c->tries != NULL)
		c->speaks->give_up(c->tries, "closed");
}

const char *etcd_tries_endpoint(const struct etcd_tries *t)
{
	return t->client->hosts->list[t->endpoint % t->client->hosts->count];
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	etcd_tries_go(arg);
}

void etcd_tries_at(struct etcd_tries *t, int64_t at_ms)
{
	loop_timer_set(t->client->l->loop, &t->timer, at_ms, on_timer, t);
}

static void keep_error(struct etcd_tries *t, const char *why)
{
	if (!str_copy_n(t->last_error, sizeof(t->last_error), why, sizeof(t->last_error) - 1))
		t->last_error[0] = '\0';
}

static void wait_for_endpoint(struct etcd_tries *t, int64_t now_ms)
{
	struct etcd_hosts *h = t->client->hosts;
	t->waits = true;
	keep_error(t, "no endpoint is known yet");
	etcd_search_start(h);
	/* A search that ended without a find may begin anew after a pause: not a moment later. */
	int64_t next_ms = h->search == NULL ? etcd_search_next_ms(h) : 0;
	int64_t at_ms = next_ms > now_ms ? next_ms : now_ms + SEARCH_POLL_MS;
	etcd_tries_at(t, at_ms < t->deadline_ms ? at_ms : t->deadline_ms);
}

void etcd_tries_kick(void *client)
{
	const struct etcd_client *c = client;
	for (struct etcd_tries *t = c->tries; t != NULL; t = t->next) {
		if (!t->waits)
			continue;
		t->waits = false;
		etcd_tries_at(t, clock_boot_ms());
	}
}

void etcd_tries_go(struct etcd_tries *t)
{
	struct etcd_client *c = t->client;
	int64_t now_ms = clock_boot_ms();
	if (now_ms >= t->deadline_ms)
		c->speaks->give_up(t, t->last_error[0] != '\0' ? t->last_error : "no time left");
	else if (c->hosts->count == 0)
		wait_for_endpoint(t, now_ms);
	else
		c->speaks->attempt(t);
}

void etcd_tries_send(struct etcd_tries *t, struct http_request *req, http_done_fn fn)
{
	const struct etcd_hosts *h = t->client->hosts;
	bool patient = http_needs_patience(h->http, req->url);
	t->unlisted = false;
	t->sent_at_ms = clock_boot_ms();
	if (req->deadline_ms == 0 && t->undivided)
		req->deadline_ms = t->deadline_ms;
	if (req->deadline_ms == 0)
		req->deadline_ms = t->sent_at_ms +
				   etcd_hosts_share_ms(h, t->deadline_ms - t->sent_at_ms, patient);
	if (patient)
		req->connect_ms = req->deadline_ms - t->sent_at_ms;
	req->fresh = t->fresh;
	t->http = http_send(h->http, req, fn, NULL, t);
}

void etcd_tries_again(struct etcd_tries *t, bool next_endpoint, const char *why)
{
	struct etcd_client *c = t->client;
	int64_t now_ms = clock_boot_ms(), pause_ms = 0;
	keep_error(t, why);
	if (next_endpoint && !t->unlisted) {
		bool was_current = t->endpoint == c->hosts->current;
		t->endpoint = (t->endpoint + 1) % c->hosts->count;
		/* With a short retry_timeout one attempt takes all the time. The next request must
		 * not begin at the same silent endpoint. */
		if (was_current && t->deadline_ms - now_ms < PAUSE_FIRST_MS)
			etcd_client_use(c, t->endpoint);
		t->tried++;
		t->failed_over = true;
	}
	if (t->fresh && t->tried >= c->hosts->count) {
		/* The next repeat follows soon, and what runs beside it draws the conclusions. */
		c->speaks->give_up(t, t->last_error);
		return;
	}
	if (!next_endpoint || t->tried >= c->hosts->count) {
		t->tried = 0;
		pause_ms = t->pause_ms + (int64_t)rng_below(c->hosts->rng, 100);
		t->pause_ms = t->pause_ms * 2 < PAUSE_LAST_MS ? t->pause_ms * 2 : PAUSE_LAST_MS;
		if (next_endpoint)
			c->speaks->ask_members(c->l);
	}
	if (now_ms + pause_ms >= t->deadline_ms) {
		etcd_stream_doubt(c, "no endpoint responds");
		c->speaks->give_up(t, t->last_error);
		return;
	}
	etcd_tries_at(t, now_ms + pause_ms);
}

void etcd_tries_elsewhere(struct etcd_tries *t, bool has_hint, const char *why)
{
	bool keep = t->told_what && !has_hint;
	t->told_what |= has_hint;
	etcd_tries_again(t, true, keep ? t->last_error : why);
}

/* A request that went elsewhere was answered, and one that was sent before it to the endpoint in
 * use was not. */
static bool current_is_silent(const struct etcd_tries *t)
{
	for (const struct etcd_tries *o = t->client->tries; o != NULL; o = o->next) {
		if (o != t && o->http != NULL && o->endpoint == t->client->hosts->current &&
			o->sent_at_ms < t->sent_at_ms)
			return true;
	}
	return false;
}

void etcd_tries_answered(struct etcd_tries *t)
{
	struct etcd_client *c = t->client;
	if (t->endpoint == c->hosts->current || (!t->failed_over && !current_is_silent(t)))
		return;
	etcd_client_use(c, t->endpoint);
	c->speaks->ask_members(c->l);
}
