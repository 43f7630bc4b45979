/* Who tells where ZooKeeper is. Part of its backend. */
#pragma once
#include <jansson.h>

#include "common/core/loop.h"
#include "common/ext/http.h"

#define EXHIBITORS_MAX 32

struct zookeeper;

struct exhibitor {
	struct zookeeper *z; /* NULL = the configuration names the servers itself */
	char hosts[EXHIBITORS_MAX][256];
	unsigned count;
	int port;
	int64_t poll_ms;
	unsigned first, asked; /* of this round */
	struct http_call *call;
	struct loop_timer timer;
	char said[160]; /* by the last that did not answer */
};

MUST_USE enum err_code exhibitor_set(
	struct exhibitor *x, struct zookeeper *z, const json_t *section, struct err *err);
void exhibitor_done(struct exhibitor *x);
