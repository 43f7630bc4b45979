/* The sockets of api: supervisor, worker. See link_api.c; link_ask and link_report stand in api.h.
 */
#pragma once
#include "common/core/ipc/supervised.h"

struct api;

struct link {
	struct api *api;
	struct supervised sup;
};

MUST_USE enum err_code link_open(struct link *k, struct api *api, struct err *err);
