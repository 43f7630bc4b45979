/* See dcs_script.h. The functions of common/ext/http.h that send are replaced here.
 *
 * What must hold: every operation ends exactly once, and every snapshot passes cluster_check. */
#include "tests/fuzz/lib/dcs_script.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/dcs.h"
#include "common/ext/http.h"
#include "common/ext/json.h"
#include "tests/fuzz/lib/cluster_check.h"

#define LINES_MAX	  64
#define CALLS_MAX	  1024
#define WAIT_MAX_MS	  60000
#define TURNS_EACH_LINE	  3 /* a callback may set a timer that is due at once */
#define HEADERS_MAX_BYTES (1 << 18)

struct fake_call {
	char request[256]; /* method and URL */
	bool open;
	int64_t deadline_ms;
	http_done_fn done;
	http_chunk_fn chunk;
	void *arg;
};

static struct {
	struct loop loop;
	struct dcs *dcs;
	struct fake_call calls[CALLS_MAX];
	unsigned call_count;
	bool running[LINES_MAX]; /* the operation that a line has submitted */
	struct buf headers;	 /* of the line that is being delivered */
	int64_t leader_version;
} run;

/* ---- the HTTP client ---- */

struct http_call *http_send(struct http *h, const struct http_request *req, http_done_fn done,
	http_chunk_fn chunk, void *arg)
{
	(void)h;
	INVARIANT(run.call_count < CALLS_MAX);
	struct fake_call *c = &run.calls[run.call_count++];
	*c = (struct fake_call){ .open = true,
		.deadline_ms = req->deadline_ms,
		.done = done,
		.chunk = chunk,
		.arg = arg };
	snprintf(c->request, sizeof(c->request), "%s %s", req->method, req->url);
	log_debug("request: %s %.*s", c->request, (int)req->body_len,
		req->body != NULL ? req->body : "");
	return (struct http_call *)c;
}

/* The real client frees a call when it ends, so only an open call may be cancelled. */
void http_cancel(struct http_call *call)
{
	struct fake_call *c = (struct fake_call *)call;
	if (c == NULL)
		return;
	INVARIANT(c->open);
	c->open = false;
}

bool http_stream_header(const struct http_call *c, const char *name, char *out, size_t len)
{
	(void)c;
	return http_header(
		&(struct http_reply){ .headers = buf_str(&run.headers) }, name, out, len);
}

void http_unanswered(struct http *h, const struct http_reply *r)
{
	(void)h, (void)r;
}

bool http_needs_patience(const struct http *h, const char *url)
{
	(void)h, (void)url;
	return false;
}

/* ---- the server ---- */

static void respond(struct fake_call *c, long status, const char *body)
{
	struct http_reply r = { .status = status,
		.text = status == 0 ? "Connection reset by peer" : "",
		.timed_out = status == 0 && c->deadline_ms != 0 && sandbox_now_ms >= c->deadline_ms,
		.body = status == 0 ? "" : body,
		.len = status == 0 ? 0 : strlen(body),
		.headers = status == 0 ? "" : buf_str(&run.headers) };
	c->done(&r, c->arg);
	c->open = false;
}

static void stream(struct fake_call *c, const char *line)
{
	bool goes_on = c->chunk(line, strlen(line), c->arg) && c->open && c->chunk("\n", 1, c->arg);
	if (!goes_on && c->open)
		respond(c, 0, "");
}

static void deliver(const char *command, char *fields)
{
	const char *request = strsep(&fields, "\t"), *body = "";
	struct fake_call *c = run.calls, *end = run.calls + run.call_count;
	int64_t status;
	buf_reset(&run.headers);
	while (fields != NULL) {
		body = strsep(&fields, "\t");
		if (fields != NULL)
			buf_addf(&run.headers, "%s\r\n", body);
	}
	while (c < end && !(c->open && strstr(c->request, request) != NULL))
		c++;
	if (c == end)
		log_debug("no open request matches: %s", request);
	else if (str_eq(command, "stream") && c->chunk != NULL)
		stream(c, body);
	else if (str_to_i64(command, &status) && (status == 0 || (status >= 200 && status <= 999)))
		respond(c, (long)status, body);
}

static void pass_time(const char *length)
{
	int64_t ms;
	if (!str_to_i64(length, &ms) || ms < 0 || ms > WAIT_MAX_MS)
		return;
	sandbox_now_ms += ms;
	for (unsigned i = 0, count = run.call_count; i < count; i++) {
		struct fake_call *c = &run.calls[i];
		if (c->open && c->deadline_ms != 0 && c->deadline_ms <= sandbox_now_ms)
			respond(c, 0, "");
	}
}

/* ---- the owner of the backend ---- */

static void take_cluster(struct cluster *c)
{
	if (c == NULL)
		return;
	cluster_check(c);
	log_debug("snapshot: leader=%s members=%u", c->leader, c->member_count);
	run.leader_version = c->leader_version;
	cluster_free(c);
}

static void on_watch(const struct dcs_watch_event *ev, void *arg)
{
	(void)arg;
	take_cluster(ev->cluster);
}

static void on_done(const struct dcs_event *ev, void *arg)
{
	bool *running = arg;
	INVARIANT(*running && FUZZ_TERMINATED(ev->text));
	INVARIANT((ev->cluster != NULL) == (ev->kind == DCS_READ && ev->outcome == DCS_OK));
	*running = false;
	log_debug("done: %s outcome=%d %s", dcs_op_name(ev->kind), ev->outcome, ev->text);
	take_cluster(ev->cluster);
}

static void submit(const char *name, bool *running)
{
	struct dcs_op op = { .value = "{}" };
	while (op.kind < DCS_OP_COUNT && !str_eq(dcs_op_name(op.kind), name))
		op.kind++;
	if (op.kind == DCS_OP_COUNT)
		return;
	if (op.kind == DCS_ADOPT)
		op.when = dcs_at(run.leader_version);
	*running = true;
	dcs_submit(run.dcs, &op, on_done, running);
}

static void run_line(char *line, unsigned number)
{
	const char *command = strsep(&line, " ");
	if (line == NULL)
		return;
	if (str_eq(command, "submit"))
		submit(line, &run.running[number]);
	else if (str_eq(command, "wait"))
		pass_time(line);
	else
		deliver(command, line);
}

static void turn(void)
{
	struct err err = ERR_INIT;
	for (unsigned i = 0; i < TURNS_EACH_LINE; i++)
		INVARIANT(loop_turn(&run.loop, 0, &err) == ERR_OK);
}

void dcs_script_run(const char *backend, const char *section, const char *script)
{
	struct err err = ERR_INIT;
	json_auto_t *settings = json_read(section, strlen(section), &err);
	AUTO_FREE char *copy = strdup(script);
	char *rest = copy;
	struct dcs_config cfg = { .section = settings,
		.name = "n1",
		.scope = "s",
		.namespace_ = "/service/",
		.ttl_ms = 30000,
		.loop_wait_ms = 10000,
		.retry_timeout_ms = 10000,
		.citus_group = -1 };
	run.call_count = 0;
	run.leader_version = 0;
	run.headers = (struct buf)BUF_INIT(HEADERS_MAX_BYTES);
	loop_init(&run.loop);
	INVARIANT(str_copy(cfg.backend, sizeof(cfg.backend), backend));
	INVARIANT(dcs_open(&run.dcs, &cfg, &run.loop, NULL, &err) == ERR_OK);
	dcs_watch(run.dcs, on_watch, NULL);
	turn();
	for (unsigned i = 0; i < LINES_MAX && rest != NULL; i++) {
		run_line(strsep(&rest, "\n"), i);
		turn();
	}
	dcs_close(run.dcs);
	for (unsigned i = 0; i < LINES_MAX; i++)
		INVARIANT(!run.running[i]);
	loop_done(&run.loop);
	buf_done(&run.headers);
	/* A pointer that stays here would hide a leak. */
	memset(run.calls, 0, run.call_count * sizeof(run.calls[0]));
	run.dcs = NULL;
}
