/* The I/O of the virtual IP: it gathers the facts for the rule of worker/ha/lease/vip_lease.h,
 * writes the DCS key /vip, and passes the orders to pgregent-vip. Others read this struct and
 * change nothing in it. Worker process. */
#pragma once
#include "common/config/sections/vip.h"
#include "worker/ha/lease/vip_lease.h"
#include "worker/pooler/pooler.h"
#include "worker/vip/client_lists.h"
#include "worker/vip/client_sender.h"

/* process.c: the connection to pgregent-vip. */
struct vip_link {
	bool connected;
	bool can_wake; /* the process knows MSG_VIP_WAKE */
	int fd;
	int64_t start_ms;   /* when the supervisor may be asked for a new process */
	uint32_t op;	    /* of the order that has no response yet; 0 = none */
	int64_t ordered_ms; /* of the last order */
	char interface[16]; /* as pgregent-vip has chosen it */
	char failure[240];  /* "" = none */
	char rival[240]; /* which other machine answers for the address that this one has; "" = none
			  */
};

/* clients.c: the connections to the address. */
struct vip_clients {
	struct client_lists earlier;
	bool holds; /* this member has the address; the fields below `own` need that */
	struct client_sender own;
	uint64_t stamp; /* of the kernel's table at the last scan */
	int64_t scanned_ms;
	bool warned;	  /* that a scan was incomplete */
	unsigned rounds;  /* of packets to the clients of earlier holders, so far */
	int64_t round_ms; /* when the next one is due; INT64_MAX = all are done */
};

struct vip {
	struct worker_base *g;
	struct store *store;
	const struct pooler *pooler;
	const struct arming *arming;
	const struct heartbeat_report *heartbeat;
	struct vip_settings wanted;
	struct vip_settings set; /* in force; it changes only while this member holds nothing */
	struct vip_link link;
	struct loop_timer timer;
	struct vip_lease lease;
	int64_t saved_id; /* lease.holder_id, as the runtime directory has it */
	struct vip_clients clients;

	bool shutting_down;
	void (*on_released)(void *arg);
	void *on_released_arg;
};

void vip_configure(struct vip *v);
/* After each turn of the loop. primary_runs: on this machine. */
void vip_follow(struct vip *v, bool primary_runs);
/* The leader of that epoch is fenced. If it has promised to remove the address then, its lease is
 * released for it. */
void vip_leader_fenced(struct vip *v, int64_t epoch);
/* Gives the address up. While vip_holds() is true, fn is still to be called. */
void vip_shutdown(struct vip *v, void (*fn)(void *arg), void *arg);
bool vip_holds(const struct vip *v);
/* The setting that keeps the server behind the address from taking connections to it, or NULL. */
const char *vip_narrow_setting(const struct vip *v);
/* The address follows the leader, and this member could not serve it. */
bool vip_needs_other_leader(const struct vip *v);
/* The settings, if a connection to the address would go from here to another machine; or NULL. */
const struct vip_settings *vip_seen_from_outside(const struct vip *v);
/* Some member has recently reported that it has the address. */
bool vip_is_served(const struct vip *v, int64_t now_ms);
json_t *vip_describe(const struct vip *v); /* for the member's report; null without a section */

/* clients.c */
int64_t vip_clients_follow(struct vip *v, int64_t now_ms); /* returns when to call it again */
void vip_clients_forget(struct vip *v);
unsigned vip_clients_count(const struct vip *v); /* of the holder, as this member knows it */
/* Returns the status for POST /pgregent/vip-clients. Unless that is 200, err has the reason. */
unsigned vip_clients_request(struct vip *v, const char *body, size_t len, struct err *err);

/* process.c */
void vip_link_take(struct vip *v, int fd);
/* False: no order can be sent now. *wake_ms is then lowered to the end of that wait. */
bool vip_link_ready(struct vip *v, int64_t now_ms, int64_t *wake_ms);
void vip_link_order(struct vip *v, const struct vip_plan *plan);
MUST_USE enum err_code vip_link_wake(struct vip *v, const struct client_set *dead, struct err *err);
void vip_link_close(struct vip *v);
