/* The watched view of Kubernetes: of the pods and of the other objects a list each, then a watch
 * from there. Broken, ended, silent and late watches are begun anew. Worker. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/kubernetes/kubernetes.h"
#include "common/ext/json.h"

#define RETRY_MS  1000
#define BEHIND_MS 3000	 /* what an answer has said has to come by the watch, too */
#define SILENT_MS 150000 /* the server sends a bookmark each minute */

static void list(struct kube_stream *s);

static bool is_pods(const struct kube_stream *s)
{
	return s == &s->k->streams[1];
}

static void on_retry(struct loop *l, void *arg)
{
	(void)l;
	list(arg);
}

static void again_in(struct kube_stream *s, int64_t pause_ms)
{
	int64_t at_ms = clock_boot_ms() + pause_ms;
	if (!s->k->l.closing && s->k->l.view.fn != NULL)
		loop_timer_set(s->k->l.loop, &s->timer,
			at_ms > s->not_before_ms ? at_ms : s->not_before_ms, on_retry, s);
}

/* The server is overloaded, so the pause doubles, up to the interval at which a watch is checked.
 * asked_ms: its Retry-After, which counts up to one ttl. True: the pause is longer than that
 * interval. */
static bool back_off(struct kube_stream *s, int64_t asked_ms)
{
	int64_t ttl_ms = s->k->l.ttl_ms, max_ms = ttl_ms / 6 > RETRY_MS ? ttl_ms / 6 : RETRY_MS;
	s->backoff_ms = s->backoff_ms == 0 ? RETRY_MS : s->backoff_ms * 2;
	s->backoff_ms = s->backoff_ms < max_ms ? s->backoff_ms : max_ms;
	asked_ms = asked_ms < ttl_ms ? asked_ms : ttl_ms;
	s->not_before_ms = clock_boot_ms() + (asked_ms > s->backoff_ms ? asked_ms : s->backoff_ms);
	return asked_ms > max_ms;
}

/* The view stays current while a list is read anew: it is no older than it was. */
static void renew(struct kube_stream *s, const char *why)
{
	int64_t lived_ms = clock_boot_ms() - s->began_ms;
	if (s->http != NULL)
		http_cancel(s->http);
	s->http = NULL;
	buf_reset(&s->buf);
	log_debug("kubernetes: restarting the watch of %s: %s", s->kind, why);
	/* One that ends as soon as it begins must not make us spin. */
	again_in(s, lived_ms < RETRY_MS ? RETRY_MS : 0);
}

/* asked_ms: when the question was sent that brought nothing. */
static void lost(struct kube_stream *s, const char *why, int64_t asked_ms)
{
	struct kube *k = s->k;
	if (!s->failed)
		log_warning("kubernetes: could not read %s: %s", s->kind, why);
	s->failed = true;
	if (s->ready && k->blind_ms == 0)
		k->blind_ms = asked_ms;
	s->ready = false;
	view_lost(&k->l.view);
	again_in(s, RETRY_MS);
}

/* ---- stream ---- */

/* false: the stream is over. */
static bool take_line(struct kube_stream *s, const char *line, size_t len)
{
	struct kube *k = s->k;
	json_auto_t *doc = json_read(line, len, NULL);
	const char *type = json_path_str(doc, "type");
	const json_t *body = json_object_get(doc, "object");
	const char *version = json_path_str(body, "metadata.resourceVersion");
	if (type == NULL || strcmp(type, "ERROR") == 0) {
		/* 410: what it should go on from is not kept any more. */
		const char *said = json_path_str(body, "message");
		renew(s, said != NULL ? said : "not understood");
		return false;
	}
	if (version == NULL || !str_copy(s->version, sizeof(s->version), version)) {
		renew(s, "an object without a resourceVersion");
		return false;
	}
	if (strcmp(type, "BOOKMARK") != 0) {
		kube_learn_event(k, is_pods(s), type, body);
		kube_show_soon(k);
	}
	return true;
}

/* Without this right each change is found by another list, once a second. */
static void tell_refusal(struct kube_stream *s, long status)
{
	char what[100], words[32];
	bool refused = status == 401 || status == 403;
	if (refused == s->refused ||
		!str_format(what, sizeof(what), "watching %s of Kubernetes", s->kind) ||
		!str_format(words, sizeof(words), "HTTP %ld", status))
		return;
	s->refused = refused;
	if (refused)
		trouble_begins(&s->k->troubles, what, words,
			"the account lacks this permission: see docker/kubernetes/rbac.yaml",
			clock_boot_ms());
	else
		trouble_ends(&s->k->troubles, what, clock_boot_ms());
}

static bool on_chunk(const char *bytes, size_t len, void *arg)
{
	struct kube_stream *s = arg;
	size_t seen = s->buf.len; /* without an end of line */
	s->heard_ms = clock_boot_ms();
	s->backoff_ms = 0;
	tell_refusal(s, 200);
	buf_add(&s->buf, bytes, len);
	if (s->buf.failed) {
		renew(s, "message too large");
		return false;
	}
	for (;;) {
		const char *nl = s->buf.len > seen
					 ? memchr(s->buf.data + seen, '\n', s->buf.len - seen)
					 : NULL;
		if (nl == NULL)
			return true;
		size_t n = (size_t)(nl - s->buf.data);
		if (n > 0 && !take_line(s, s->buf.data, n))
			return false;
		buf_consume(&s->buf, n + 1);
		seen = 0;
	}
}

static void on_end(const struct http_reply *r, void *arg)
{
	struct kube_stream *s = arg;
	s->http = NULL;
	if (r->status != 0)
		tell_refusal(s, r->status);
	int64_t asked_ms = r->status >= 300 ? kube_retry_after_ms(r) : 0;
	if (asked_ms == 0 && r->status != 429 && r->status < 500) {
		s->backoff_ms = 0;
	} else if (back_off(s, asked_ms)) {
		lost(s, "the API server refused the watch; waiting for its Retry-After",
			s->began_ms);
		return;
	}
	renew(s, r->status == 0 ? r->text : r->status >= 300 ? "refused" : "end of stream");
}

static void open_stream(struct kube_stream *s)
{
	struct kube *k = s->k;
	char path[2 * LIMIT_URL + 1024], url[2 * LIMIT_URL + 2048], login[KUBE_TOKEN_MAX + 32];
	struct http_request req = {
		.method = "GET", .connect_ms = k->l.retry_timeout_ms, .fresh = true
	};
	if (!str_format(path, sizeof(path),
		    "/%s?labelSelector=%s&watch=true&allowWatchBookmarks=true&resourceVersion=%s",
		    s->kind, k->set.selector, s->version) ||
		!kube_http(k, path, k->server, url, sizeof(url), &req)) {
		lost(s, "URL is too long", clock_boot_ms());
		return;
	}
	if (k->access.token[0] != '\0' &&
		str_format(login, sizeof(login), "Authorization: Bearer %s", k->access.token))
		req.headers[0] = login;
	buf_reset(&s->buf);
	s->began_ms = s->heard_ms = clock_boot_ms();
	s->http = http_send(k->http, &req, on_end, on_chunk, s);
}

/* ---- list ---- */

struct asked {
	struct kube_stream *s;
	uint64_t changes;
	int64_t at_ms;
};

static void on_list(struct kube *k, const struct kube_said *said, void *arg)
{
	struct asked a = *(struct asked *)arg;
	struct kube_stream *s = a.s;
	free(arg);
	s->listing = false;
	if (k->l.view.fn == NULL || k->l.closing)
		return;
	const char *version = json_path_str(said->body, "metadata.resourceVersion");
	if (said->status != 200 || version == NULL ||
		!str_copy(s->version, sizeof(s->version), version)) {
		if (said->retry_after_ms != 0)
			(void)back_off(s, said->retry_after_ms);
		lost(s, said->text, a.at_ms);
		return;
	}
	if (!kube_learn_list(k, is_pods(s), said->body, a.changes, true)) {
		list(s); /* written upon meanwhile: which of both is newer is not known */
		return;
	}
	if (s->failed)
		log_info("kubernetes: %s can be read again", s->kind);
	s->failed = false;
	s->ready = true;
	if (k->streams[0].ready && k->streams[1].ready)
		k->blind_ms = 0;
	open_stream(s);
	for (unsigned i = 0; i < KUBE_KINDS && k->set.use_endpoints && !is_pods(s); i++)
		if (k->kinds[i].doc != NULL)
			kube_service(k, (enum kube_slot)i);
	kube_show(k);
}

static void list(struct kube_stream *s)
{
	struct kube *k = s->k;
	char path[LIMIT_URL + 1024];
	if (s->listing || s->http != NULL || k->l.view.fn == NULL)
		return;
	if (!str_format(path, sizeof(path), "/%s?labelSelector=%s", s->kind, k->set.selector)) {
		lost(s, "URL is too long", clock_boot_ms());
		return;
	}
	struct asked *a = malloc(sizeof(*a));
	if (a == NULL) {
		lost(s, "no memory", clock_boot_ms());
		return;
	}
	*a = (struct asked){ s, k->changes, clock_boot_ms() };
	s->listing = true;
	kube_call(k, &(struct kube_request){ .method = "GET",
			     .path = path,
			     .deadline_ms = clock_boot_ms() + k->l.retry_timeout_ms,
			     .fn = on_list,
			     .arg = a });
}

/* ---- is the watch alive? ---- */

static bool is_behind(const struct kube *k, bool pods, int64_t now_ms)
{
	for (unsigned i = 0; i < (pods ? k->pod_count : KUBE_KINDS); i++) {
		const struct kube_object *o = pods ? &k->pods[i] : &k->kinds[i];
		if (o->awaited_ms != 0 && now_ms - o->awaited_ms > BEHIND_MS)
			return true;
	}
	return false;
}

static void on_looked(struct kube *k, const struct kube_said *said, void *arg)
{
	int64_t asked_ms = k->look_ms;
	(void)arg;
	k->look_ms = 0;
	if (k->l.view.fn == NULL || k->l.closing)
		return;
	if (said->status != 200 && said->status != 404) {
		struct kube_stream *s = &k->streams[0];
		if (s->http != NULL)
			http_cancel(s->http);
		s->http = NULL;
		if (!s->listing)
			lost(s, said->text, asked_ms);
		return;
	}
	k->looked_ms = asked_ms;
	/* News that the watch does not bring soon show that it is behind. */
	if (kube_learn(k, KUBE_LEADER, k->kinds[KUBE_LEADER].name,
		    said->status == 200 ? said->body : NULL, k->look_changes))
		kube_show(k);
}

/* The record of a leader changes all the time. One that stands still for half of its
 * ttl has a leader in trouble, or the watch or its server is dead. */
static void look_at_leader(struct kube *k, int64_t now_ms)
{
	char path[KUBE_NAME + 32];
	const struct kube_object *o = &k->kinds[KUBE_LEADER];
	int64_t last_ms = k->record.since_ms > k->streams[0].heard_ms ? k->record.since_ms
								      : k->streams[0].heard_ms;
	last_ms = last_ms > k->looked_ms ? last_ms : k->looked_ms;
	if (k->look_ms != 0 || !k->streams[0].ready || now_ms - last_ms < k->l.ttl_ms / 2 ||
		!str_format(path, sizeof(path), "/%s/%s", k->streams[0].kind, o->name))
		return;
	k->look_ms = now_ms;
	k->look_changes = k->changes;
	kube_call(k, &(struct kube_request){ .method = "GET",
			     .path = path,
			     .deadline_ms = now_ms + k->l.retry_timeout_ms,
			     .fresh = true,
			     .fn = on_looked });
}

static void on_look(struct loop *l, void *arg)
{
	struct kube *k = arg;
	int64_t now_ms = clock_boot_ms();
	for (unsigned i = 0; i < 2; i++) {
		struct kube_stream *s = &k->streams[i];
		if (s->http == NULL)
			continue;
		if (is_behind(k, i == 1, now_ms))
			renew(s, "it has missed a change");
		else if (now_ms - s->heard_ms > SILENT_MS)
			renew(s, "it has received no events for too long");
	}
	look_at_leader(k, now_ms);
	kube_servers_ask(k, now_ms);
	loop_timer_set(l, &k->look_timer, now_ms + k->l.ttl_ms / 6, on_look, k);
}

/* ---- life ---- */

void kube_watch_stop(struct kube *k)
{
	k->l.view.fn = NULL;
	k->l.view.current = false;
	loop_timer_stop(k->l.loop, &k->look_timer);
	loop_timer_stop(k->l.loop, &k->news_timer);
	for (unsigned i = 0; i < 2; i++) {
		struct kube_stream *s = &k->streams[i];
		loop_timer_stop(k->l.loop, &s->timer);
		if (s->http != NULL)
			http_cancel(s->http);
		s->http = NULL;
		s->ready = false;
	}
}

void kube_watch(struct dcs *d, dcs_watch_fn fn, void *arg)
{
	struct kube *k = (struct kube *)d;
	kube_watch_stop(k);
	k->l.view.fn = fn;
	k->l.view.arg = arg;
	if (fn == NULL)
		return;
	kube_servers_ask(k, clock_boot_ms());
	list(&k->streams[0]);
	list(&k->streams[1]);
	loop_timer_set(k->l.loop, &k->look_timer, clock_boot_ms() + k->l.ttl_ms / 6, on_look, k);
}
