/* REST calls to members and to the agent of this node. Part of pgregentctl. */
#pragma once
#include "common/status/reply_code.h"
#include "ctl/ctl.h"

struct answer {
	long status; /* 0: no answer, body says why */
	char *body;  /* owned */
	enum reply_code code;
	bool reached;	 /* a connection was there: what was asked for may have been done */
	int64_t wall_us; /* when the response arrived */
};
/* member NULL: the local socket. The body is borrowed. wait_ms 0: as long as it takes. */
void rest_call(struct ctl *c, const json_t *member, const char *method, const char *path,
	const json_t *body, int64_t wait_ms, struct answer *out);
void rest_call_url(struct ctl *c, const char *url, const char *method, const json_t *body,
	int64_t wait_ms, struct answer *out);
/* The document that a GET returns; NULL unless the status is 200. */
json_t *rest_get_json(struct ctl *c, const json_t *member, const char *path, int64_t wait_ms);
/* The same GET to all members at once; out has one element for each. */
void rest_get_each(struct ctl *c, const json_t *members, const char *path, int64_t wait_ms,
	struct answer *out);
/* Starts a GET and returns; done is called from the loop. NULL: the member has no address. */
struct http_call *rest_get_start(struct ctl *c, const json_t *member, const char *path,
	int64_t wait_ms, http_done_fn done, void *arg);
/* The same for a POST, which is sent once. done is not called if the result is NULL. */
struct http_call *rest_post_start(struct ctl *c, const json_t *member, const char *path,
	const json_t *body, int64_t wait_ms, http_done_fn done, void *arg);
void rest_call_each(struct ctl *c, const json_t *members, const char *method, const char *path,
	const json_t *body, int64_t wait_ms, struct answer *out);
/* Frees the body that out had. */
void answer_take(struct answer *out, const struct http_reply *r);
void answer_done(struct answer *a);
json_t *answer_json(const struct answer *a);	/* NULL: no response, or it is not JSON */
json_t *answer_json_ok(const struct answer *a); /* the same; also NULL unless the status is 200 */
/* The configuration of the agent at c->socket, as a new reference; NULL = it cannot be read. */
json_t *agent_configuration(const struct ctl *c);
/* Login, certificate and CA of an agent's configuration into our own where that has none. */
void access_fill(json_t *own, const json_t *agent);
