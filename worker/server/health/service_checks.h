/* The service checks (docs/service-checks.md): recent evidence that a new client could use this
 * member's PostgreSQL. The agent's other sessions were opened long ago, and prove nothing of the
 * kind. Others read this struct and change nothing in it. Worker process. */
#pragma once
#include <jansson.h>

#include "common/core/files_msgs.h"
#include "common/model/service.h"
#include "worker/server/health/address_check.h"
#include "worker/server/health/login_check.h"
#include "worker/server/health/pooler_check.h"
#include "worker/server/server.h"

enum check_outcome {
	CHECK_UNKNOWN = 0, /* it has not run, or has proved nothing */
	CHECK_PASSED,
	CHECK_FAILED,
	CHECK_FAULT, /* it has failed for a cause of this machine */
};

struct service_check {
	enum check_outcome outcome;
	char reason[400];
	int64_t began_ms, ended_ms; /* of the last run */
	int64_t proved_ms;	    /* when the run began that gave the outcome */
	bool runs;
};

struct service_checks {
	struct service_check session, volumes;
	struct service_check address; /* the leader's, from here */
	char address_of[LIMIT_NAME];
	struct files_write_test write_test; /* the last one that has ended */
	struct pooler_check pooler;
	struct login_check login;
	struct service_facts facts;
	/* private */
	struct server *srv;
	uint64_t generation;
	struct pgc conn;
	struct co volumes_co;
	int64_t poll_ms;
	struct co address_co;
	struct address_check connect;
	unsigned member_at;
	char reached_url[LIMIT_URL]; /* this member's own address, once it has taken a connection */
	int64_t doubt_since_ms;	     /* since when the leader is in doubt; 0 = it is not */
	bool stale;		     /* the running checks began under other circumstances */
	struct loop_timer timer;
	void (*changed)(void *arg);
	void *arg;
};

struct service_checks *service_checks_new(struct server *srv);
/* After each turn of the loop. `changed` is called whenever a check has ended. */
void service_checks_follow(struct server *srv, void (*changed)(void *arg), void *arg);
/* Somebody asks for the status, so results older than a few seconds are renewed. */
void service_checks_refresh(struct server *srv);
bool service_checks_run(const struct server *srv);
void service_checks_describe_in_key(const struct server *srv, json_t *out);
/* For the member's report: how old the evidence is, or null if the checks are off. */
json_t *service_checks_report(const struct server *srv);
