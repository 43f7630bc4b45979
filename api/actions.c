/* Commands: checked here against the page, handed to the worker, answered when it answers. Api
 * process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "api/access.h"
#include "api/api.h"
#include "api/validate_body.h"
#include "common/core/ipc/api_contract.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/ext/json.h"
#include "common/status/intent.h"
#include "common/status/reply_code.h"

static const char gone[] = "the worker exited before it responded; the outcome is unknown";
static const char late[] = "timed out; the operation may still be in progress";

/* ---- waiting for the worker ---- */

static void on_timer(struct loop *l, void *arg);

static void arm(struct api *a)
{
	int64_t at_ms = 0;
	for (unsigned i = 0; i < API_PENDING; i++) {
		if (a->pending.rows[i].id != 0 &&
			(at_ms == 0 || a->pending.rows[i].deadline_ms < at_ms))
			at_ms = a->pending.rows[i].deadline_ms;
	}
	if (at_ms != 0)
		loop_timer_set(&a->loop, &a->pending.timer, at_ms, on_timer, a);
	else
		loop_timer_stop(&a->loop, &a->pending.timer);
}

static void on_timer(struct loop *l, void *arg)
{
	struct api *a = arg;
	int64_t now_ms = clock_boot_ms();
	(void)l;
	for (unsigned i = 0; i < API_PENDING; i++) {
		if (a->pending.rows[i].id == 0 || a->pending.rows[i].deadline_ms > now_ms)
			continue;
		a->pending.rows[i].id = 0;
		reply_text(a->pending.rows[i].request, 503, late);
	}
	arm(a);
}

void action_worker_gone(struct api *a)
{
	for (unsigned i = 0; i < API_PENDING; i++) {
		if (a->pending.rows[i].id == 0)
			continue;
		a->pending.rows[i].id = 0;
		reply_text(a->pending.rows[i].request, 503, gone);
	}
	arm(a);
}

void action_forget(struct request *r)
{
	for (unsigned i = 0; i < API_PENDING; i++) {
		if (r->id != 0 && r->api->pending.rows[i].id == r->id)
			r->api->pending.rows[i].id = 0;
	}
}

/* The holder of the virtual IP sends its request up to twice a second. */
static enum log_level log_level_of(const struct request *r)
{
	return r->route->action == API_VIP_CLIENTS ? LOG_DEBUG : LOG_INFO;
}

static void forward(struct request *r, const char *tail, size_t len)
{
	struct api *a = r->api;
	struct err err = ERR_INIT;
	unsigned i = 0;
	while (i < API_PENDING && a->pending.rows[i].id != 0)
		i++;
	if (i == API_PENDING) {
		reply_text(r, 503, "too many requests are in progress");
		return;
	}
	uint64_t id = ++a->next_id;
	int64_t deadline_ms = clock_boot_ms() + r->route->answer_ms;
	enum err_code rc = link_ask(a, r->route->action, id, deadline_ms, tail, len, &err);
	if (rc != ERR_OK) {
		reply_text(r, 503,
			rc == ERR_CLOSED ? "the worker is not running"
					 : "the worker does not respond");
		return;
	}
	log_line(log_level_of(r), "request verb=%s path=%s id=%llu", r->verb, r->path,
		(unsigned long long)id);
	if (r->session != 0)
		log_info("web page: a browser sent the request id=%llu login=%llu",
			(unsigned long long)id, (unsigned long long)r->session);
	r->id = id;
	a->pending.rows[i].id = id;
	a->pending.rows[i].deadline_ms = deadline_ms;
	a->pending.rows[i].request = r;
	request_wait(r);
	arm(a);
}

static bool text_ok(const struct ipc_msg *m)
{
	return m->tail_len == 0 || memchr(m->tail, '\0', m->tail_len) == NULL;
}

/* 200 without a body after PATCH and PUT: the new document is on the page. */
static void answer_from_page(struct request *r)
{
	view_refresh(&r->api->view);
	const json_t *v = view_doc(&r->api->view, DOC_CONFIG);
	reply_json(r, 200, v != NULL ? json_incref((json_t *)v) : json_object());
}

/* Patroni's clients rely on the status and the body, so warnings go into headers. Few and short
 * ones, because a proxy may allow only 4 kB for all headers. */
static void answer_config(struct request *r, const char *text, size_t len)
{
	const char *last = memrchr(text, '\n', len), *document = last != NULL ? last + 1 : text;
	reply_doc(r, 200, document, len - (size_t)(document - text),
		(struct reply_extra){ .lsn = -1, .json = true });
	for (unsigned count = 0; text < document && count < API_WARNINGS_MAX; count++) {
		char value[320] = "";
		for (size_t n = 0; *text != '\n'; text++) {
			if (n + 1 < sizeof(value))
				value[n++] = *text >= ' ' && *text <= '~' ? *text : '?';
		}
		text++;
		if (MHD_add_response_header(r->response, "Pgregent-Warning", value) != MHD_YES)
			log_warning("could not add a warning to the response: %s", value);
	}
}

static void answer_request(struct request *r, const struct ipc_msg *m)
{
	const struct msg_api_answer *head = m->payload;
	bool config = r->route->action == API_CONFIG_PATCH || r->route->action == API_CONFIG_PUT;
	if (head->status < 200 || head->status > 599 || !text_ok(m)) {
		reply_text(r, 500, "malformed response from the worker");
		return;
	}
	log_line(log_level_of(r), "answer status=%u id=%llu", head->status,
		(unsigned long long)m->id);
	if (config && head->status == 200 && r->session != 0) {
		reply_json(r, 200, json_object()); /* A session does not open GET /config either. */
		return;
	}
	if (config && head->status == 200 && m->tail_len == 0) {
		answer_from_page(r);
		return;
	}
	if (config && head->status == 200 && head->content == API_JSON) {
		answer_config(r, m->tail, m->tail_len);
		return;
	}
	if (head->content == API_PAGE) {
		AUTO(buf) text = BUF_INIT(LIMIT_API_ANSWER);
		buf_add(&text, m->tail != NULL ? m->tail : "", m->tail_len);
		reply_page(r, head->status, buf_str(&text));
		return;
	}
	reply_doc(r, head->status, m->tail != NULL ? m->tail : "", m->tail_len,
		(struct reply_extra){ .lsn = r->route->action == API_FAILSAFE && head->status == 200
						     ? head->lsn
						     : -1,
			.json = head->content == API_JSON });
	if (head->status >= 400)
		reply_header(r, REPLY_CODE_HEADER,
			reply_code_name(head->lsn > 0 ? (enum reply_code)head->lsn : REPLY_OTHER));
}

void action_answer(struct api *a, const struct ipc_msg *m)
{
	for (unsigned i = 0; i < API_PENDING; i++) {
		if (a->pending.rows[i].id == 0 || a->pending.rows[i].id != m->id)
			continue;
		a->pending.rows[i].id = 0;
		struct request *r = a->pending.rows[i].request;
		answer_request(r, m);
		if (r->warning != NULL && r->status < 300)
			reply_header(r, "Pgregent-Warning", r->warning);
		arm(a);
		return;
	}
	/* A client that has left: nobody waits any more. */
}

/* ---- checks ---- */

/* The checks that a store read would precede in Patroni. True: passed. */
static void check(struct request *r, const json_t *body, struct verdict *v)
{
	struct view *w = &r->api->view;
	const json_t *cluster = view_cluster(w, clock_boot_ms());
	struct validate_env env = { .now_wall_us = clock_wall_us(),
		.paused = view_get(w, WRK_PAUSED) != 0,
		.sync = view_sync_mode(w),
		.cluster = cluster };
	switch (r->route->action) {
	case API_SWITCHOVER:
	case API_FAILOVER:
		if (cluster == NULL) {
			v->status = 503;
			snprintf(v->text, sizeof(v->text),
				"the cluster state cannot be read from the DCS");
		} else {
			validate_switchover(body, r->route->action == API_FAILOVER, &env, v);
		}
		break;
	case API_RESTART: validate_restart(body, &env, v); break;
	case API_REINITIALIZE: validate_reinitialize(body, v); break;
	case API_FAILSAFE: validate_failsafe(body, v); break;
	default: v->forward = json_incref((json_t *)body); break;
	}
	if (v->status == 0 && r->route->action == API_FAILSAFE &&
		view_get(w, WRK_STATE) == PG_STATE_RUNNING &&
		view_get(w, WRK_ROLE) == PG_ROLE_PRIMARY) {
		v->status = 500;
		snprintf(v->text, sizeof(v->text), "Running as a leader");
	}
}

/* The worker refuses what the table of operations refuses. Its warnings go into a header. */
static void note_warning(struct request *r, const json_t *body)
{
	struct operations ops;
	struct ruling ruling;
	operations_decode(
		json_object_get(view_cluster(&r->api->view, clock_boot_ms()), "operations"), &ops);
	operations_allow(&ops,
		intent_of_request(r->route->action, body, r->api->settings.name, &ops), &ruling);
	r->warning = ruling.kind == RULING_WARNED ? strdup(ruling.text) : NULL;
	for (char *c = r->warning; c != NULL && *c != '\0'; c++)
		*c = *c >= ' ' && *c <= '~' ? *c : '?';
}

static void refuse(struct request *r, const struct verdict *v)
{
	if (v->page)
		reply_page(r, v->status != 0 ? v->status : 500, v->text);
	else
		reply_text(r, v->status != 0 ? v->status : 500, v->text);
}

void action_start(struct request *r)
{
	struct verdict v = { 0 };
	json_auto_t *body = NULL;
	if (r->route->action == API_FAILSAFE && view_get(&r->api->view, WRK_FAILSAFE_MODE) == 0) {
		reply_page(r, 502, "failsafe_mode is off");
		return;
	}
	if (r->route->body == BODY_IGNORED) {
		note_warning(r, NULL);
		forward(r, NULL, 0);
		return;
	}
	if (r->body.failed) {
		reply_text(r, 500, "no memory");
		return;
	}
	/* A body that was not read may hold a condition: it is not the same as none. */
	bool optional = r->route->body == BODY_OPTIONAL && !r->unsized;
	if (!validate_object(buf_str(&r->body), r->body.len, r->has_length, optional, &body, &v)) {
		refuse(r, &v);
		return;
	}
	if (!access_allows_body(r, body)) {
		reply_text(r, 403, "a login of the web page may change no setting but pause");
		return;
	}
	check(r, body, &v);
	if (v.status != 0) {
		json_decref(v.forward);
		refuse(r, &v);
		return;
	}
	note_warning(r, v.forward);
	AUTO_FREE char *tail = v.forward != NULL ? json_compact(v.forward) : NULL;
	json_decref(v.forward);
	if (tail == NULL)
		reply_text(r, 500, "no memory");
	else
		forward(r, tail, strlen(tail));
}
