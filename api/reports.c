/* See reports.h. Api process. */
#include "api/reports.h"

#include <stdio.h>
#include <string.h>

#include "api/api.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/status/withhold.h"

#define WORKER_MS 2000
/* These routes need no authentication, so a flood of requests must not keep the worker busy. */
#define INTERVAL_MIN_MS 100

static void ask(struct report *report);

static void reply_all(struct request **list, unsigned status, const char *body, size_t len)
{
	static const struct reply_extra extra = { .lsn = -1, .json = true };
	AUTO_FREE char *withheld = NULL;
	while (*list != NULL) {
		struct request *r = *list;
		*list = r->next;
		r->next = NULL;
		if (r->anonymous && withheld == NULL)
			withheld = withhold_in_text(
				body, len, r->api->settings.name, r->api->settings.scope);
		if (!r->anonymous)
			reply_doc(r, status, body, len, extra);
		else if (withheld != NULL)
			reply_doc(r, status, withheld, strlen(withheld), extra);
		else
			reply_json(r, 503, NULL);
	}
}

static void on_interval(struct loop *l, void *arg)
{
	(void)l;
	ask(arg);
}

static void schedule(struct report *report)
{
	if (report->waiting == NULL && !report->polled)
		loop_timer_stop(&report->api->loop, &report->timer);
	else
		loop_timer_set(&report->api->loop, &report->timer,
			report->asked_ms + INTERVAL_MIN_MS, on_interval, report);
}

static void finish(struct report *report, unsigned status, const char *body, size_t len)
{
	report->id = 0;
	reply_all(&report->asked, status, body, len);
	if (report->polled)
		streams_report(report->api, (enum report_kind)(report - report->api->reports),
			status, body, len);
	report->polled = false;
	schedule(report);
}

/* The cause is a literal that needs no escaping. */
static void give_up(struct report *report, const char *cause)
{
	char body[128];
	int len = snprintf(body, sizeof(body), "{\"error\":\"%s\"}", cause);
	finish(report, 503, body, (size_t)len);
}

static void on_timeout(struct loop *l, void *arg)
{
	(void)l;
	give_up(arg, "the agent's worker did not respond within 2 s");
}

static void ask(struct report *report)
{
	struct api *a = report->api;
	enum api_kind kind = (enum api_kind)(API_REPORT_STATUS + (report - a->reports));
	report->asked = report->waiting;
	report->waiting = NULL;
	report->asked_ms = clock_boot_ms();
	report->id = ++a->next_id;
	int64_t deadline_ms = report->asked_ms + WORKER_MS;
	/* The web page also shows figures for which the worker has to ask the other members. */
	const char *wanted =
		report->polled && kind == API_REPORT_STATUS ? "{\"members\":true}" : NULL;
	if (link_ask(a, kind, report->id, deadline_ms, wanted, wanted != NULL ? strlen(wanted) : 0,
		    NULL) == ERR_OK)
		loop_timer_set(&a->loop, &report->timer, deadline_ms, on_timeout, report);
	else
		give_up(report, "the agent's worker is not running");
}

void reports_serve(struct request *r)
{
	struct report *report = &r->api->reports[r->route->action - API_REPORT_STATUS];
	report->api = r->api;
	r->next = report->waiting;
	report->waiting = r;
	request_wait(r);
	if (report->id == 0)
		schedule(report);
}

void reports_poll(struct api *a, enum report_kind kind)
{
	struct report *report = &a->reports[kind];
	report->api = a;
	report->polled = true;
	if (report->id == 0)
		schedule(report);
}

bool reports_answer(struct api *a, const struct ipc_msg *m)
{
	const struct msg_api_answer *head = m->payload;
	for (unsigned i = 0; i < REPORT_COUNT; i++) {
		struct report *report = &a->reports[i];
		if (report->id == 0 || report->id != m->id)
			continue;
		if (head->status == 200 && head->content == API_JSON && m->tail_len > 0)
			finish(report, 200, m->tail, m->tail_len);
		else
			give_up(report, "the agent's worker could not build the document");
		return true;
	}
	return false;
}

void reports_worker_gone(struct api *a)
{
	for (unsigned i = 0; i < REPORT_COUNT; i++) {
		if (a->reports[i].id != 0)
			give_up(&a->reports[i], "the agent's worker exited before it responded");
	}
}

static void remove_from(struct request **list, const struct request *r)
{
	while (*list != NULL && *list != r)
		list = &(*list)->next;
	if (*list != NULL)
		*list = r->next;
}

void reports_forget(struct request *r)
{
	if (r->route == NULL || r->route->kind != ROUTE_REPORT)
		return;
	struct report *report = &r->api->reports[r->route->action - API_REPORT_STATUS];
	remove_from(&report->asked, r);
	remove_from(&report->waiting, r);
}
