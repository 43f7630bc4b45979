/* One request to the Kubernetes API: servers, token, budget, and which answers are none. Worker and
 * ctl. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/kubernetes/kubernetes.h"
#include "common/ext/json.h"

#define BACKOFF_FIRST_MS 100
#define BACKOFF_LAST_MS	 1000
#define ATTEMPT_MIN_MS	 1000
#define ATTEMPT_LEAST_MS 200 /* with less time left, a connection is not worth its keys */
#define SERVERS_LIST	 "/api/v1/namespaces/default/endpoints/kubernetes"
#define SERVERS_AGE_MS	 60000

struct kube_call {
	struct kube_call *next, **prev_next;
	struct kube *k;
	char method[8], path[LIMIT_URL + 1024];
	char *body;
	int64_t deadline_ms, sent_at_ms, backoff_ms;
	unsigned server, tried, tokens;
	bool fresh, before;
	kube_said_fn fn;
	void *arg;
	struct http_call *http;
	struct loop_timer timer;
	char last_error[240];
};

static void attempt(struct kube_call *c);

/* ---- servers ---- */

bool kube_http(struct kube *k, const char *path, unsigned server, char *url, size_t len,
	struct http_request *req)
{
	struct kube_access *a = &k->access;
	bool whole = str_starts(path, "/api");
	if (!str_format(url, len, "%s%s%s%s", a->server, whole ? "" : "/api/v1/namespaces/",
		    whole ? "" : k->set.namespace_, path))
		return false;
	req->url = url;
	req->tls = (struct http_tls){ .cacert = a->cacert,
		.cert = a->cert,
		.key = a->key,
		.verify = a->insecure ? HTTP_VERIFY_NONE : HTTP_VERIFY_FULL };
	req->user = a->user[0] != '\0' ? a->user : NULL;
	req->password = a->password;
	/* Where they are is asked through their service: all that are known may be gone. */
	bool direct = k->server_count > 0 && strcmp(path, SERVERS_LIST) != 0;
	req->connect_to = direct ? k->servers[server % k->server_count] : NULL;
	req->keepalive_ttl_ms = k->l.ttl_ms;
	req->keepalive_idle_ms = k->l.loop_wait_ms + k->l.retry_timeout_ms;
	return true;
}

/* The first port of theirs that speaks TLS. */
static void take_servers(struct kube *k, const json_t *body)
{
	const json_t *subset, *port, *address;
	size_t i, j;
	unsigned count = 0;
	json_array_foreach(json_object_get(body, "subsets"), i, subset)
	{
		json_int_t number = 0;
		json_array_foreach(json_object_get(subset, "ports"), j, port)
		{
			if (number == 0 && str_eq(json_path_str(port, "name"), "https"))
				number = json_path_int(port, "port");
		}
		json_array_foreach(json_object_get(subset, "addresses"), j, address)
		{
			const char *ip = json_path_str(address, "ip");
			const char *format =
				ip != NULL && strchr(ip, ':') != NULL ? "::[%s]:%lld" : "::%s:%lld";
			if (number != 0 && ip != NULL && count < KUBE_SERVERS_MAX &&
				str_format(k->servers[count], sizeof(k->servers[0]), format, ip,
					(long long)number))
				count++;
		}
	}
	/* Each member begins at another one. */
	if (count != k->server_count)
		k->server = count > 0 ? (unsigned)rng_below(&k->rng, count) : 0;
	k->server_count = count;
}

static void on_servers(struct kube *k, const struct kube_said *said, void *arg)
{
	(void)arg;
	k->servers_asked = false;
	if (said->status == 200) {
		take_servers(k, said->body);
	} else if (said->status == 403) {
		log_warning(
			"kubernetes.bypass_api_service: could not list the API servers, using their service: %s",
			said->text);
		k->bypass_refused = true;
		k->server_count = 0;
	}
}

void kube_servers_ask(struct kube *k, int64_t now_ms)
{
	if (!k->set.bypass || k->l.short_lived || k->bypass_refused || k->servers_asked ||
		(k->servers_ms != 0 && now_ms - k->servers_ms < SERVERS_AGE_MS))
		return;
	k->servers_ms = now_ms;
	k->servers_asked = true;
	kube_call(k, &(struct kube_request){ .method = "GET",
			     .path = SERVERS_LIST,
			     .deadline_ms = now_ms + k->l.retry_timeout_ms,
			     .fn = on_servers });
}

/* ---- calls ---- */

static void finish(struct kube_call *c, const struct kube_said *said)
{
	struct kube *k = c->k;
	struct kube_said own = *said;
	char text[sizeof(c->last_error)];
	kube_said_fn fn = c->fn;
	void *arg = c->arg;
	if (!str_copy_n(text, sizeof(text), own.text, sizeof(text) - 1))
		text[0] = '\0';
	own.text = text;
	own.before = c->before;
	own.sent_at_ms = c->sent_at_ms;
	http_cancel(c->http);
	loop_timer_stop(k->l.loop, &c->timer);
	*c->prev_next = c->next;
	if (c->next != NULL)
		c->next->prev_next = c->prev_next;
	free(c->body);
	free(c);
	fn(k, &own, arg);
}

void kube_calls_drop(struct kube *k)
{
	while (k->calls != NULL)
		finish(k->calls, &(struct kube_said){ .text = "closed" });
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	attempt(arg);
}

/* This attempt brought nothing: once more, at the next server, until the budget is used up. */
static void retry(struct kube_call *c, const char *why, int64_t pause_ms)
{
	struct kube *k = c->k;
	int64_t now_ms = clock_boot_ms();
	if (!str_copy_n(c->last_error, sizeof(c->last_error), why, sizeof(c->last_error) - 1))
		c->last_error[0] = '\0';
	int64_t asked_ms = pause_ms;
	c->server++;
	c->tried++;
	if (pause_ms == 0 && c->tried >= k->server_count) {
		pause_ms = c->backoff_ms + (int64_t)rng_below(&k->rng, 100);
		c->backoff_ms =
			c->backoff_ms * 2 < BACKOFF_LAST_MS ? c->backoff_ms * 2 : BACKOFF_LAST_MS;
	}
	if (now_ms + pause_ms + ATTEMPT_LEAST_MS >= c->deadline_ms) {
		k->servers_ms = 0;
		finish(c, &(struct kube_said){ .text = c->last_error, .retry_after_ms = asked_ms });
		return;
	}
	loop_timer_set(k->l.loop, &c->timer, now_ms + pause_ms, on_timer, c);
}

/* The server wants the same to be asked again, or did not come to it. */
static bool asks_again(const struct kube *k, long status)
{
	if (status == 500 || status == 503 || status == 504 || status == 429)
		return true;
	for (unsigned i = 0; i < k->set.code_count; i++) {
		if (k->set.codes[i] == status)
			return true;
	}
	return false;
}

int64_t kube_retry_after_ms(const struct http_reply *r)
{
	char text[16];
	int64_t s;
	bool there = http_header(r, "Retry-After", text, sizeof(text)) && str_to_i64(text, &s) &&
		     s > 0 && s < 3600;
	return there ? s * 1000 : 0;
}

/* What is asked is what was refused: "reading pods", "writing endpoints". */
static void name_it(const struct kube_call *c, char *out, size_t len)
{
	const char *path = str_starts(c->path, "/api") ? &SERVERS_LIST[27] : c->path;
	int n = (int)strcspn(path + 1, "/?");
	if (!str_format(out, len, "%s %.*s of Kubernetes",
		    strcmp(c->method, "GET") == 0 ? "reading" : "writing", n, path + 1))
		out[0] = '\0';
}

static void tell(struct kube_call *c, long status, const char *text)
{
	char what[100];
	const char *hint =
		status == 401 ? "the API server rejects this token or certificate"
		: status == 403
			? "the account lacks this permission: see docker/kubernetes/rbac.yaml"
			: NULL;
	name_it(c, what, sizeof(what));
	if (hint != NULL && !str_starts(c->path, "/api") && !str_starts(c->path, "/services"))
		trouble_begins(&c->k->troubles, what, text, hint, clock_boot_ms());
	else if (status < 400)
		trouble_ends(&c->k->troubles, what, clock_boot_ms());
}

/* A proxy may redirect, or return a page of its own: the API returns the object or list. */
static bool is_success(const struct kube_call *c, long status, const json_t *body)
{
	if (strcmp(c->method, "DELETE") == 0)
		return (status == 200 || status == 202) && json_path_str(body, "kind") != NULL;
	return (status == 200 || status == 201) &&
	       json_path_str(body, "metadata.resourceVersion") != NULL;
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct kube_call *c = arg;
	struct kube *k = c->k;
	char text[sizeof(c->last_error)];
	c->http = NULL;
	if (r->status == 0) {
		c->before |= !r->unsent;
		/* A short one says more of us than of the connections. */
		if (!c->fresh &&
			(!r->timed_out || clock_boot_ms() - c->sent_at_ms >= ATTEMPT_MIN_MS))
			http_unanswered(k->http, r);
		retry(c, r->text, 0);
		return;
	}
	json_auto_t *body = json_read(r->body, r->len, NULL);
	if (!str_format(text, sizeof(text), "HTTP %ld %.200s", r->status,
		    json_path_or_empty(body, "message")))
		text[0] = '\0';
	if (r->status < 400 && !is_success(c, r->status, body)) {
		(void)snprintf(text, sizeof(text),
			"HTTP %ld is not a response of the Kubernetes API", r->status);
		c->before = true;
		retry(c, text, kube_retry_after_ms(r));
		return;
	}
	tell(c, r->status, text);
	int64_t pause_ms = kube_retry_after_ms(r);
	if (r->status >= 300 && (asks_again(k, r->status) || pause_ms != 0)) {
		c->before |= r->status != 429;
		retry(c, text, pause_ms);
		return;
	}
	if (r->status == 401 && c->tokens++ < 2) {
		kube_access_token(&k->access, true, clock_boot_ms());
		retry(c, text, 0);
		return;
	}
	if (k->server_count > 0 && !c->fresh)
		k->server = c->server % k->server_count;
	finish(c, &(struct kube_said){
			  .status = r->status, .body = body, .text = r->status < 300 ? "" : text });
}

static int64_t share_ms(const struct kube *k, int64_t left_ms, bool one_try)
{
	unsigned tries = one_try ? 1 : 2;
	int64_t share = left_ms / (k->server_count > tries ? k->server_count : tries);
	share = share > ATTEMPT_MIN_MS ? share : ATTEMPT_MIN_MS;
	return share < left_ms ? share : left_ms;
}

static void attempt(struct kube_call *c)
{
	struct kube *k = c->k;
	int64_t now_ms = clock_boot_ms(), left_ms = c->deadline_ms - now_ms;
	char url[2 * LIMIT_URL + 1024], login[KUBE_TOKEN_MAX + 32];
	struct http_request req = { .method = c->method,
		.body = c->body,
		.body_len = c->body != NULL ? strlen(c->body) : 0,
		.content_type = strcmp(c->method, "PATCH") == 0
					? "application/strategic-merge-patch+json"
					: "application/json",
		.fresh = c->fresh,
		.once = strcmp(c->method, "GET") != 0 };
	if (left_ms <= 0) {
		finish(c, &(struct kube_said){ .text = c->last_error[0] != '\0' ? c->last_error
										: "no time left" });
		return;
	}
	if (!kube_http(k, c->path, c->server, url, sizeof(url), &req)) {
		finish(c, &(struct kube_said){ .status = 414, .text = "URL is too long" });
		return;
	}
	kube_access_token(&k->access, false, now_ms);
	if (k->access.token[0] != '\0' &&
		str_format(login, sizeof(login), "Authorization: Bearer %s", k->access.token))
		req.headers[0] = login;
	bool patient = http_needs_patience(k->http, url);
	req.deadline_ms = now_ms + share_ms(k, left_ms, patient);
	req.connect_ms = patient ? req.deadline_ms - now_ms : 0;
	c->sent_at_ms = now_ms;
	c->http = http_send(k->http, &req, on_reply, NULL, c);
}

void kube_call(struct kube *k, const struct kube_request *req)
{
	struct kube_call *c = calloc(1, sizeof(*c));
	INVARIANT(c != NULL);
	c->k = k;
	bool fits = str_copy(c->method, sizeof(c->method), req->method) &&
		    str_copy(c->path, sizeof(c->path), req->path);
	INVARIANT(fits);
	c->body = req->body != NULL ? json_compact(req->body) : NULL;
	json_decref(req->body);
	c->deadline_ms = req->deadline_ms;
	c->backoff_ms = BACKOFF_FIRST_MS;
	c->fresh = req->fresh;
	c->server = k->server + (req->fresh ? 1 : 0);
	c->fn = req->fn;
	c->arg = req->arg;
	c->next = k->calls;
	if (c->next != NULL)
		c->next->prev_next = &c->next;
	c->prev_next = &k->calls;
	k->calls = c;
	/* From the loop: nobody is called back from within his own request. */
	loop_timer_set(k->l.loop, &c->timer, clock_boot_ms(), on_timer, c);
}
