/* This member's part in a Citus cluster: the coordinator's leader keeps pg_dist_node in step with
 * the DCS, and a worker group's leader announces its stops and promotions. It has a DCS client and
 * a connection to PostgreSQL of its own, and no HA decision waits for either. Without the section
 * citus there is no struct citus, and every function accepts NULL. Worker process. */
#pragma once
#include "worker/base/coroutine.h"
#include "worker/ha/citus/citus_notice.h"
#include "worker/postgres/pgctx.h"
#include "worker/store/store.h"

struct citus;

struct citus_setup {
	struct worker_base *g;
	struct store *store;
	const struct pgctx *pg;
	void (*respond)(uint64_t id, unsigned status, const char *text, void *arg);
	void *arg;
};

/* After store_start. *out stays NULL without the section citus. */
MUST_USE enum err_code citus_start(
	struct citus **out, const struct citus_setup *setup, struct err *err);
void citus_reconfigure(struct citus *ct);
/* After each iteration of the event loop. */
void citus_follow(struct citus *ct, bool promoting);
/* POST /citus and /mpp; ct is not NULL. */
void citus_request(struct citus *ct, uint64_t id, const json_t *body);

/* Before a planned stop of PostgreSQL; ct is not NULL. Follow with CO_WAIT, which ends with co->ok
 * whether or not the coordinator holds the queries. */
void co_citus_hold(struct co *co, struct citus *ct, enum citus_stop stop);
void citus_shutdown(struct citus *ct);	 /* the agent ends: a stop that waits already waits less */
void citus_stop_ended(struct citus *ct); /* the task that has stopped it, or has given that up */

/* What is wrong or awaited. The strings are borrowed; NULL = it is not the case. */
struct citus_troubles {
	const char *unconfirmed, *unreadable, *update_failure, *held_for;
	int failed_group, held_group;
};
struct citus_troubles citus_troubles_of(const struct citus *ct);
/* The leaders and members of the other groups that this member reads, as an array. */
json_t *citus_describe_groups(const struct citus *ct);
/* The REST addresses of the workers, for restapi.allowlist_include_members. NULL = none. */
json_t *citus_api_urls(const struct citus *ct);
uint64_t citus_serial(const struct citus *ct); /* changes with each read of the groups */
