/* See client_sender.h. Worker process. */
#include "worker/vip/client_sender.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/minmax.h"
#include "common/core/rng.h"
#include "common/core/str.h"
#include "worker/peers/peers.h"

#define RESPONSE_MS    3000
#define RESPONSE_BYTES 4096
/* A member's new worker has no list, which only a request shows. That request also keeps the
 * connection open, and so saves a TLS handshake. */
#define CONFIRM_MS   10000
#define PAUSE_MIN_MS 250 /* after a failure; it doubles up to CONFIRM_MS */

struct client_receiver {
	struct client_receiver *next;
	struct client_sender *sender;
	char name[LIMIT_NAME], api_url[LIMIT_URL];

	struct client_set has; /* as it has confirmed */
	int64_t version, confirmed_ms;
	uint64_t changes; /* of the sender, when `has` last equalled its set */

	struct http_call *call;
	struct client_update sent;
	uint64_t sent_changes; /* `changes` once it confirms that update */
	int64_t pause_ms, paused_until_ms;
	bool failure_logged;
};

static void send_changes(struct client_receiver *r);

/* A member whose view of the DCS lags refuses the first request of a new holder, so one failure is
 * not logged. A member that is lost or of an earlier release has its own report. */
static void take_failure(struct client_receiver *r, const struct http_reply *reply)
{
	char reason[200];
	const char *text = reply->status != 0 ? reply->body : reply->text;
	str_copy_first_line(reason, sizeof(reason), text, strlen(text));
	if (r->pause_ms != 0 && !r->failure_logged) {
		log_line(reply->status == 401 || reply->status == 403 ? LOG_WARNING : LOG_INFO,
			"could not send the connections of the virtual IP, so the member could not wake their clients: %s member=%s status=%ld",
			reply->status == 501 ? "it runs an earlier release" : reason, r->name,
			reply->status);
		r->failure_logged = true;
	}
	r->pause_ms = min64(max64(2 * r->pause_ms, PAUSE_MIN_MS), CONFIRM_MS);
	r->paused_until_ms = clock_boot_ms() + r->pause_ms;
}

/* An update that took effect without a response makes the next one fail with 409. */
static void on_response(const struct http_reply *reply, void *arg)
{
	struct client_receiver *r = arg;
	r->call = NULL;
	if (reply->status == 200 && client_update_apply(&r->sent, &r->has)) {
		r->version = r->sent.version;
		r->changes = r->sent_changes;
		r->confirmed_ms = clock_boot_ms();
		r->pause_ms = 0;
		r->failure_logged = false;
	} else if (reply->status == 409 && r->version != 0) {
		client_set_done(&r->has);
		r->version = 0;
		r->changes = 0;
	} else {
		take_failure(r, reply);
	}
	client_update_done(&r->sent);
	send_changes(r);
}

static void post(struct client_receiver *r)
{
	struct worker_base *g = r->sender->g;
	struct rng rng;
	char url[LIMIT_URL + 32];
	const char *host = strstr(r->api_url, "://") + 3;
	int root_len = (int)((size_t)(host - r->api_url) + strcspn(host, "/"));
	rng_seed_random(&rng);
	r->sent.holder_id = r->sender->holder_id;
	r->sent.base = r->version;
	r->sent.version = 1 + (int64_t)rng_below(&rng, 1ULL << 52);
	AUTO_FREE char *body = client_update_encode(&r->sent, &r->sender->vip);
	if (body == NULL ||
		!str_format(url, sizeof(url), "%.*s/pgregent/vip-clients", root_len, r->api_url))
		return;
	struct http_request req = { .method = "POST",
		.url = url,
		.body = body,
		.body_len = strlen(body),
		.deadline_ms = clock_boot_ms() + RESPONSE_MS,
		.reply_max = RESPONSE_BYTES };
	peers_access(g->tree, &req);
	r->call = http_send(g->http, &req, on_response, NULL, r);
}

static void send_changes(struct client_receiver *r)
{
	const struct client_sender *s = r->sender;
	int64_t now_ms = clock_boot_ms();
	bool confirms = r->has.count > 0 && now_ms >= r->confirmed_ms + CONFIRM_MS;
	if (r->call != NULL || now_ms < r->paused_until_ms ||
		(r->changes == s->changes && !confirms))
		return;
	client_update_done(&r->sent);
	r->sent_changes = client_update_compare(&r->sent, &r->has, &s->set) ? s->changes : 0;
	if (confirms || r->sent.opened.count + r->sent.closed.count > 0)
		post(r);
	else
		r->changes = r->sent_changes;
}

/* A member that offers nothing has no section vip, or has not checked its interface yet. */
static bool may_hold(const struct client_sender *s, const struct member *m)
{
	return m != NULL && m->vip_offer != VIP_OFFER_UNKNOWN &&
	       !str_eq(m->name, s->g->welcome.name) && strstr(m->api_url, "://") != NULL;
}

static void remove_receiver(struct client_receiver **at)
{
	struct client_receiver *r = *at;
	*at = r->next;
	http_cancel(r->call);
	client_set_done(&r->has);
	client_update_done(&r->sent);
	free(r);
}

static struct client_receiver *find_or_add(struct client_sender *s, const struct member *m)
{
	struct client_receiver *r = s->receivers;
	while (r != NULL && !str_eq(r->name, m->name))
		r = r->next;
	if (r != NULL || (r = malloc(sizeof(*r))) == NULL)
		return r;
	*r = (struct client_receiver){ .next = s->receivers, .sender = s };
	memcpy(r->name, m->name, sizeof(r->name));
	memcpy(r->api_url, m->api_url, sizeof(r->api_url));
	s->receivers = r;
	return r;
}

void client_sender_follow(struct client_sender *s, const struct cluster *c)
{
	for (struct client_receiver **at = &s->receivers; *at != NULL;) {
		const struct member *m = cluster_member_peek(c, (*at)->name);
		if (may_hold(s, m) && str_eq(m->api_url, (*at)->api_url))
			at = &(*at)->next;
		else
			remove_receiver(at);
	}
	for (const struct member *m = c->members; m < c->members + c->member_count; m++) {
		struct client_receiver *r = may_hold(s, m) ? find_or_add(s, m) : NULL;
		if (r != NULL)
			send_changes(r);
	}
}

void client_sender_stop(struct client_sender *s)
{
	while (s->receivers != NULL)
		remove_receiver(&s->receivers);
}
