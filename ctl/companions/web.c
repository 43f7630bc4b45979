/* One HTTP request at a time. See web.h. */
#include "ctl/companions/web.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/wait.h"

struct call {
	struct web_answer *out;
	bool done;
};

enum err_code web_open(struct web *w, struct err *err)
{
	/* A server that hangs up is told by the answer. */
	(void)signal(SIGPIPE, SIG_IGN);
	loop_init(&w->loop);
	return http_new(&w->http, &w->loop, err);
}

void web_done(struct web *w)
{
	http_free(w->http);
	w->http = NULL;
	loop_done(&w->loop);
}

static void on_reply(const struct http_reply *r, void *arg)
{
	struct call *call = arg;
	struct web_answer *out = call->out;
	out->status = r->status;
	out->unsent = r->unsent;
	out->timed_out = r->timed_out;
	(void)snprintf(out->why, sizeof(out->why), "%s", r->text);
	if (r->status != 0)
		buf_add(&out->body, r->body, r->len);
	call->done = true;
}

void web_call(struct web *w, struct http_request *req, int64_t wait_ms, struct web_answer *out)
{
	struct call call = { .out = out };
	struct err err = ERR_INIT;
	web_answer_done(out);
	req->deadline_ms = clock_boot_ms() + wait_ms;
	req->reply_max = WEB_ANSWER_MAX;
	struct http_call *sent = http_send(w->http, req, on_reply, NULL, &call);
	if (wait_in_loop(&w->loop, &call.done, WAIT_FOREVER, &err) != ERR_OK) {
		http_cancel(sent);
		(void)snprintf(out->why, sizeof(out->why), "%s", err.text);
	}
}

void web_answer_done(struct web_answer *a)
{
	buf_done(&a->body);
	*a = (struct web_answer){ .body = BUF_INIT(WEB_ANSWER_MAX) };
}

bool web_join(const char *base, const char *path, char *out, size_t out_len)
{
	const char *host = strstr(base, "://");
	if (host == NULL || (!str_starts(base, "http://") && !str_starts(base, "https://")))
		return false;
	host += 3;
	int scheme_len = (int)(host - base);
	size_t host_len = strcspn(host, "/?#");
	const char *rest = host + host_len;
	const char *login = memrchr(host, '@', host_len);
	if (login != NULL)
		host = login + 1;
	host_len = (size_t)(rest - host);
	size_t dir_len = strcspn(rest, "?#");
	while (dir_len > 0 && rest[dir_len - 1] != '/')
		dir_len--;
	return host_len > 0 &&
	       str_format(out, out_len, "%.*s%.*s%.*s%s%s", scheme_len, base, (int)host_len, host,
		       (int)dir_len, rest, dir_len == 0 ? "/" : "", path);
}
