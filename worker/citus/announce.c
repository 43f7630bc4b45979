/* On the leader of a worker group: sends what worker/ha/citus/citus_notice.h decides to the
 * coordinator's leader, one request at a time, so that they arrive in order. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/citus/parts.h"
#include "worker/peers/peers.h"

#define REQUEST_MS     2000
#define FIRST_RETRY_MS 300

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	announce_follow(arg);
}

/* failure NULL: the coordinator has confirmed it. */
static void announced(struct citus *ct, enum citus_event event, const char *failure)
{
	struct citus_announce *a = &ct->announce;
	struct worker_base *g = ct->in.g;
	bool first = a->state.retry_at_ms == 0;
	int64_t retry_at_ms = clock_boot_ms() + (first ? FIRST_RETRY_MS : g->set.loop_wait_ms);
	snprintf(a->failure, sizeof(a->failure), "%s", failure != NULL ? failure : "");
	citus_announced(&a->state, event, failure == NULL, retry_at_ms);
	if (failure != NULL && first)
		log_info("could not send %s to the Citus coordinator: %s", citus_event_word(event),
			failure);
	if (failure != NULL)
		loop_timer_set(&g->loop, &a->timer, retry_at_ms, on_timer, ct);
	if (event == CITUS_BEFORE_DEMOTE)
		co_wake(&a->wait.co, a->wait.ticket, true, "");
}

static void on_response(const struct http_reply *r, void *arg)
{
	struct citus *ct = arg;
	char failure[CITUS_REASON_BYTES];
	ct->announce.call = NULL;
	if (r->status == 0)
		snprintf(failure, sizeof(failure), "%s", r->text);
	else
		snprintf(failure, sizeof(failure), "status %ld: %.*s", r->status,
			(int)(r->len < 300 ? r->len : 300), r->body != NULL ? r->body : "");
	failure[strcspn(failure, "\r\n")] = '\0';
	announced(ct, ct->announce.sent, r->status == 200 ? NULL : failure);
	announce_follow(ct);
}

static bool url_of(const struct cluster *coordinator, char *out, size_t len)
{
	const struct member *m = coordinator != NULL ? cluster_leader_peek(coordinator) : NULL;
	const char *authority = m != NULL ? strstr(m->api_url, "://") : NULL;
	return authority != NULL &&
	       str_format(out, len, "%.*s/citus",
		       (int)((size_t)(authority + 3 - m->api_url) + strcspn(authority + 3, "/")),
		       m->api_url);
}

static void send_event(struct citus *ct, enum citus_event event)
{
	struct worker_base *g = ct->in.g;
	char url[LIMIT_URL + 8];
	if (!url_of(ct->reader.last, url, sizeof(url))) {
		announced(ct, event,
			ct->reader.failure[0] != '\0' ? ct->reader.failure
						      : "group 0 has no leader");
		return;
	}
	json_auto_t *doc = json_pack("{s:s,s:i,s:s,s:I,s:I}", "type", citus_event_word(event),
		"group", g->set.citus_group, "leader", g->welcome.name, "timeout",
		(json_int_t)(g->set.ttl_ms + 999) / 1000, "cooldown",
		(json_int_t)(g->set.retry_timeout_ms + 999) / 1000);
	AUTO_FREE char *body = json_compact(doc);
	struct http_request request = { .method = "POST",
		.url = url,
		.body = body,
		.body_len = body != NULL ? strlen(body) : 0,
		.content_type = "application/json",
		.deadline_ms = clock_boot_ms() +
			       (event == CITUS_BEFORE_DEMOTE ? g->set.ttl_ms : REQUEST_MS),
		.connect_ms = REQUEST_MS,
		.resolve_first = true };
	peers_access(g->tree, &request);
	ct->announce.sent = event;
	ct->announce.call = http_send(g->http, &request, on_response, NULL, ct);
}

void announce_follow(struct citus *ct)
{
	struct citus_announce *a = &ct->announce;
	const struct citus_reader *r = &ct->reader;
	struct citus_member m = { .leads = citus_leads(ct),
		.promoting = ct->promoting || ct->in.pg->role == PG_ROLE_PROMOTED,
		.serves = citus_serves(ct),
		.stops = a->stops };
	int64_t now_ms = clock_boot_ms();
	enum citus_event event = citus_announce(&a->state, &m, now_ms);
	if (event == CITUS_NO_EVENT)
		return;
	/* The stop is over, and the coordinator may still be waiting to hold queries for it. */
	if (a->call != NULL && a->sent == CITUS_BEFORE_DEMOTE && event != CITUS_BEFORE_DEMOTE) {
		http_cancel(a->call);
		a->call = NULL;
	}
	if (a->call != NULL)
		return;
	/* If that read has failed, the last known leader of the coordinator is tried. */
	if (r->ended != 0 && now_ms - r->ended_ms < CITUS_FRESH_MS / 4)
		send_event(ct, event);
	else if (r->begun == r->ended)
		reader_ask(ct);
}

/* ---- a planned stop ---- */

static bool is_answered(const struct citus_announce *a)
{
	return a->state.event != CITUS_BEFORE_DEMOTE || a->state.settled;
}

/* A postmaster that exits meanwhile ends the wait, so that no failover waits behind it. */
static void wait_step(struct co *co)
{
	struct citus_wait *w = (struct citus_wait *)co;
	struct citus *ct = w->ct;
	struct citus_announce *a = &ct->announce;
	CO_BEGIN(co);
	if (ct->coordinator != NULL || !citus_leads(ct) || ct->in.pg->role != PG_ROLE_PRIMARY ||
		co->cancelled)
		CO_RETURN(co, true, "no queries to hold");
	a->stops = true;
	announce_follow(ct);
	w->until_ms = clock_boot_ms() + w->wait_ms;
	while (!is_answered(a) && !co->cancelled && co->h->pg.state == PG_PROC_RUNNING &&
		clock_boot_ms() < w->until_ms) {
		co_wait_pg(co, w->until_ms);
		w->ticket = co->serial;
		CO_WAIT(co);
	}
	if (w->wait_ms > 0 && !co->cancelled && co->h->pg.state == PG_PROC_RUNNING &&
		(!is_answered(a) || a->failure[0] != '\0'))
		event(ct->in.g, EVENT_CITUS_QUERIES_NOT_HELD, .group = ct->in.g->set.citus_group,
			.reason = is_answered(a) ? a->failure : "it has not responded in time");
	CO_END(co);
}

void co_citus_hold(struct co *co, struct citus *ct, enum citus_stop stop)
{
	struct citus_wait *w = &ct->announce.wait;
	w->ct = ct;
	w->wait_ms = citus_stop_wait_ms(stop, &ct->in.g->set);
	co_call(co, &w->co, wait_step);
}

void citus_shutdown(struct citus *ct)
{
	if (ct == NULL || !ct->announce.stops)
		return;
	struct citus_wait *w = &ct->announce.wait;
	int64_t until_ms =
		clock_boot_ms() + citus_stop_wait_ms(CITUS_STOP_SHUTDOWN, &ct->in.g->set);
	w->until_ms = until_ms < w->until_ms ? until_ms : w->until_ms;
	co_wake(&w->co, w->ticket, true, "");
}

void citus_stop_ended(struct citus *ct)
{
	if (ct != NULL)
		ct->announce.stops = false;
}
