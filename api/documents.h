/* The JSON documents of the API: that of a member (D), /cluster. Pure but for the allocation of
 * what they return; NULL = no memory. Owned by the caller. */
#pragma once
#include <jansson.h>

#include "api/health.h"
#include "api/settings_rest.h"
#include "api/view_pages.h"

/* D. facts were made by view_facts from the same query. */
json_t *document_status(struct view *v, const struct health_facts *facts, const json_t *query,
	const struct api_settings *settings);
/* The same as text, kept until one of its sources changes: a node at rest is asked thousands of
 * times between two changes. */
struct status_text {
	struct health_facts facts; /* without its times */
	int64_t scalars[3];
	json_t *sources[4]; /* held, so that a new one never has the address of an old one */
	char *text;
	size_t len;
};
/* Borrowed until the next call; NULL = no memory. */
const char *document_status_text(struct status_text *t, struct view *v,
	const struct health_facts *facts, const json_t *query, const struct api_settings *settings);
void status_text_done(struct status_text *t);

struct cluster_view {
	const json_t *cluster; /* DOC_CLUSTER */
	bool paused, standby_cluster;
	bool anonymous; /* see withhold.h */
	enum sync_mode sync;
	const char *scope;
};
json_t *document_cluster(const struct cluster_view *c);
