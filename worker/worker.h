/* The top floor of the worker: the rooms, and what stands above them. One thread, one loop: reports
 * come in (inbox.c), the turn decides (turn.c, view_build.c, the pure rules in worker/ha), and the
 * plan is carried out (execute.c). Each room has its directory and its struct, which its own files
 * alone write; it calls those below it, and reports upwards through the functions that inbox.c
 * gives it. tests/lint/layers.sh has the order of the rooms. Included by worker/[a-z]*.c only. */
#pragma once
#include "worker/config/config.h"
#include "worker/base/base.h"
#include "worker/checks/checks.h"
#include "worker/explain/explain.h"
#include "worker/ha/switchover/postpone.h"
#include "worker/peers/forecaster.h"
#include "worker/peers/peers.h"
#include "worker/publish/publish.h"
#include "worker/requests/requests.h"
#include "worker/server/server.h"
#include "worker/store/store.h"

struct postponed {
	struct postpone state;
	bool member_key_due, cycle_due; /* were asked for while they were postponed */
	struct loop_timer timer;
};

struct graceful_stop {
	struct co co;
	struct worker *worker; /* NULL until the supervisor orders the shutdown */
	int64_t began_ms;
	struct pgc conns[POOL_COUNT + 1];
	unsigned server;     /* the one of them that is asked */
	char waits_for[300]; /* the oldest transaction; "" = none */
};

struct worker {
	struct worker_base g;
	struct store store;
	struct peers peers;
	struct etcd_nodes etcd_nodes;
	struct forecaster forecaster;
	struct pooler pooler;
	struct fast_failover fast_failover;
	struct vip vip;
	struct vip_check vip_check;
	struct server server;
	struct config config;
	struct requests requests;
	struct checks checks;
	struct notify notify;
	struct explain explain;
	struct publish publish;

	/* turn.c */
	struct ha_memory mem; /* the rules' own */
	struct ha_plan plan;
	int64_t gather_until_ms; /* facts that are not in by then are decided without */
	int64_t view_at_ms;	 /* when the view of the running cycle was taken */

	struct ha_view view; /* view_build.c */
	struct postponed postponed;

	/* execute.c */
	uint64_t await_id; /* of the store operation that is awaited */
	int exit_code;
	struct ha_action exit_due; /* HA_EXIT that waits for the data directory to be set aside */
	bool shutdown_begun, shutdown_said, shutdown_leave;
	bool shutdown_scripts;		  /* callbacks still run */
	struct loop_timer shutdown_timer; /* they, or the member key's last write, have this long */
	struct loop_timer exit_timer;

	/* graceful_stop.c */
	struct graceful_stop graceful;
	bool shutdown_asked; /* of the HA rules */
};

/* inbox.c: who hears what is reported upwards */
extern const struct link_events inbox_events;
void inbox_open(struct worker *w); /* the rooms know each other, and whom to tell */
MUST_USE enum err_code inbox_open_citus(struct worker *w, struct err *err); /* after the store */

void turn_init(struct worker *w);
void turn_start(struct worker *w); /* the first cycle begins */

void after_events_run(struct loop *l, void *worker); /* after each iteration of the event loop */

/* True: not now. postponed_follow(), after each turn of the loop, asks for it again in time. */
bool postponed_member_key(struct worker *w);
bool postponed_cycle(struct worker *w);
bool postponed_state_query(struct worker *w);
void postponed_follow(struct worker *w);

void view_build(struct worker *w);
void view_for_forecast(void *worker, struct ha_view *out); /* changes nothing */
void view_snapshot(struct worker *w);			   /* there is a new one */

void execute_plan(struct worker *w);
void execute_exit_due(struct worker *w);     /* the data directory was set aside */
void execute_shutdown_due(struct worker *w); /* the pooler's clients may have left */

void graceful_stop_begin(struct worker *w);
void graceful_stop_follow(struct worker *w); /* after each turn of the loop */
