/* The virtual IP: holds its lease, the DCS key /vip, and has pgregent-vip keep the address on this
 * machine for no longer than that lease. No HA decision depends on it. Others read this struct and
 * change nothing in it. Worker process.
 *
 * A member goes through these states, in this order:
 *
 *   waiting    Only the leader takes the lease: at once if the last holder has released it, and
 *              otherwise when it has seen no renewal for the length of the lease.
 *   holding    It renews the key by compare-and-swap, and then extends the address's lifetime.
 *   removing   It no longer leads, or with vip.follows: pooler its pooler no longer serves.
 *   releasing  pgregent-vip has confirmed the removal, and the key is marked as released.
 *
 * Two machines never have the address, because the holder counts the lease from before it sent the
 * renewal, and the leader from after it saw that renewal. Since only the leader takes the lease, a
 * leader that runs without the DCS, in failsafe or maintenance mode, may keep the address. */
#pragma once
#include "common/config/vip.h"
#include "worker/ha/lease/arming.h"
#include "worker/pooler/pooler.h"

/* process.c: the connection to pgregent-vip. */
struct vip_link {
	bool connected;
	int fd;
	int64_t start_ms;   /* when the supervisor may be asked for a new process */
	uint32_t op;	    /* of the order that has no response yet; 0 = none */
	int64_t ordered_ms; /* of the last order */
	bool answered;	    /* the following is about the present address */
	bool present;	    /* the address is on this machine */
	bool usable;	    /* the last order did not fail */
	char interface[16]; /* as pgregent-vip has chosen it */
	char failure[240];  /* "" = none */
};

struct vip {
	struct worker_base *g;
	struct store *store;
	const struct pooler *pooler;
	const struct arming *arming;
	struct vip_settings wanted;
	struct vip_settings set; /* in force; it changes only while this member holds nothing */
	struct vip_link link;
	struct loop_timer timer;

	int64_t holder_id;     /* as in the key */
	bool may_adopt;	       /* a previous worker may have left the address and its lease */
	int64_t version;       /* of the last write, if that succeeded and held the lease; else 0 */
	int64_t until_ms;      /* the end of this member's lease; 0 = it has none */
	int64_t set_until_ms;  /* as pgregent-vip was last told; 0 = the address is not ours */
	int64_t kept_until_ms; /* the same before this worker has read the DCS */
	bool writing, releasing, told_served;
	int64_t write_ms, sent_ms, sent_lease_ms; /* when the next write is due; of the last one */
	int64_t unserved_ms;	   /* since when the pooler cannot serve; 0 = it can */
	int64_t unfenced_until_ms; /* until when this member counts as the leader in maintenance
				      mode */

	int64_t seen_version, seen_ms; /* since when the key is unchanged; 0 = not read yet */
	unsigned seen_epoch;

	int64_t told_epoch;   /* as in the last write of the key */
	int64_t fenced_epoch; /* this member has deleted the leader key of that epoch; 0 = none */

	bool shutting_down;
	void (*on_released)(void *arg);
	void *on_released_arg;
};

void vip_configure(struct vip *v);
void vip_follow(struct vip *v); /* after each turn of the loop */
/* The leader of that epoch is fenced. If it has promised to remove the address then, its lease is
 * released for it. */
void vip_leader_fenced(struct vip *v, int64_t epoch);
/* Gives the address up. While vip_holds() is true, fn is still to be called. */
void vip_shutdown(struct vip *v, void (*fn)(void *arg), void *arg);
bool vip_holds(const struct vip *v);
/* Some member has recently reported that it has the address. */
bool vip_is_served(const struct vip *v, int64_t now_ms);
json_t *vip_describe(const struct vip *v); /* for the member's report; null without a section */

/* process.c */
void vip_link_take(struct vip *v, int fd);
/* False: no order can be sent now. *wake_ms is then lowered to the end of that wait. */
bool vip_link_ready(struct vip *v, int64_t now_ms, int64_t *wake_ms);
void vip_link_order(struct vip *v, uint32_t op, int64_t until_ms);
void vip_link_close(struct vip *v);
