/* The lease manager ("keeper") decides when the leader key is renewed, released, or adopted (moved
 * from a previous worker's lease to this one's). It reports each lease to the supervisor. A report
 * with lease_until_ms = 0 means that the lease has ended. This code does no I/O and reads no clock,
 * so tests/sim can run it. worker/store/keeper.c carries out the planned actions in order. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/model/ha_plan.h"
#include "common/model/ha_view.h"

enum keeper_op {
	KEEPER_OP_NONE = 0,
	KEEPER_OP_RENEW,   /* renew the lease, then check that the leader key is attached to it */
	KEEPER_OP_ACQUIRE, /* create the key with this worker's lease */
	KEEPER_OP_ADOPT,   /* move the key to this lease by compare-and-swap on .version */
	KEEPER_OP_TAKE,	   /* after a bootstrap: RENEW if the key is held, else ACQUIRE */
	KEEPER_OP_REWRITE, /* give the held key a new revision, by compare-and-swap on .version */
	KEEPER_OP_RELEASE, /* delete the key if this lease holds it at revision .version */
};

enum keeper_event_kind {
	KEEPER_TICK = 0,   /* the time returned by keeper_next_ms() has come */
	KEEPER_CONFIG,	   /* the current ttl, loop_wait, retry_timeout and maintenance mode */
	KEEPER_VERDICT,	   /* whether the HA cycle at .at_ms wants to keep the key */
	KEEPER_SNAPSHOT,   /* a current snapshot of the DCS */
	KEEPER_ACQUIRE,	   /* HA_ACQUIRE: create the key, or adopt it if .leader_version is set */
	KEEPER_TAKE,	   /* HA_TAKE_LEADER: take the key after a bootstrap */
	KEEPER_RELEASE,	   /* HA_RELEASE: release the key, as PostgreSQL can no longer write */
	KEEPER_ANSWER,	   /* outcome of a KEEPER_SEND */
	KEEPER_ACK,	   /* the supervisor's answer to a KEEPER_REPORT */
	KEEPER_FAILSAFE,   /* a failsafe round succeeded, and is valid until .at_ms + ttl */
	KEEPER_SUPERVISOR, /* the supervisor stopped responding, or responds again */
	KEEPER_PROOF,	   /* the supervisor was just told that PostgreSQL is in recovery */
	KEEPER_DOUBT,	   /* HA_RENEW: renew now, as the supervisor may have no valid lease */
	KEEPER_REWRITE,	   /* give the key a new revision, which ends a short lease (arming.h) */
	KEEPER_ARMED,	   /* a short lease begins or ends, as .armed says */
};

struct keeper_event {
	enum keeper_event_kind kind;
	int64_t busy_ms; /* total time that the worker has spent working, not waiting for events */
	/* CONFIG */
	int64_t ttl_ms, loop_wait_ms, retry_timeout_ms;
	bool paused, pause_enforce;
	bool unproven; /* PostgreSQL is a standby, but the supervisor was not told so recently */
	/* VERDICT */
	enum ha_verdict verdict;
	int64_t at_ms; /* VERDICT, FAILSAFE */
	/* SNAPSHOT */
	bool leader_is_me, session_is_mine, no_leader; /* no_leader: there is no leader key */
	bool namesake;	   /* the leader key has this member's name, but another node took it */
	bool other_holder; /* the key's holder has changed since the previous snapshot */
	int64_t leader_version, revision;
	int64_t timeline; /* the highest timeline ID that the DCS shows */
	/* ACQUIRE, TAKE, RELEASE */
	int64_t deadline_ms;
	/* ANSWER */
	enum keeper_op op;
	uint32_t epoch; /* copied from the KEEPER_SEND action that is answered */
	enum ha_outcome outcome;
	int64_t sent_at_ms, lease_ttl_ms, version;
	bool lease_gone;
	/* ACK */
	uint64_t seq;
	bool accepted;
	/* SUPERVISOR */
	bool alive;
	/* ARMED */
	bool armed;
};

enum keeper_action_kind {
	KEEPER_SEND = 1, /* send .op to the DCS; .other selects another endpoint and connection */
	KEEPER_REPORT,	 /* report the lease to the supervisor with MSG_LEASE */
	KEEPER_DONE,	 /* pass the result of KEEPER_ACQUIRE, TAKE or RELEASE to ha_step() */
	KEEPER_SET_TTL,	 /* set the ttl of the DCS lease to .ttl_ms */
	KEEPER_WAKE,	 /* the state of the leader key has changed: run an HA cycle now */
	KEEPER_READ,	 /* read the DCS now; on success, KEEPER_SNAPSHOT follows */
	KEEPER_PROVE,	 /* check that PostgreSQL is a standby; if so, KEEPER_PROOF follows */
};

struct keeper_action {
	enum keeper_action_kind kind;
	enum keeper_op op;
	uint32_t epoch;
	bool other, pause_enforce;
	uint32_t policy; /* enum lease_policy */
	int64_t version, deadline_ms;
	uint64_t seq;
	int64_t sent_at_ms, lease_until_ms, ttl_ms;
	enum ha_outcome outcome;
};

#define KEEPER_ACTIONS_MAX	8
#define KEEPER_OPEN_MAX		10   /* maximum number of renewals that await a response */
#define KEEPER_OPEN_REGULAR	2    /* places among them that slow retries must leave free */
#define KEEPER_OPEN_SLOW	4    /* regular renewals that may overlap beyond retry_timeout */
#define KEEPER_REGAIN_MS	500  /* longest wait to recreate a deleted leader key */
#define KEEPER_REREAD_MS	1000 /* longest wait for a DCS snapshot after a refused release */
#define KEEPER_REPEAT_MS	200  /* interval between retries of a renewal without a response */
#define KEEPER_REPEAT_BUDGET_MS 1000 /* longest timeout of a repeated renewal */
#define KEEPER_ACK_WAIT_MS	500  /* delay before a lease report is resent to the supervisor */

struct keeper_plan {
	struct keeper_action actions[KEEPER_ACTIONS_MAX];
	unsigned count;
};

enum keeper_phase {
	KEEPER_START = 0, /* this worker has not read the DCS yet */
	KEEPER_IDLE,	  /* this worker does not hold the leader key */
	KEEPER_ADOPTING,
	KEEPER_ACQUIRING,
	KEEPER_HOLDING,	  /* this worker held the leader key at the last check */
	KEEPER_ZEROING,	  /* before a release: the supervisor has yet to accept the lease's end */
	KEEPER_RELEASING, /* the release has been sent to the DCS */
	KEEPER_REGAINING, /* the key vanished before its lease ended, and is being recreated */
};

/* The lease manager's state. It has no pointers, so it can be copied. */
struct keeper {
	enum keeper_phase phase;
	int64_t ttl_ms, loop_wait_ms, retry_timeout_ms;
	bool paused, pause_enforce, supervisor_silent;
	/* When maintenance mode ends, fencing may stay off until a query confirms that this
	 * member's PostgreSQL is in recovery. This is the deadline of that wait; 0 = not
	 * waiting. */
	int64_t resume_at_ms;
	bool next_paused, next_pause_enforce;
	bool lost; /* the key is lost, and the supervisor has not confirmed the lease's end */
	enum ha_verdict verdict;
	int64_t verdict_at_ms;
	uint32_t epoch;	     /* tags DCS requests; incremented to ignore outstanding responses */
	int64_t key_version; /* revision of this worker's last write of the key; 0 = unknown */
	int64_t adopt_version;
	int64_t given_up_version; /* key revision that a delayed release may yet delete; 0 = none */
	int64_t refused_version;  /* key revision that the DCS refused to delete; 0 = none */
	int64_t released_version; /* key revision that this worker has deleted; 0 = none */
	/* Whether this worker held the key when the release began. A write of its own may then be
	 * in flight, and give the key a new revision before the release arrives. */
	bool releases_held_key;
	int64_t reread_until_ms; /* deadline for the snapshot after a refused release; 0 = none */
	/* the last lease that the DCS confirmed */
	int64_t lease_sent_ms, lease_until_ms, lease_ttl_ms;
	/* the last successful round of failsafe requests */
	int64_t failsafe_sent_ms, failsafe_until_ms;
	/* lease reports to the supervisor */
	uint64_t seq, ack_seq;
	int64_t report_sent_at_ms, report_until_ms, report_made_ms, acked_until_ms, last_sent_at_ms;
	uint32_t report_policy;
	int64_t store_ttl_ms; /* the ttl last passed to the DCS; 0 = none */
	/* The seq of the lease report that announced a lowered ttl; 0 = none. The DCS gets that ttl
	 * only after the supervisor has accepted the shorter lease. */
	uint64_t ttl_seq;
	bool supervisor_has_none; /* the supervisor has accepted that there is no lease */
	bool armed; /* fast_failover's short lease is on, so a deleted key is not recreated */
	/* rewrites_sent counts the KEEPER_OP_REWRITE requests. Each success copies that count to
	 * `rewrites`. */
	unsigned rewrites_sent, rewrites;
	/* renewals */
	int64_t renew_at_ms, resend_at_ms, unanswered_since_ms;
	int64_t busy_ms;	 /* keeper_event.busy_ms of the last event */
	int64_t resend_busy_ms;	 /* busy_ms at the time when resend_at_ms was set */
	int64_t regain_until_ms; /* REGAINING: the key is lost if no response comes by then */
	bool regain_reads;	 /* REGAINING: the DCS is read before the key is recreated */
	int64_t timeline;	 /* highest timeline ID in the DCS while the key was last held */
	unsigned open;
	/* the acquire, adoption or release whose result is outstanding */
	enum keeper_op pending;
	int64_t pending_deadline_ms;
};

/* Initializes a new worker's state from the last lease report that the supervisor received. */
void keeper_init(struct keeper *k, uint64_t lease_seq, int64_t inherited_until_ms, int64_t now_ms);
void keeper_step(
	struct keeper *k, const struct keeper_event *ev, int64_t now_ms, struct keeper_plan *plan);
/* Returns when to call keeper_step() with KEEPER_TICK, or INT64_MAX if no timer is needed. */
int64_t keeper_next_ms(const struct keeper *k, int64_t now_ms);

/* The state of the leader key, as the HA rules see it. */
enum ha_lock keeper_lock(const struct keeper *k, int64_t now_ms);
bool keeper_busy(const struct keeper *k); /* whether a request to get the leader key is running */
/* Tells a bootstrap whether it holds the leader key, may request it, or must wait. */
enum keeper_key { KEEPER_KEY_MINE, KEEPER_KEY_ASK, KEEPER_KEY_WAIT };
enum keeper_key keeper_key_of(const struct keeper *k, int64_t now_ms);
int64_t keeper_lease_until_ms(const struct keeper *k);
/* Whether the supervisor, too, has no lease under which it would let a primary run. */
bool keeper_lease_is_over(const struct keeper *k, int64_t now_ms);
/* Returns when the primary must be demoted unless its lease is renewed, or 0 without a lease. */
int64_t keeper_gentle_ms(const struct keeper *k);
/* Whether an HA cycle chose to keep the key within the last 2 * loop_wait + retry_timeout. A worker
 * whose HA cycles have stopped must not keep the key. */
bool keeper_verdict_holds(const struct keeper *k, int64_t now_ms);
/* When a primary without the DCS begins its demotion: lease_until - fence_margin - ttl/6. */
int64_t keeper_gentle_of(int64_t lease_until_ms, int64_t ttl_ms);
