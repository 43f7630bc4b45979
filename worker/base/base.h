/* The ground floor of the worker: what every room stands on, and the few things that every room may
 * ask for. Nothing here knows a room; what is reported upwards goes through the functions that
 * inbox.c and turn.c have left. Worker process. */
#pragma once
#include <jansson.h>

#include "common/core/ipc/ipc.h"
#include "common/core/loop.h"
#include "common/core/ipc/shm.h"
#include "common/ext/http.h"
#include "common/model/ha_plan.h"
#include "common/model/settings.h"
#include "worker/base/journal.h"
#include "worker/base/link.h"
#include "worker/base/stale.h"
#include "worker/base/wake.h"

struct worker_base {
	struct loop loop;
	struct http *http;
	struct msg_welcome welcome;  /* who we are; as the supervisor had it when we came */
	struct settings set;	     /* in force; config.c makes them */
	char api_url[LIMIT_URL];     /* where others reach our REST interface; config.c */
	const json_t *tree;	     /* the local configuration: file and environment; config.c */
	const json_t *dynamic;	     /* the dynamic configuration that is in force; config.c */
	const struct ha_memory *mem; /* what the rules remember, to be read */
	struct shm page;	     /* for api; publish.c and heir.c, each its own documents */
	struct link link;
	struct wake wake;
	struct stale stale;
	struct journal journal;
};
