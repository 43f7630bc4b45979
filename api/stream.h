/* GET /pgregent/stream: server-sent events. All streams share one poll of the worker and one copy
 * of each message, and nothing runs while no stream is open. Api process. */
#pragma once
#include "api/http_server.h"
#include "api/reports.h"

#define STREAMS_MAX 256 /* half of a listener's connections; the rest is left for health checks */

struct stream;
struct message;

struct streams {
	struct stream *open;
	unsigned count;
	struct loop_timer poll;
	struct message *status; /* the newest `status` or `unavailable`; NULL = none yet */
	int64_t status_serial;
	struct message **events; /* in the order of the worker's list */
	size_t event_count;
};

void stream_serve(struct request *r);
/* The result of a poll. A status other than 200 comes with an object that has `error`. */
void streams_report(
	struct api *a, enum report_kind kind, unsigned status, const char *body, size_t len);
/* Ends the streams of a listener that is closing, and refuses new ones there. */
void streams_end(struct api *a, struct listener *l);
void stream_forget(struct request *r);
