/* The documents that the worker builds on request: GET /pgregent/status, /member and /events. All
 * clients share one request to the worker, so their number does not add to its work. Api process.
 */
#pragma once
#include "api/http_server.h"
#include "common/core/ipc/ipc.h"

enum report_kind { REPORT_STATUS, REPORT_MEMBER, REPORT_EVENTS, REPORT_COUNT };

struct report {
	struct api *api;
	uint64_t id;		 /* of the request to the worker; 0 = none is under way */
	int64_t asked_ms;	 /* of the last one */
	struct request *asked;	 /* clients that came before it was sent */
	struct request *waiting; /* clients that came later, and get a newer document */
	bool polled;		 /* the event streams wait for the next document */
	struct loop_timer timer;
};

void reports_serve(struct request *r);
/* Asks for a document that goes to streams_report(). */
void reports_poll(struct api *a, enum report_kind kind);
bool reports_answer(struct api *a, const struct ipc_msg *m); /* false: not a report's id */
void reports_worker_gone(struct api *a);
void reports_forget(struct request *r);
