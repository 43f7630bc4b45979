/* Questions over TLS to partners and to etcd. pgregent-store process. See node.h. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/node.h"

#define ANSWER_MAX (1024 * 1024)

static void on_answer(const struct http_reply *r, void *arg)
{
	struct ask *a = arg;
	a->call = NULL;
	a->done = true;
	a->status = r->status;
	a->timed_out = r->timed_out;
	/* Numbers of members need 64 bits without a sign, which only a real takes here; they are
	 * text where they are needed. */
	if (r->status != 0)
		a->answer = json_loadb(r->body, r->len, JSON_DECODE_INT_AS_REAL, NULL);
	if (r->status == 0 || !http_header(r, "X-Etcd-Cluster-ID", a->cluster, sizeof(a->cluster)))
		a->cluster[0] = '\0';
	const char *said = json_path_str(a->answer, "message");
	if (said == NULL)
		said = r->status == 0 ? r->text : "could not parse the response";
	if (!str_copy_n(a->why, sizeof(a->why), said, strnlen(said, sizeof(a->why) - 1)))
		a->why[0] = '\0';
}

void ask_all(struct node *n, struct ask *list, unsigned count, int64_t timeout_ms)
{
	char ca[LIMIT_PATH], crt[LIMIT_PATH], key[LIMIT_PATH];
	struct err err = ERR_INIT;
	if (!raft_file(&n->set, "ca.crt", ca, sizeof(ca)) ||
		!raft_file(&n->set, "client.crt", crt, sizeof(crt)) ||
		!raft_file(&n->set, "client.key", key, sizeof(key)))
		return; /* checked when they were written */
	/* A partner is asked on a connection of its own: etcd takes the place of who answers
	 * before. */
	for (unsigned i = 0; i < count; i++) {
		struct ask *a = &list[i];
		bool post = a->body != NULL && !a->get;
		/* Whoever has a certificate of this authority has the password: its name tells
		 * nothing more, and a partner may be known by another one here. */
		struct http_request req = { .method = post ? "POST" : "GET",
			.url = a->url,
			.body = a->body,
			.body_len = a->body != NULL ? strlen(a->body) : 0,
			.content_type = "application/json",
			.tls = { .cacert = ca,
				.cert = crt,
				.key = key,
				.verify = HTTP_VERIFY_CHAIN },
			.deadline_ms = clock_boot_ms() + timeout_ms,
			.connect_ms = timeout_ms,
			.fresh = !post || a->unix_socket != NULL,
			.unix_socket = a->unix_socket,
			.reply_max = ANSWER_MAX };
		a->call = http_send(n->http, &req, on_answer, NULL, a);
	}
	for (unsigned open = count; open > 0 && !n->stop && !managed_restart_due(n);) {
		alive_say(ALIVE_S);
		if (loop_turn(&n->loop, 200, &err) != ERR_OK)
			break;
		open = 0;
		for (unsigned i = 0; i < count; i++)
			open += !list[i].done;
	}
	for (unsigned i = 0; i < count; i++) {
		if (!list[i].done && list[i].call != NULL)
			http_cancel(list[i].call);
	}
}

json_t *ask_etcd(struct node *n, const char *base, const char *path, json_t *take_body,
	int64_t timeout_ms, char *out_why, size_t why_len)
{
	struct ask a = { .status = 0 };
	AUTO_FREE char *body = take_body != NULL ? json_compact(take_body) : NULL;
	json_decref(take_body);
	a.body = body != NULL ? body : "{}";
	if (!str_format(a.url, sizeof(a.url), "%s/v3%s", base, path))
		return NULL;
	ask_all(n, &a, 1, timeout_ms);
	if (out_why != NULL && !str_copy_n(out_why, why_len, a.why, strnlen(a.why, why_len - 1)))
		out_why[0] = '\0';
	if (a.status == 200 && json_is_object(a.answer))
		return a.answer;
	json_decref(a.answer);
	return NULL;
}
