/* The life of the stream that keeps the view of the store: all keys are read, then it tells what
 * changes after them, until it breaks. See client.h. Worker and ctl. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/dcs/etcd/client.h"

#define RETRY_MS 1000

static void on_retry(struct loop *l, void *arg)
{
	struct etcd_client *c = arg;
	(void)l;
	if (c->stream.reading || c->stream.http != NULL)
		return;
	c->stream.reading = true;
	c->speaks->read_all(c->l);
}

static void read_in(struct etcd_client *c, int64_t pause_ms)
{
	loop_timer_set(c->l->loop, &c->stream.timer, clock_boot_ms() + pause_ms, on_retry, c);
}

static void close_stream(struct etcd_client *c)
{
	http_cancel(c->stream.http);
	c->stream.http = NULL;
	buf_reset(&c->stream.buf);
}

/* ---- all keys ---- */

bool etcd_stream_is_wanted(struct etcd_client *c)
{
	if (c->l->view.fn != NULL && !c->l->closing)
		return true;
	c->stream.reading = false;
	return false;
}

void etcd_stream_unread(struct etcd_client *c, const char *why)
{
	struct etcd_stream *s = &c->stream;
	s->reading = false;
	s->pause_ms = RETRY_MS;
	bool patient = clock_boot_ms() < s->patient_ms;
	if (!s->read_failed)
		log_line(patient ? LOG_DEBUG : LOG_WARNING, "could not read from etcd: %s", why);
	s->read_failed = !patient;
	view_lost(&c->l->view);
	read_in(c, RETRY_MS);
}

void etcd_stream_begin(struct etcd_client *c, struct dcs_kv *kvs, unsigned count, int64_t revision)
{
	struct etcd_stream *s = &c->stream;
	s->reading = s->read_failed = false;
	s->pause_ms = s->patient_ms = 0;
	view_replace(&c->l->view, kvs, count, revision);
	c->speaks->open_stream(c->l);
	view_publish(&c->l->view);
}

/* ---- what changes ---- */

void etcd_stream_lost(struct etcd_client *c, const char *why)
{
	struct etcd_stream *s = &c->stream;
	close_stream(c);
	if (c->l->view.current) {
		log_info("etcd watch ended: %s", why);
		view_lost(&c->l->view);
	}
	/* A stream that ends as soon as it begins (a proxy, a bad token) must not make us spin. */
	bool at_once = clock_boot_ms() - s->began_ms < RETRY_MS;
	if (!c->l->closing && c->l->view.fn != NULL)
		read_in(c, at_once ? RETRY_MS : s->pause_ms);
}

static bool on_chunk(const char *bytes, size_t len, void *arg)
{
	struct etcd_client *c = arg;
	struct buf *b = &c->stream.buf;
	size_t seen = b->len; /* without an end of line */
	buf_add(b, bytes, len);
	if (b->failed) {
		etcd_stream_lost(c, "message too large");
		return false;
	}
	for (;;) {
		const char *nl = b->len > seen ? memchr(b->data + seen, '\n', b->len - seen) : NULL;
		if (nl == NULL)
			return true;
		size_t n = (size_t)(nl - b->data);
		if (n > 0 && !c->speaks->take_line(c->l, b->data, n))
			return false;
		buf_consume(b, n + 1);
		seen = 0;
	}
}

static void on_end(const struct http_reply *r, void *arg)
{
	struct etcd_client *c = arg;
	c->stream.http = NULL;
	if (r->status == 0)
		etcd_hosts_next(c->hosts);
	/* An answer may also say that the history does not go back so far. */
	etcd_stream_lost(c, r->status == 0 ? r->text : "end of stream");
}

void etcd_stream_open(struct etcd_client *c, struct http_request *req)
{
	req->connect_ms = c->l->retry_timeout_ms;
	req->fresh = true;
	buf_reset(&c->stream.buf);
	c->stream.began_ms = clock_boot_ms();
	c->stream.http = http_send(c->hosts->http, req, on_end, on_chunk, c);
}

void etcd_stream_reopen(struct etcd_client *c)
{
	close_stream(c);
	c->speaks->open_stream(c->l);
}

/* ---- who watches ---- */

void etcd_stream_watch(struct etcd_client *c, dcs_watch_fn fn, void *arg)
{
	struct dcs_view *v = &c->l->view;
	loop_timer_stop(c->l->loop, &c->stream.timer);
	close_stream(c);
	v->current = false;
	v->fn = fn;
	v->arg = arg;
	if (fn != NULL)
		on_retry(c->l->loop, c);
}

void etcd_stream_doubt(struct etcd_client *c, const char *why)
{
	if (c->l->view.fn == NULL || c->stream.http == NULL)
		return;
	c->stream.pause_ms = RETRY_MS;
	etcd_stream_lost(c, why);
}

void etcd_stream_restart(struct etcd_client *c, const char *why)
{
	if (c->l->view.fn == NULL || c->stream.http == NULL || c->l->closing)
		return;
	c->stream.pause_ms = 0;
	close_stream(c);
	log_debug("restarting the etcd watch: %s", why);
	/* The view stays current while it is read anew: it is no older than it was. */
	read_in(c, 0);
}
