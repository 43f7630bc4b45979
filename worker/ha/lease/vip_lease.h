/* Decides which machine has the virtual IP (S30, V30). The lease of the address is the DCS key
 * /vip. This code does no I/O and reads no clock.
 *
 * A member goes through these states, in this order:
 *
 *     waiting    Only the leader ends a lease that its holder has not released, when it has seen no
 *                renewal for the length of that lease. It takes the key, or releases it for a
 *                member that offers the address. With vip.follows: pooler, any member that offers
 *                the address takes a released key.
 *     holding    It renews the key by compare-and-swap, and then extends the address's lifetime.
 *     removing   The address is of no use here, or the key names another holder.
 *     releasing  pgregent-vip has confirmed the removal, and the key is marked as released.
 *
 * Two machines never have the address, because the holder counts the lease from before it sent the
 * renewal, and the leader from after it saw that renewal. Since only the leader ends a lease, a
 * leader that runs without the DCS, in failsafe or maintenance mode, may keep the address.
 *
 * With fast_failover the holder also promises to remove the address sooner than the kernel would:
 * a leader when its short lease expires, and a replica as vip_promise.h describes. A killed or
 * frozen agent cannot keep that promise, so the kernel gets only two thirds of that time at each
 * renewal. */
#pragma once
#include "common/core/ipc/vip_contract.h"
#include "worker/ha/lease/arming.h"
#include "worker/ha/lease/vip_promise.h"

enum vip_listener {
	VIP_LISTENS,
	VIP_LISTENS_AFTER_RESTART,
	VIP_LISTENS_ELSEWHERE,
};

struct vip_facts {
	const char *name, *address;
	const struct settings *set;
	const struct cluster *c;
	const struct keeper *keeper;
	const struct arming *arming;
	const struct heartbeat_report *heartbeat;
	bool has_read_dcs; /* this worker has; otherwise c is empty */
	bool dcs_fails, namesake;
	int64_t failsafe_promise_ms; /* the end of this member's failsafe acknowledgement, or 0 */
	bool follows_pooler;
	bool pooler_runs, pooler_reaches_primary; /* of the write port */
	bool pooler_is_refused;	    /* the primary runs, and does not let this pooler log in */
	enum vip_listener listener; /* the server behind the address */
	bool primary_runs;	    /* on this machine */
	bool withdraws;		    /* the agent stops, or the section has changed */
	bool takes_order;	    /* pgregent-vip runs, and has no open order */
};

/* A new worker begins with zeros and holder_id, which is random for each boot of a machine. */
struct vip_lease {
	int64_t holder_id;
	int64_t started_ms;

	/* What pgregent-vip has reported. */
	bool answered;	 /* the process that runs now has responded */
	bool inspected;	 /* some process has */
	bool present;	 /* the address is on this machine */
	bool inherited;	 /* a previous worker has left it, and this one has not renewed the lease */
	bool adopted;	 /* that address has been compared with the key */
	bool removing;	 /* VIP_REMOVE was sent, and has not succeeded yet */
	bool set_failed; /* the last VIP_SET has, for example because the address is in use */
	bool must_ask;	 /* whether the interface is the cause of that */
	int64_t set_failed_ms;	/* the first of those failures */
	int64_t link_failed_ms; /* since when the interface is unusable; 0 = it is usable */
	int64_t ordered_ms;	/* of the last order */
	int64_t set_until_ms;	/* of the last VIP_SET */
	unsigned set_max_s;	/* the same for lifetime_max_s */
	int64_t gone_ms;	/* the address is gone by then; 0 = it is not this member's */

	/* This member's writes of the key. */
	int64_t version;  /* of the last one, if that succeeded and held the lease; else 0 */
	int64_t until_ms; /* the end of this member's lease; 0 = it has none */
	bool writing, releasing;
	int failures; /* in a row */
	struct vip_key sent;
	int64_t sent_ms, sent_until_ms, write_ms; /* write_ms: when the next one is due */
	int64_t release_by_ms; /* after a release that has failed, the lease has expired by then */
	bool was_fenced;       /* the short lease had expired at the last step */
	bool sent_is_void;     /* others may have released the key since that write was sent */
	struct vip_promise promise;

	/* The other members. */
	int64_t seen_version, seen_ms; /* since when the key is unchanged; 0 = not read yet */
	int64_t seen_lease_ms;	       /* of the last key that was there */
	unsigned seen_epoch;
	int64_t leader_version, leader_ms; /* the same for the leader key */
	int64_t unfenced_until_ms;	   /* until when this member leads in maintenance mode */
	int64_t fenced_epoch; /* this member has deleted the leader key of that epoch; 0 = none */

	int64_t pooler_failed_ms; /* since when the pooler cannot serve; 0 = it can */
	enum vip_offer offer;	  /* for this member's key */
};

/* What the caller of vip_step() must do. */
struct vip_plan {
	enum vip_op order; /* for pgregent-vip; 0 = none. Pass the response to vip_take_state() */
	int64_t until_ms;
	unsigned lifetime_max_s; /* 0 = no limit */
	/* Write `key` if the DCS has key.version, or lacks the key for 0. Only the outcome of
	 * `writes` is passed to vip_take_outcome(). */
	bool writes, releases_for_other;
	struct vip_key key;
	int64_t write_timeout_ms; /* 0 = the usual one */
	int64_t wake_ms;	  /* when to call again; INT64_MAX = no timer */
};

/* Call this whenever anything in *f has changed, and at the wake_ms of the last returned plan. */
struct vip_plan vip_step(struct vip_lease *l, const struct vip_facts *f, int64_t now_ms);
void vip_take_state(
	struct vip_lease *l, enum vip_op order, bool present, bool failed, int64_t now_ms);
/* The address has disappeared between two of pgregent-vip's renewals. */
void vip_take_lapse(struct vip_lease *l);
/* pgregent-vip has exited, does not respond, or cannot be started. */
void vip_take_process_loss(struct vip_lease *l, int64_t now_ms);
/* version: the key's new one, or 0 if the write has failed or its outcome is unknown. */
void vip_take_outcome(struct vip_lease *l, int64_t version, int64_t now_ms);

/* The length of the lease, unless fast_failover lets it be longer. */
int64_t vip_lease_ms(const struct settings *set);
/* This machine answers for the address. */
bool vip_has_address(const struct vip_lease *l, int64_t now_ms);
/* This member still has to remove the address, or to release the key. */
bool vip_has_duties(const struct vip_lease *l, const struct vip_key *key, int64_t now_ms);
