/* The watched view of Consul: a read that is answered when something below the prefix has changed,
 * or after loop_wait. A server that was cut off from the others knows of no change and waits to the
 * end: the view is no older than that. Worker. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/dcs/consul/consul.h"

#define RETRY_MS    1000
#define WAIT_MAX_MS 60000

static void on_view(
	struct consul *c, struct consul_view *v, const struct consul_said *said, void *arg);

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	struct consul *c = arg;
	int64_t now_ms = clock_boot_ms();
	if (c->watching != NULL || c->l.view.fn == NULL)
		return;
	int64_t wait_ms = c->l.loop_wait_ms < WAIT_MAX_MS ? c->l.loop_wait_ms : WAIT_MAX_MS;
	int64_t late_ms = c->watch_index > 0 ? wait_ms + wait_ms / 15 : 0;
	c->watch_asked_ms = now_ms;
	c->watching = consul_read(
		c, c->watch_index, wait_ms, now_ms + late_ms + c->l.retry_timeout_ms, on_view, c);
}

static void ask_in(struct consul *c, int64_t ms)
{
	if (!c->l.closing && c->l.view.fn != NULL)
		loop_timer_set(c->l.loop, &c->watch_timer, clock_boot_ms() + ms, on_timer, c);
}

static void lost(struct consul *c, const char *why)
{
	c->watch_index = 0;
	if (!c->read_failed)
		log_warning("could not read from Consul: %s", why);
	c->read_failed = true;
	view_lost(&c->l.view);
	ask_in(c, RETRY_MS);
}

/* A key never gets an older version than it had, unless a snapshot was restored. */
static const char *went_back(const struct dcs_view *known, const struct consul_view *v)
{
	for (unsigned i = 0; i < v->count; i++) {
		const struct dcs_kv *old = view_peek(known, v->kvs[i].key);
		if (old != NULL && old->version <= v->known && old->version > v->kvs[i].version)
			return old->key;
	}
	return NULL;
}

static void on_view(
	struct consul *c, struct consul_view *v, const struct consul_said *said, void *arg)
{
	struct dcs_view *view = &c->l.view;
	(void)arg;
	c->watching = NULL;
	if (c->l.closing || view->fn == NULL) {
		if (v != NULL)
			dcs_kvs_free(v->kvs, v->count);
		return;
	}
	if (v == NULL) {
		lost(c, said->text);
		return;
	}
	bool same = view->current && v->index == c->watch_index;
	bool early = clock_boot_ms() - c->watch_asked_ms < RETRY_MS;
	/* We have written something since it was asked for that it does not show. */
	bool outdated = view->current && view->written > v->revision;
	c->watch_index = v->index;
	c->read_failed = false;
	if (same || outdated) {
		dcs_kvs_free(v->kvs, v->count);
		/* Something between us and Consul may answer without waiting. */
		ask_in(c, same && early ? RETRY_MS : 0);
		return;
	}
	const char *back = went_back(view, v);
	if (back != NULL) {
		consul_begin_anew(c, back);
		dcs_kvs_free(v->kvs, v->count);
		return;
	}
	consul_former_seen(&c->former, v->kvs, v->count, c->l.ttl_ms, clock_boot_ms());
	view_replace(view, v->kvs, v->count, v->revision);
	ask_in(c, 0);
	view_publish(view);
}

void consul_watch_stop(struct consul *c)
{
	loop_timer_stop(c->l.loop, &c->watch_timer);
	consul_read_cancel(c->watching);
	c->watching = NULL;
	c->l.view.fn = NULL;
	c->l.view.current = false;
}

void consul_watch(struct dcs *d, dcs_watch_fn fn, void *arg)
{
	struct consul *c = (struct consul *)d;
	consul_watch_stop(c);
	c->watch_index = 0;
	c->l.view.fn = fn;
	c->l.view.arg = arg;
	ask_in(c, 0);
}

/* The view stays current while it is read anew: it is no older than it was. */
void consul_watch_restart(struct consul *c, const char *why)
{
	if (c->l.view.fn == NULL || c->l.closing)
		return;
	log_debug("reading all keys from Consul again: %s", why);
	consul_read_cancel(c->watching);
	c->watching = NULL;
	c->watch_index = 0;
	ask_in(c, 0);
}

/* Requests go unanswered: one that waits may be dead, too. */
void consul_watch_doubt(struct consul *c, const char *why)
{
	if (c->l.view.fn == NULL || c->watching == NULL)
		return;
	consul_read_cancel(c->watching);
	c->watching = NULL;
	lost(c, why);
}
