/* REST calls to members and to the agent of this node. Part of pgregentctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/access/root.h"
#include "ctl/access/view.h"
#include "ctl/terminal/fail.h"

/* A member that is frozen must not hold us before it has taken the connection. */
#define CONNECT_MS 5000
#define GONE_MS	   30000
#define TRIES	   3

struct call {
	struct answer *out;
	bool done, connected;
};

void answer_take(struct answer *out, const struct http_reply *r)
{
	char code[48];
	out->status = r->status;
	free(out->body);
	out->body =
		r->status != 0 ? strndup(r->body != NULL ? r->body : "", r->len) : strdup(r->text);
	out->code = REPLY_OTHER;
	if (r->status >= 400)
		out->code = reply_code_of(
			http_header(r, REPLY_CODE_HEADER, code, sizeof(code)) ? code : NULL,
			out->body);
	out->reached = r->status != 0 || r->timed_out || !r->unsent;
	out->wall_us = clock_wall_us();
}

json_t *answer_json(const struct answer *a)
{
	return a->status != 0 ? json_read_str(a->body) : NULL;
}

json_t *answer_json_ok(const struct answer *a)
{
	return a->status == 200 ? json_read_str(a->body) : NULL;
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct call *call = arg;
	answer_take(call->out, r);
	call->connected = call->out->reached;
	call->done = true;
}

/* What it takes to reach another member. A group counts as a whole: a key is of no use with another
 * one's certificate. */
static const struct {
	int group;
	const char *section, *key;
} access_keys[] = { { 0, "ctl", "authentication" }, { 0, "restapi", "authentication" },
	{ 1, "ctl", "certfile" }, { 1, "ctl", "keyfile" }, { 1, "ctl", "keyfile_password" },
	{ 2, "ctl", "cacert" }, { 2, "restapi", "cafile" }, { 3, "ctl", "insecure" } };

/* A login without a name is none. */
static bool is_set(const json_t *value)
{
	return json_is_object(value) ? json_path_text(value, "username") != NULL
				     : json_truthy(value);
}

static bool has_group(const json_t *tree, int group)
{
	for (size_t i = 0; i < ARRAY_LEN(access_keys); i++)
		if (access_keys[i].group == group &&
			is_set(json_object_get(
				json_object_get(tree, access_keys[i].section), access_keys[i].key)))
			return true;
	return false;
}

void access_fill(json_t *own, const json_t *agent)
{
	bool keep[4];
	for (int group = 0; group < (int)ARRAY_LEN(keep); group++)
		keep[group] = has_group(own, group);
	for (size_t i = 0; i < ARRAY_LEN(access_keys); i++) {
		const char *section = access_keys[i].section, *key = access_keys[i].key;
		json_t *value = json_object_get(json_object_get(agent, section), key);
		if (keep[access_keys[i].group] || value == NULL)
			continue;
		(void)json_object_set(json_map_at(own, section), key, value);
	}
}

/* The agent keeps the configuration that is in effect next to its socket. */
json_t *agent_configuration(const struct ctl *c)
{
	struct err err = ERR_INIT;
	struct local_config agent = { 0 };
	char dir[LIMIT_PATH];
	const char *slash = strrchr(c->socket, '/');
	if (slash == NULL || !str_copy_n(dir, sizeof(dir), c->socket, (size_t)(slash - c->socket)))
		return NULL;
	json_t *tree = local_restore(&agent, dir, &err) == ERR_OK ? json_incref(agent.tree) : NULL;
	local_done(&agent);
	if (tree != NULL)
		root_trust_names(false);
	return tree;
}

/* Without a configuration the other members are reached as the agent of this node reaches them. Its
 * settings are for its own user alone; of a release that did not leave them there are none. */
static void take_access(struct ctl *c)
{
	json_auto_t *agent = c->access_taken ? NULL : agent_configuration(c);
	if (agent == NULL)
		return;
	c->access_taken = true;
	access_fill(c->tree, agent);
}

static const char *setting(const struct ctl *c, const char *path)
{
	return json_path_text(c->tree, path);
}

static void fill_tls(const struct ctl *c, struct http_tls *tls)
{
	tls->cacert = setting(c, "ctl.cacert");
	if (tls->cacert == NULL)
		tls->cacert = setting(c, "restapi.cafile");
	tls->cert = setting(c, "ctl.certfile");
	tls->key = setting(c, "ctl.keyfile");
	tls->key_password = setting(c, "ctl.keyfile_password");
	bool insecure = c->insecure || json_truthy(json_path(c->tree, "ctl.insecure"));
	tls->verify = !insecure	  ? HTTP_VERIFY_FULL
		      : tls->cert ? HTTP_VERIFY_CHAIN
				  : HTTP_VERIFY_NONE;
}

static void fill_login(const struct ctl *c, struct http_request *req)
{
	const char *place = setting(c, "ctl.authentication.username") != NULL ? "ctl" : "restapi";
	char path[64];
	put_format(path, sizeof(path), "%s.authentication.username", place);
	req->user = setting(c, path);
	put_format(path, sizeof(path), "%s.authentication.password", place);
	req->password = setting(c, path);
}

static void send_one(struct ctl *c, struct http_request *req, struct call *call, int64_t wait_ms)
{
	struct err err = ERR_INIT;
	req->deadline_ms = wait_ms > 0 ? clock_boot_ms() + wait_ms : 0;
	call->done = false;
	(void)http_send(c->http, req, on_reply, NULL, call);
	if (wait_in_loop(&c->loop, &call->done, WAIT_FOREVER, &err) != ERR_OK)
		fail("%s", err.text);
}

/* The request borrows url and the configuration. */
static struct http_request request_for(
	struct ctl *c, const char *url, const char *unix_socket, const char *method)
{
	struct http_request req = { .method = method,
		.url = url,
		.unix_socket = unix_socket,
		.connect_ms = CONNECT_MS,
		.resolve_first = true,
		/* libcurl repeats whatever it sent on a connection that turns out to be closed. */
		.fresh = strcmp(method, "GET") != 0,
		/* Some answers take as long as a restart: a host that is gone is noticed. */
		.keepalive_ttl_ms = GONE_MS,
		.keepalive_idle_ms = GONE_MS / 3 };
	if (unix_socket == NULL) {
		if (!c->store)
			take_access(c);
		fill_tls(c, &req.tls);
		fill_login(c, &req);
	}
	return req;
}

static void perform(struct ctl *c, const char *url, const char *unix_socket, const char *method,
	const json_t *body, int64_t wait_ms, struct answer *out)
{
	*out = (struct answer){ 0 };
	struct call call = { .out = out };
	AUTO_FREE char *text = body != NULL ? json_python(body) : NULL;
	struct http_request req = request_for(c, url, unix_socket, method);
	req.body = text;
	req.body_len = text != NULL ? strlen(text) : 0;
	/* Only what never reached the server is sent again: a handover must not be asked for twice.
	 */
	for (int i = 0; i < TRIES && (i == 0 || (out->status == 0 && !call.connected)); i++)
		send_one(c, &req, &call, wait_ms);
}

json_t *rest_get_json(struct ctl *c, const json_t *member, const char *path, int64_t wait_ms)
{
	struct answer a;
	rest_call(c, member, "GET", path, NULL, wait_ms, &a);
	json_t *doc = answer_json_ok(&a);
	answer_done(&a);
	return doc;
}

void rest_call_url(struct ctl *c, const char *url, const char *method, const json_t *body,
	int64_t wait_ms, struct answer *out)
{
	perform(c, url, NULL, method, body, wait_ms, out);
}

struct destination {
	char url[LIMIT_URL * 2];
	const char *unix_socket;
};

/* False: the member has no address, which is then the answer. */
static bool find_destination(const struct ctl *c, const json_t *member, const char *path,
	struct destination *to, struct answer *out)
{
	to->unix_socket = NULL;
	if (member == NULL || (!c->store && str_eq(member_str(member, "name"), c->socket_member))) {
		put_format(to->url, sizeof(to->url), "http://127.0.0.1%s", path);
		to->unix_socket = c->socket;
		return true;
	}
	const char *api = member_str(member, "api_url"), *p = strstr(api, "://");
	if (p == NULL) {
		*out = (struct answer){ .body = strdup("the member has no api_url") };
		return false;
	}
	size_t len = (size_t)(p + 3 - api) + strcspn(p + 3, "/?#");
	if (!str_format(to->url, sizeof(to->url), "%.*s%s", (int)len, api, path))
		fail("The address %s is too long", api);
	return true;
}

void rest_call(struct ctl *c, const json_t *member, const char *method, const char *path,
	const json_t *body, int64_t wait_ms, struct answer *out)
{
	struct destination to;
	if (find_destination(c, member, path, &to, out))
		perform(c, to.url, to.unix_socket, method, body, wait_ms, out);
}

void rest_get_each(
	struct ctl *c, const json_t *members, const char *path, int64_t wait_ms, struct answer *out)
{
	rest_call_each(c, members, "GET", path, NULL, wait_ms, out);
}

void rest_call_each(struct ctl *c, const json_t *members, const char *method, const char *path,
	const json_t *body, int64_t wait_ms, struct answer *out)
{
	struct err err = ERR_INIT;
	AUTO_FREE char *text = body != NULL ? json_python(body) : NULL;
	size_t count = json_array_size(members);
	struct parallel {
		struct call call;
		struct destination to;
	} *calls = calloc(count + 1, sizeof(*calls));
	if (calls == NULL)
		fail("out of memory");
	for (size_t i = 0; i < count; i++) {
		struct parallel *p = &calls[i];
		out[i] = (struct answer){ 0 };
		p->call.out = &out[i];
		p->call.done =
			!find_destination(c, json_array_get(members, i), path, &p->to, &out[i]);
		if (p->call.done)
			continue;
		struct http_request req = request_for(c, p->to.url, p->to.unix_socket, method);
		req.body = text;
		req.body_len = text != NULL ? strlen(text) : 0;
		req.deadline_ms = wait_ms > 0 ? clock_boot_ms() + wait_ms : 0;
		(void)http_send(c->http, &req, on_reply, NULL, &p->call);
	}
	for (size_t i = 0; i < count; i++) {
		if (wait_in_loop(&c->loop, &calls[i].call.done, WAIT_FOREVER, &err) != ERR_OK)
			fail("%s", err.text);
	}
	free(calls);
}

struct http_call *rest_get_start(struct ctl *c, const json_t *member, const char *path,
	int64_t wait_ms, http_done_fn done, void *arg)
{
	struct destination to;
	struct answer none;
	if (!find_destination(c, member, path, &to, &none)) {
		answer_done(&none);
		return NULL;
	}
	struct http_request req = request_for(c, to.url, to.unix_socket, "GET");
	req.deadline_ms = clock_boot_ms() + wait_ms;
	return http_send(c->http, &req, done, NULL, arg);
}

struct http_call *rest_post_start(struct ctl *c, const json_t *member, const char *path,
	const json_t *body, int64_t wait_ms, http_done_fn done, void *arg)
{
	struct destination to;
	struct answer none;
	AUTO_FREE char *text = json_python(body);
	if (text == NULL)
		fail("out of memory");
	if (!find_destination(c, member, path, &to, &none)) {
		answer_done(&none);
		return NULL;
	}
	struct http_request req = request_for(c, to.url, to.unix_socket, "POST");
	req.body = text;
	req.body_len = strlen(text);
	req.deadline_ms = clock_boot_ms() + wait_ms;
	return http_send(c->http, &req, done, NULL, arg);
}

void answer_done(struct answer *a)
{
	free(a->body);
	a->body = NULL;
}
