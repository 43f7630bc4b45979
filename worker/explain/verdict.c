/* This member's standing assessment of the cluster, for the metrics and the notifications. Unlike a
 * request for the status, it starts no check and asks no other member. Worker process. */
#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"

#define GAP_MS 1000

/* The timer only has to end the loop's wait. */
static void on_due(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
}

static void keep_summary(struct explain *ex, const json_t *status)
{
	json_auto_t *summary = json_pack("{s:O?,s:O?,s:O?}", "level",
		json_path(status, "health.level"), "writes", json_path(status, "health.writes.ok"),
		"failover", json_path(status, "health.failover.ok"));
	if (json_equal(summary, ex->verdict.summary))
		return;
	json_decref(ex->verdict.summary);
	ex->verdict.summary = json_incref(summary);
	stale_page(ex->g);
}

json_t *verdict_follow(struct explain *ex)
{
	struct verdict *v = &ex->verdict;
	int64_t now_ms = clock_boot_ms();
	bool closely = notify_needs_status(ex->notify);
	bool has_news = ex->notify->section != NULL && v->snapshot_serial != ex->store->serial;
	/* The earlier conditions and notifications must be known first. */
	if ((!v->due && !closely && !has_news) || ex->saved < SAVED_IDLE)
		return NULL;
	if (now_ms < v->made_ms + GAP_MS) {
		loop_timer_set(&ex->g->loop, &v->timer, v->made_ms + GAP_MS, on_due, NULL);
		return NULL;
	}
	v->due = false;
	v->made_ms = now_ms;
	v->snapshot_serial = ex->store->serial;
	if (ex->notify->section != NULL) {
		explain_update(ex);
		loop_timer_set(&ex->g->loop, &v->timer, now_ms + GAP_MS, on_due, NULL);
	}
	json_t *status = report_standing_status(ex);
	keep_summary(ex, status);
	return status;
}
