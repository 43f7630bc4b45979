/* Paces TLS requests while the process is short of CPU time. See http_call.h.
 *
 * A handshake costs about 10 ms of CPU time, for which a process on an overloaded machine can wait
 * half a second. Concurrent handshakes then all time out, and their retries start new ones, so the
 * lease would expire although the DCS responds. After a slow step of a handshake, new requests
 * therefore wait as long as that step took, or until a request has got its response. */
#include "common/core/clock.h"
#include "common/core/minmax.h"
#include "common/ext/http_call.h"

#define SLOW_MS	    20	 /* shorter work in libcurl delays no request */
#define WAIT_MAX_MS 1000 /* the time may also have passed while the process was stopped */
#define SPACING_MS  5	 /* lets the handshake of one request begin before the next is released */

/* Returns the waiting request to release at `now_ms`, or NULL. One whose connection will be kept
 * goes first, because it saves later handshakes. Among equals the newest has the most time left. */
static struct http_call *next_call(const struct http *h, int64_t now_ms)
{
	struct http_call *best = NULL;
	for (struct http_call *c = h->calls; c != NULL; c = c->next) {
		if (c->waits_until_ms == 0)
			continue;
		if (now_ms >= c->waits_until_ms)
			return c;
		if (best == NULL || (best->pool == NULL && c->pool != NULL))
			best = c;
	}
	return now_ms >= h->paced_until_ms ? best : NULL;
}

static void on_release(struct loop *l, void *arg);

static void schedule_release(struct http *h)
{
	int64_t at_ms = INT64_MAX;
	for (const struct http_call *c = h->calls; c != NULL; c = c->next) {
		if (c->waits_until_ms != 0)
			at_ms = min64(at_ms, min64(c->waits_until_ms, h->paced_until_ms));
	}
	if (at_ms != INT64_MAX)
		loop_timer_set(h->loop, &h->release, max64(at_ms, clock_boot_ms()), on_release, h);
}

static void on_release(struct loop *l, void *arg)
{
	struct http *h = arg;
	int64_t now_ms = clock_boot_ms();
	struct http_call *c = next_call(h, now_ms);
	(void)l;
	if (c != NULL) {
		c->waits_until_ms = 0;
		http_curl_begin(c);
		h->paced_until_ms = max64(h->paced_until_ms, clock_boot_ms() + SPACING_MS);
	}
	schedule_release(h);
}

void http_pace_begin(struct http_call *c)
{
	struct http *h = c->h;
	int64_t now_ms = clock_boot_ms();
	/* A member is asked only once, and counts as unreachable if its response is late. */
	bool may_wait = c->uses_tls && !c->resolve_first;
	if (!may_wait || (now_ms >= h->paced_until_ms && h->release.at_ms == 0)) {
		http_curl_begin(c);
		return;
	}
	c->waits_until_ms = c->deadline_ms != 0 ? c->deadline_ms : now_ms + WAIT_MAX_MS;
	schedule_release(h);
}

bool http_pace_connecting(const struct http *h)
{
	for (const struct http_call *c = h->calls; c != NULL; c = c->next) {
		if (c->started && c->uses_tls && http_curl_unsent(c))
			return true;
	}
	return false;
}

void http_pace_worked(struct http *h, int64_t since_ms)
{
	int64_t now_ms = clock_boot_ms(), took_ms = now_ms - since_ms;
	if (took_ms >= SLOW_MS)
		h->paced_until_ms =
			min64(max64(h->paced_until_ms, now_ms) + took_ms, now_ms + WAIT_MAX_MS);
}

/* The spacing lets the caller's next request join those that wait, and reuse the connection. */
void http_pace_answered(struct http *h)
{
	h->paced_until_ms = h->release.at_ms != 0 ? clock_boot_ms() + SPACING_MS : 0;
	schedule_release(h);
}
