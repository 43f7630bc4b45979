/* One request under way to etcd, as request.c and auth.c see it. */
#pragma once
#include "common/dcs/etcd/v3/etcd3.h"
#include "common/dcs/etcd/v3/response.h"

struct etcd_call {
	struct etcd_tries t;
	struct etcd_call *next_waiter;
	struct etcd3 *e;
	char path[48];
	char *body;
	unsigned auth_tries;
	bool is_auth, is_version;
	bool writes; /* a key */
	etcd_done_fn fn;
	void *arg;
};

/* request.c */
struct etcd_call *etcd_call_new(struct etcd3 *e, const char *path, int64_t deadline_ms,
	int endpoint, etcd_done_fn fn, void *arg);
void etcd_call_finish(
	struct etcd_call *c, enum etcd_answer a, const json_t *body, const char *text);
const char *etcd_call_what(const struct etcd_call *c); /* it does, for the log */

/* auth.c */
/* The call must wait for a login, or has ended because there can be none: true. */
bool etcd_login_first(struct etcd_call *c, int64_t now_ms);
/* The server wants a (new) login for this call. */
void etcd_login_again(struct etcd_call *c, const struct etcd_said *said);
void etcd_login_unwait(struct etcd_call *c);
