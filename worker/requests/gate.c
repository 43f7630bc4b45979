/* Every request asks the table of operations here, before its handler sees it. Worker process. */
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/status/intent.h"
#include "worker/requests/parts.h"

struct held_request {
	struct requests *rq;
	uint64_t id;
	struct msg_api_req head;
	json_t *body; /* owned */
};

bool requests_take_read(struct requests *rq, const struct dcs_event *e)
{
	store_answered(rq->store, e->outcome);
	if (e->outcome != DCS_OK || e->cluster == NULL)
		return false;
	store_take_read(rq->store, e->cluster);
	turn_want(rq->g, "store was read");
	stale_page(rq->g);
	return true;
}

static bool is_allowed(
	const struct requests *rq, enum api_kind kind, const json_t *body, struct ruling *out)
{
	struct operations ops;
	if (!rq->store->fresh)
		return true;
	requests_operations(rq, &ops);
	return operations_allow(
		&ops, intent_of_request(kind, body, rq->g->welcome.name, &ops), out);
}

/* Patroni's routes keep the status with which they refuse for other reasons. For POST /restart, 409
 * would mean that a restart is scheduled. */
static unsigned status_of(enum api_kind kind)
{
	if (kind == API_RESTART || kind == API_REINITIALIZE)
		return 503;
	return kind == API_SWITCHOVER || kind == API_FAILOVER || kind == API_UPGRADE ? 412 : 409;
}

static void refuse(struct requests *rq, uint64_t id, enum api_kind kind, const char *why)
{
	event(rq->g, kind == API_PG_UPGRADE ? EVENT_PG_UPGRADE_REFUSED : EVENT_COMMAND_REFUSED,
		.reason = why);
	requests_refuse(rq, id, status_of(kind), REPLY_OPERATION_CONFLICT, why);
}

void requests_refuse_lock(struct requests *rq, uint64_t id, unsigned status, const char *why)
{
	requests_refuse(
		rq, id, status, status == 409 ? REPLY_OPERATION_CONFLICT : REPLY_OTHER, why);
}

static void on_read(const struct dcs_event *e, void *arg)
{
	AUTO_FREE struct held_request *h = arg;
	json_auto_t *body = h->body;
	struct ruling ruling;
	(void)requests_take_read(h->rq, e);
	if (is_allowed(h->rq, h->head.kind, body, &ruling))
		requests_dispatch(h->rq, h->id, &h->head, body);
	else
		refuse(h->rq, h->id, h->head.kind, ruling.text);
}

/* The operation may have ended on another member a moment ago, so a refusal reads the DCS first. */
void requests_admit(struct requests *rq, uint64_t id, const struct msg_api_req *q, json_t *body)
{
	struct ruling ruling;
	AUTO(buf) why = BUF_INIT(sizeof(ruling.text));
	if (!intent_is_known(q->kind, body, &why)) {
		requests_answer(rq, id, 400, API_TEXT, buf_str(&why));
		return;
	}
	if (is_allowed(rq, q->kind, body, &ruling)) {
		requests_dispatch(rq, id, q, body);
		return;
	}
	struct held_request *h =
		store_failing(rq->store, clock_boot_ms()) ? NULL : malloc(sizeof(*h));
	if (h == NULL) {
		refuse(rq, id, q->kind, ruling.text);
		return;
	}
	*h = (struct held_request){ rq, id, *q, json_incref(body) };
	dcs_submit(rq->store->dcs, &(struct dcs_op){ .kind = DCS_READ }, on_read, h);
}
