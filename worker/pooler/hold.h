/* Before a planned stop of the local PostgreSQL: pauses every member's pools that lead to it, and
 * waits until their transactions have ended. Worker process. */
#pragma once
#include "worker/base/coroutine.h"

struct pooler;

/* What happens to a transaction that is older than pooler.drain_timeout. */
enum hold_policy {
	HOLD_REFUSE,	/* the hold fails and names it; the poolers resume */
	HOLD_TERMINATE, /* it is terminated */
	HOLD_PROCEED,	/* it is left to the stop */
};

#define HOLD_REFUSAL_HINT                                                                          \
	"To end such transactions, use --terminate-transactions (REST: terminate_transactions)"

/* Follow with CO_WAIT, while PostgreSQL still runs. With co->ok the server may be stopped; this is
 * so at once if no member has a pooler. Otherwise co->note and hold_refusal() say why not.
 *
 * The pause is renewed until hold_end, however long that takes. Without that, or without a worker,
 * it ends after PAUSE_MS. Each pool also resumes by itself when its server is a different
 * postmaster that passes its check. */
void co_hold(struct co *co, struct pooler *pl, enum hold_policy policy);
void hold_end(struct pooler *pl); /* allowed without a hold */
/* Why the last hold failed; "" = it did not. */
const char *hold_refusal(const struct pooler *pl);
