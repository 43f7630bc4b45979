/* Which member sends. While the DCS works, the member keys decide: the leader sends, or else the
 * first member by name. A member outside of the DCS asks the others over REST. It sends only if
 * none of them is in the DCS, and none that responds comes before it. So each side of a partition
 * has one sender, and a doubt ends with a duplicate rather than with silence. Worker process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "worker/notify/notify.h"
#include "worker/peers/peers.h"

#define ASK_EVERY_MS 3000
#define RESPONSE_MS  3000
#define RECENT_MS    10000 /* one late response does not make a member absent */
/* The previous sender's last notification needs time to reach its member key. */
#define TAKEOVER_MS 2000

/* ---- the members that send notifications ---- */

static void forget(struct notify_peer *p)
{
	http_cancel(p->call);
	json_decref(p->report);
	memset(p, 0, sizeof(*p));
}

void sender_forget_all(struct notify *n)
{
	for (unsigned i = 0; i < ARRAY_LEN(n->peers); i++)
		forget(&n->peers[i]);
	n->in_dcs = false;
	n->outside_since_ms = n->sender_since_ms = 0;
}

void sender_remember(struct notify *n, const char *name, const char *api_url)
{
	struct notify_peer *row = NULL;
	for (unsigned i = 0; i < ARRAY_LEN(n->peers); i++) {
		if (str_eq(n->peers[i].name, name) || (row == NULL && n->peers[i].name[0] == '\0'))
			row = &n->peers[i];
	}
	if (row == NULL || str_eq(name, n->g->welcome.name))
		return;
	str_copy_or_empty(row->name, sizeof(row->name), name);
	str_copy_or_empty(row->api_url, sizeof(row->api_url), api_url);
}

json_t *sender_describe_peers(const struct notify *n)
{
	json_t *out = json_object();
	for (unsigned i = 0; i < ARRAY_LEN(n->peers); i++) {
		if (n->peers[i].name[0] != '\0')
			json_object_set_new(
				out, n->peers[i].name, json_string(n->peers[i].api_url));
	}
	return out;
}

/* Keys vanish one by one when the DCS fails, so a member is forgotten only to make room. */
static void make_room(struct notify *n)
{
	if (n->peers[ARRAY_LEN(n->peers) - 1].name[0] == '\0')
		return;
	for (unsigned i = 0; i < ARRAY_LEN(n->peers); i++) {
		if (cluster_member_peek(n->store->c, n->peers[i].name) == NULL)
			forget(&n->peers[i]);
	}
}

/* Returns this member's role according to the member keys. Patroni, earlier releases and members
 * without the section have no field "notify". */
static enum sender_role read_keys(struct notify *n, bool *out_listed)
{
	const struct cluster *c = n->store->c;
	const char *sender = NULL, *deputy = NULL;
	bool undelivered = false;
	make_room(n);
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		json_auto_t *key = json_read_str(m->json);
		const json_t *told = json_object_get(key, "notify");
		if (!json_is_object(told))
			continue;
		told_adopt(&n->notices.told, told);
		sender_remember(n, m->name, m->api_url);
		*out_listed |= str_eq(m->name, n->g->welcome.name);
		if (sender == NULL || (!cluster_unlocked(c) && str_eq(m->name, c->leader))) {
			deputy = sender;
			sender = m->name;
			undelivered = json_is_true(json_object_get(told, "undelivered"));
		} else if (deputy == NULL) {
			deputy = m->name;
		}
	}
	if (str_eq(sender, n->g->welcome.name))
		return SENDER_ITSELF;
	return undelivered && str_eq(deputy, n->g->welcome.name) ? SENDER_DEPUTY : SENDER_NONE;
}

/* ---- without the DCS ---- */

static void on_report(const struct http_reply *r, void *arg)
{
	struct notify_peer *p = arg;
	json_auto_t *report = r->status == 200 ? json_read(r->body, r->len, NULL) : NULL;
	p->call = NULL;
	if (!str_eq(json_path_str(report, "name"), p->name) ||
		!json_is_object(json_object_get(report, "notify")))
		return;
	json_decref(p->report);
	p->report = json_incref(report);
	p->responded_ms = clock_boot_ms();
}

static void ask_peers(struct notify *n, int64_t now_ms)
{
	if (now_ms - n->asked_ms < ASK_EVERY_MS)
		return;
	n->asked_ms = now_ms;
	for (unsigned i = 0; i < ARRAY_LEN(n->peers); i++) {
		struct notify_peer *p = &n->peers[i];
		const char *slash = strrchr(p->api_url, '/');
		char url[LIMIT_URL + 16];
		if (p->call != NULL || slash == NULL ||
			!str_format(url, sizeof(url), "%.*s/pgregent/member",
				(int)(slash - p->api_url), p->api_url))
			continue;
		struct http_request request = { .method = "GET",
			.url = url,
			.deadline_ms = now_ms + RESPONSE_MS,
			.resolve_first = true };
		peers_access(n->g->tree, &request);
		p->call = http_send(n->g->http, &request, on_report, NULL, p);
	}
}

/* The reports replace the outdated member keys in the status, as they do in pgregentctl status. */
static bool sends_from_outside(struct notify *n, json_t *status, int64_t now_ms)
{
	bool sends = now_ms - n->outside_since_ms >= ASK_EVERY_MS + RESPONSE_MS;
	ask_peers(n, now_ms);
	for (unsigned i = 0; i < ARRAY_LEN(n->peers); i++) {
		const struct notify_peer *p = &n->peers[i];
		if (p->report == NULL || now_ms - p->responded_ms > RECENT_MS ||
			!str_eq(json_path_str(p->report, "scope"), n->g->welcome.scope))
			continue;
		json_auto_t *report = json_deep_copy(p->report);
		status_merge_report(status, report);
		told_adopt(&n->notices.told, json_path(p->report, "notify.told"));
		if (json_is_true(json_path(p->report, "notify.in_dcs")) ||
			strcmp(p->name, n->g->welcome.name) < 0)
			sends = false;
	}
	return sends;
}

enum sender_role sender_elect(struct notify *n, json_t *status, int64_t now_ms)
{
	bool listed = false;
	enum sender_role by_keys = read_keys(n, &listed);
	n->in_dcs = listed && json_is_true(json_path(status, "dcs.reachable")) &&
		    !store_refuses(n->store, now_ms);
	if (n->in_dcs || n->outside_since_ms == 0)
		n->outside_since_ms = n->in_dcs ? 0 : now_ms;
	bool sends = n->in_dcs ? by_keys == SENDER_ITSELF : sends_from_outside(n, status, now_ms);
	if (!sends || n->sender_since_ms == 0)
		n->sender_since_ms = sends ? now_ms : 0;
	if (sends)
		return now_ms - n->sender_since_ms >= TAKEOVER_MS ? SENDER_ITSELF : SENDER_NONE;
	return n->in_dcs ? by_keys : SENDER_NONE;
}
