/* The room of what others see of this member: the shared page for api, the member key. It reads the
 * other rooms, and changes nothing in them. Worker process. */
#pragma once
#include "common/model/ha_settling.h"
#include "worker/explain/conditions.h"
#include "worker/fast_failover/fast_failover.h"
#include "worker/peers/etcd_nodes.h"
#include "worker/requests/requests.h"

struct publish {
	struct worker_base *g;
	struct store *store; /* that the key is written to */
	const struct server *server;
	const struct requests *requests;
	const struct conditions *conditions;
	json_t *const *subscriptions;	      /* of subscriptions.h; may hold NULL */
	json_t *const *told, *const *verdict; /* of notify.h and explain.h; each may hold NULL */
	const bool *has_commit_module, *would_start;
	const struct etcd_nodes *etcd_nodes;
	const struct fast_failover *fast_failover;
	const enum vip_offer *vip_offer;
	const struct forecast *forecast;
	const struct settling *settling;
	const struct ha_view *view; /* of the last decision */

	uint64_t page_serial;	     /* of the snapshot that the page has */
	uint64_t names_generation;   /* of the addresses that the page has */
	const char *nofailover_told; /* why this member shows a tag that nobody has set */
	bool has_run_task;
};

MUST_USE enum err_code publish_start(struct publish *pb, struct err *err);
void publish_scalars(struct publish *pb);
void publish_page(struct publish *pb);	 /* scalars and documents */
void publish_member(struct publish *pb); /* the member key, when it changed */
/* The page of the worker before; fd is borrowed. m learns what that one had promised. */
void publish_take_over(struct publish *pb, struct ha_failsafe_memory *m, int fd);
