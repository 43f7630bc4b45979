/* See notify.h. Worker process. */
#include "worker/notify/notify.h"

#include <string.h>

#include "common/config/sections/notify.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/status/status.h"

#define GAP_MS	     1000 /* Slack accepts one message in a second */
#define RETRY_MS     5000 /* doubled after each failure */
#define RETRY_MAX_MS 60000
/* A slow receiver may show each attempt, so these must be rare. */
#define RETRY_UNKNOWN_MAX_MS (15 * 60000)
#define DEPUTY_FAILURES	     2	  /* after these, another member tries once */
#define SAVED_PEERS_BYTES    4096 /* events.json must fit into one message */

static void drop_notice(struct notify *n)
{
	json_decref(n->notice);
	json_decref(n->notice_told);
	n->notice = n->notice_told = NULL;
	n->failures = 0;
}

static void publish_told(struct notify *n)
{
	json_auto_t *told = n->section != NULL ? told_encode(&n->notices.told) : NULL;
	if (n->role == SENDER_ITSELF && n->failures >= DEPUTY_FAILURES &&
		!n->delivery.maybe_delivered)
		json_object_set_new(told, "undelivered", json_true());
	if (told == n->published || json_equal(told, n->published))
		return;
	json_decref(n->published);
	n->published = json_incref(told);
	journal_want_saved(n->g);
	stale_member(n->g);
}

void notify_configure(struct notify *n)
{
	struct notify_settings set;
	struct err err = ERR_INIT;
	if (notify_settings_read(n->g->tree, &set, &err) != ERR_OK)
		return;
	json_t *section = set.url != NULL || set.command != NULL
				  ? json_object_get(n->g->tree, "notify")
				  : NULL;
	if (section == n->section || json_equal(section, n->section))
		return;
	json_decref(n->section);
	n->section = json_incref(section);
	n->next_attempt_ms = 0;
	if (section != NULL)
		return;
	notify_interrupt(n);
	drop_notice(n);
	sender_forget_all(n);
	memset(&n->notices, 0, sizeof(n->notices));
	publish_told(n);
}

/* ---- sending ---- */

static void on_delivery_end(struct delivery *d, const char *output)
{
	struct notify *n = d->arg;
	int64_t wait_ms = GAP_MS;
	(void)output;
	if (d->delivered) {
		const char *text = json_path_or_empty(n->notice, "text");
		char title[LIMIT_NAME];
		str_copy_first_line(title, sizeof(title), text, strcspn(text, ":"));
		event(n->g, EVENT_NOTIFICATION_SENT, .reason = title);
		told_adopt(&n->notices.told, n->notice_told);
		drop_notice(n);
		publish_told(n);
	} else {
		int64_t max_ms = d->maybe_delivered ? RETRY_UNKNOWN_MAX_MS : RETRY_MAX_MS;
		wait_ms = (int64_t)RETRY_MS << (n->failures < 10 ? n->failures : 10);
		wait_ms = wait_ms < max_ms ? wait_ms : max_ms;
		n->failures++;
	}
	n->next_attempt_ms = clock_boot_ms() + wait_ms;
}

/* Both times only grow, so their sum changes with each notification. */
static int64_t told_version(const struct notify *n)
{
	return n->notices.told.leader.at_ms + n->notices.told.status.at_ms;
}

static void send_due(struct notify *n, const json_t *status, int64_t wall_ms)
{
	json_t *told = NULL, *notice = notices_next(&n->notices, status, wall_ms, &told);
	/* Trouble that has ended while the receiver was down is still reported, with its time. */
	if (notice != NULL) {
		json_decref(n->notice);
		json_decref(n->notice_told);
		n->notice = notice;
		n->notice_told = told;
		n->notice_follows = told_version(n);
	}
	if (n->notice == NULL)
		return;
	n->delivery.done = on_delivery_end;
	n->delivery.arg = n;
	delivery_start(n, &n->delivery, n->notice);
}

/* A failed delivery raises the level, and that must not be a reason for the next notification. */
static void assess_without_own_failure(json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *list = json_object_get(json_array_get(members, i), "conditions");
		for (size_t k = json_array_size(list); k-- > 0;) {
			if (entry_named(json_path_str(json_array_get(list, k), "name")) ==
				CONDITION_NOTIFICATION_FAILS)
				json_array_remove(list, k);
		}
	}
	status_assess(status);
}

void notify_follow(struct notify *n, json_t *status)
{
	int64_t now_ms = clock_boot_ms(), wall_ms = clock_wall_us() / 1000;
	if (n->section == NULL)
		return;
	n->role = sender_elect(n, status, now_ms);
	assess_without_own_failure(status);
	notices_observe(&n->notices, status, now_ms, wall_ms);
	bool tried = n->notice_follows == told_version(n);
	/* The notification is another member's now, or another member has delivered it. */
	if (n->delivery.job == 0 && (n->role != SENDER_ITSELF || (n->notice != NULL && !tried))) {
		drop_notice(n);
		n->next_attempt_ms = 0;
	}
	if (n->delivery.job == 0 && now_ms >= n->next_attempt_ms &&
		(n->role == SENDER_ITSELF || (n->role == SENDER_DEPUTY && !tried)))
		send_due(n, status, wall_ms);
	publish_told(n);
}

bool notify_needs_status(const struct notify *n)
{
	return n->section != NULL &&
	       (!n->in_dcs || n->notice != NULL || notices_are_waiting(&n->notices));
}

const char *notify_failure(const struct notify *n)
{
	return n->role == SENDER_ITSELF && n->failures > 0 ? n->delivery.summary : NULL;
}

void notify_interrupt(struct notify *n)
{
	if (n->delivery.job == 0)
		return;
	host_job_cancel(n->host, n->delivery.job);
	host_forget(n->host, n->delivery.job);
	n->delivery.job = 0;
}

/* ---- pgregentctl test-notify ---- */

static void respond(struct notify *n, uint64_t request, unsigned status, json_t *take)
{
	AUTO_FREE char *text = take != NULL ? json_compact(take) : NULL;
	json_decref(take);
	n->respond(request, status, text != NULL ? text : "{}", n->arg);
}

static void on_test_end(struct delivery *d, const char *output)
{
	struct notify *n = d->arg;
	char shown[ENTRY_TEXT_BYTES];
	utf8_copy(shown, sizeof(shown), output);
	utf8_repair(shown, '?');
	if (d->delivered)
		n->next_attempt_ms = 0;
	respond(n, n->test_request, 200,
		json_pack("{s:s,s:b,s:s,s:s}", "member", n->g->welcome.name, "delivered",
			d->delivered, "result", d->summary, "response", shown));
}

void notify_test(struct notify *n, uint64_t request, const json_t *status)
{
	if (n->section == NULL || n->test.job != 0) {
		respond(n, request, 409,
			json_pack("{s:s}", "error",
				n->section != NULL
					? "another test is in progress"
					: "no receiver is configured: run pgregent set --notify URL, or add the section notify to each member's file"));
		return;
	}
	json_auto_t *notice = notice_of_test(status);
	n->test_request = request;
	n->test.done = on_test_end;
	n->test.arg = n;
	delivery_start(n, &n->test, notice);
}

/* ---- for the other members, and for the next worker ---- */

json_t *notify_describe(const struct notify *n, bool with_peers)
{
	if (n->section == NULL)
		return json_null();
	json_auto_t *peers = with_peers ? sender_describe_peers(n) : NULL;
	bool fits =
		peers != NULL && json_dumpb(peers, NULL, 0, JSON_ENSURE_ASCII) < SAVED_PEERS_BYTES;
	return json_pack("{s:b,s:o,s:O*}", "in_dcs", n->in_dcs, "told",
		told_encode(&n->notices.told), "peers", fits ? peers : NULL);
}

void notify_read_own_key(struct notify *n)
{
	if (n->section == NULL || n->own_key_read || !n->store->fresh)
		return;
	n->own_key_read = true;
	const struct member *me = cluster_member_peek(n->store->c, n->g->welcome.name);
	json_auto_t *key = me != NULL ? json_read_str(me->json) : NULL;
	told_adopt(&n->notices.told, json_object_get(key, "notify"));
}

void notify_restore(struct notify *n, const json_t *described)
{
	const char *name;
	json_t *api_url;
	if (n->section == NULL)
		return;
	told_adopt(&n->notices.told, json_object_get(described, "told"));
	json_object_foreach(json_object_get(described, "peers"), name, api_url)
	{
		sender_remember(n, name, json_string_value(api_url));
	}
}
