/* The figures that only each member itself knows, such as its free space and its pooler's clients,
 * for the web page. The members are asked only while a page is open. Worker process. */
#pragma once
#include "worker/store/store.h"

struct peer_reports {
	struct peer_report {
		char name[LIMIT_NAME];
		json_t *doc;	     /* of GET /pgregent/member; owned; NULL = none */
		int64_t received_ms; /* or when the request failed; 0 = neither yet */
		bool responded;
		struct http_call *call;
	} rows[LIMIT_MEMBERS];
	int64_t asked_ms;
};

void peer_reports_refresh(struct peer_reports *all, struct worker_base *g, const struct cluster *c);
/* Adds the figures of recent reports to the members of a status document. */
void peer_reports_merge(const struct peer_reports *all, json_t *status);
