/* Checks that a new session opens through the virtual IP, from a member that does not have the
 * address. The holder's own connections never leave its machine. A failure is reported, and moves
 * nothing. Worker process. */
#pragma once
#include <jansson.h>

#include "common/config/sections/vip.h"
#include "worker/postgres/operations/identify.h"
#include "worker/server/health/address_check.h"

struct server;

struct vip_check {
	struct address_check connect;
	char reason[400];
	/* private */
	struct server *srv;
	struct pgc conn;
	bool is_on, follows_pooler, connects;
	bool outdated;	   /* the run in progress began under another holder */
	int64_t holder_id; /* that the results are about; 0 = the key is released */
	unsigned failures; /* in a row */
	int64_t began_ms, ended_ms, passed_ms;
	int64_t logged_in_ms, wanted_ms;
	void (*changed)(void *arg);
	void *arg;
};

/* Call after each event-loop iteration. set is NULL if this member cannot check: it has no virtual
 * IP, has the address itself, or its interface is unusable. `changed` runs when a step finishes. */
void vip_check_follow(struct vip_check *c, struct server *srv, const struct vip_settings *set,
	void (*changed)(void *arg), void *arg);
void vip_check_refresh(struct vip_check *c); /* on a status request */
bool vip_check_runs(const struct vip_check *c);
bool vip_check_fails(const struct vip_check *c);
/* Adds the result to the member's service checks, unless this member does not check. */
void vip_check_report(const struct vip_check *c, json_t *service_checks);
