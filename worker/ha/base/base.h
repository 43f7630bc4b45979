/* The state and the helpers that all HA rules share during one call of ha_step().
 *
 * A rule returns true if it has decided. It has then either ended the HA cycle with plan_done(), or
 * planned a request and called plan_await(). In the second case, a later ha_step() passes the
 * response to the handler that memory.cycle.stage selects. If the situation changes meanwhile, the
 * HA cycle starts over and skips the handler, so safety must not depend on the handler running. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/model/ha_plan.h"
#include "common/model/ha_view.h"
#include "common/model/rules.h"

struct step {
	const struct ha_view *v;
	const struct settings *set;
	const struct cluster *c;
	const struct ha_result *r;
	struct ha_memory *m;
	struct ha_plan *plan;
	/* The holder of the leader key; "" = none. If the key is free, this is the primary whose
	 * failsafe request this member has recently acknowledged, and `injected` is set. */
	char leader[LIMIT_NAME];
	const char *leader_conn_url; /* never NULL */
	bool unlocked, injected;
	bool has_lock;	      /* This member holds the leader key. */
	bool paused, standby; /* in maintenance mode; in a standby cluster */
	bool stopped;	      /* pgregentctl stop applies to this member now. */
	bool pg_there;	      /* A postmaster exists. */
	bool primary;	      /* PostgreSQL is a primary, or may be one. */
	bool starting;
	enum sync_mode sync;
	bool sync_active, quorum_active;
	bool key_must_expire; /* No rule may renew the lease (X4, X100). */
	bool again;	      /* The table of rules must run again. */
	unsigned peer_count;  /* number of responses in v->peers; 0 except in STAGE_POLL */
	/* The restore or major upgrade whose rules are running (cluster_ops/driver.h). */
	const struct op_kind *op;
	const struct op_steps *op_steps;
};

/* Where an HA cycle continues after an awaited response. Each comment says what was awaited. */
enum ha_stage {
	STAGE_START = 0,
	STAGE_ADOPT,	    /* the leader key was moved to this worker's lease (X2) */
	STAGE_CONFIRM_LOST, /* the DCS was read again, to see who holds the key (X3) */
	STAGE_POLL,	    /* other members were polled; memory.poll.use says why */
	STAGE_ACQUIRE,
	STAGE_FOLLOW,	  /* the DCS was read again, before following a leader (F1) */
	STAGE_RECOVER,	  /* the DCS was read again, before a start as a standby (B5) */
	STAGE_WATCHDOG,	  /* the watchdog was armed (G1) */
	STAGE_SYNC,	  /* the primary wrote /sync (G3) */
	STAGE_PREPROMOTE, /* /sync was written before a promotion (G5) */
	STAGE_FAILSAFE,	  /* the members in /failsafe were contacted (J1) */
	STAGE_INIT_RACE,  /* this member tried to create /initialize, to bootstrap (K1) */
	STAGE_BOOT_WATCHDOG,
	STAGE_BOOT_LEADER,    /* the leader key was requested after a bootstrap (L4) */
	STAGE_BOOT_CANCEL,    /* /initialize was deleted after an unfinished bootstrap (L1) */
	STAGE_BOOT_PUBLISHED, /* the DCS was read to see if it has the new cluster (X45) */
	STAGE_REINIT,	      /* the DCS was read again, before a reinit (O) */
	STAGE_ADOPTED,	      /* the leader key was requested for a pre-existing server (X195) */
	STAGE_MANUAL_UPGRADE, /* the leader key was requested after pg_upgrade (X94) */
	STAGE_GIVE_WAY,	      /* a successor was written to /sync, as a promotion stalled (X95) */
	STAGE_OP_ACQUIRE,     /* a restore or major upgrade has requested the leader key */
	STAGE_RESUME_ACQUIRE, /* the leader key was requested after pgregentctl start (X203) */
	STAGE_RESUME_READ,    /* the DCS was read again after taking the leader key (X203) */
	STAGE_RESTART_READ,
	STAGE_REBUILD_ACQUIRE, /* the leader key was requested after reinit --from-remote (X272) */
	STAGE_COUNT,
};

/* Why the other members are polled over their REST API. */
enum poll_use {
	POLL_RACE = 1,	       /* the ordinary leader race (D11) */
	POLL_MANUAL_TARGET,    /* checks if the candidate in /failover can lead (D-M) */
	POLL_MANUAL_LEADER,    /* the former leader checks if another member can lead (D-M) */
	POLL_MANUAL_RACE,      /* the leader race while /failover holds a request (D-M) */
	POLL_SWITCHOVER,       /* a running leader has found a request in /failover */
	POLL_SWITCHOVER_START, /* a leader that is starting has found a request in /failover */
	POLL_START_TIMEOUT,    /* the start of the leader has timed out (I3) */
	POLL_CRASH_TASK,       /* the crash recovery of the leader has timed out (H1) */
	POLL_CRASHED,	       /* the primary has crashed (B1) */
	POLL_HUNG,	       /* the primary hangs (X90) */
	POLL_UNFIT,	       /* the primary fails its service checks (X196) */
	POLL_OUTAGE,	       /* the leader accepts no commits (X95, X98) */
	POLL_OUTAGE_FAILOVER,  /* a manual failover while no clean stop is possible */
	POLL_BUSY_FAILOVER,    /* a manual failover while the leader runs a task */
	POLL_LAPSED,	       /* the leader key has outlived its lease (X361) */
};

enum act_why { ACT_HAD_LOCK = 0, ACT_ACQUIRED };

enum follow_why {
	FOLLOW_NO_LOCK = 0, /* another member holds the leader key (E6) */
	FOLLOW_LOST_RACE,   /* another member took the key first (C3) */
	FOLLOW_NOT_ALLOWED, /* this member has the tag nofailover (C4) */
	FOLLOW_NOT_HEALTHIEST,
	FOLLOW_STANDBY_LEADER,	 /* this member is the standby leader (E4) */
	FOLLOW_STANDBY_PROMOTED, /* this member has just become the standby leader (C2) */
};

enum may { MAY_NO = 0, MAY_YES, MAY_GO_ON, MAY_AWAIT };
enum due { DUE_NO = 0, DUE_NOW, DUE_STALE };

/* facts.c */
bool failsafe_acknowledged(const struct step *s);
void step_init(struct step *s, const struct ha_view *v, struct ha_memory *m,
	const struct ha_result *r, struct ha_plan *plan);
bool stop_is_ordered(const struct step *s);
uint64_t my_position(const struct step *s);
int64_t my_timeline(const struct step *s);
bool sender_is(const struct step *s, const struct pg_walsender *w, const char *member);
bool is_nofailover(const struct step *s);
bool rewind_allowed(const struct step *s);
bool rewind_is_pending(const struct step *s);
bool lease_is_usable(const struct step *s);
bool fence_overdue(const struct step *s);
bool leader_key_just_won(const struct step *s);

/* plan.c */
struct ha_action *plan_add(struct step *s, enum ha_action_kind kind);
bool plan_name(struct step *s, struct ha_action *a, const char *name);
void plan_note(struct step *s, int level, const char *fmt, ...) PRINTF(3, 4);
bool plan_done(struct step *s, enum rule rule, const char *fmt, ...) PRINTF(3, 4);
bool plan_stuck(struct step *s, enum rule rule, const char *fmt, ...) PRINTF(3, 4);
bool plan_await(
	struct step *s, enum ha_stage stage, enum ha_await await, int64_t wait_ms, enum rule rule);
bool plan_reread(struct step *s, enum ha_stage stage, enum rule rule);
bool cycle_again(struct step *s);
bool plan_requested_reinit(struct step *s);
struct ha_action *plan_task(struct step *s, enum ha_task task);
struct ha_follow *plan_follow(struct step *s, bool restart);
struct ha_action *plan_demote(struct step *s, enum ha_demote_mode mode);
void plan_hold_key(struct step *s, bool hold); /* sets whether to keep renewing the lease */
void plan_release(struct step *s);
void plan_wake(struct step *s, int64_t at_ms);
void plan_set_role(struct step *s, enum pg_role role);
void plan_stop_at_once(struct step *s);
void plan_on_stop(struct step *s);
bool plan_task_continues(struct step *s);
bool start_failed_lately(struct step *s);

/* transitions.c */
void leader_key_won(struct step *s, bool won);
void leader_key_was_held(struct step *s);
void race_is_over(struct step *s);
void history_is_due_first(struct step *s, bool due);
void promotion_has_reason(struct step *s, const char *reason);
void promotion_reason_is_unused(struct step *s);
void promotion_begins(struct step *s);
void demotion_forget(struct step *s);
void release_waits(struct step *s, int64_t wait_ms);
void start_is_awaited(struct step *s, bool awaited);
void restart_is_awaited(struct step *s, int64_t timeout_ms);
void start_failures_forget(struct step *s);
void crash_recovery_forget(struct step *s);
void rewind_trigger(struct step *s);
void rewind_check_before_streaming(struct step *s);
void rewind_forget(struct step *s);
void rewind_source_is_ready(struct step *s);
void rewind_check_confirmed(struct step *s);
void remote_origin_forget(struct step *s);
void old_data_forget(struct step *s);

/* step_down.c */
int64_t outage_doubled_ms(const struct step *s, int64_t limit_ms);
void race_stay_out(struct step *s, bool unable);
void outage_count_attempt(struct step *s, int64_t timeline);
int64_t unfit_step_down_ms(const struct step *s);
bool unfit_may_step_down(const struct step *s);

/* failover_key.c */
const char *failover_request_name(const struct step *s);
const char *failover_request_noun(const struct step *s);
bool failover_request_is_open(const struct step *s);
void failover_request_undone(struct step *s); /* records when a switchover was abandoned (X6) */
void failover_request_clear(struct step *s);
bool failover_is_manual(const struct step *s);
void failover_request_refuse(struct step *s);
bool switchover_remove(struct step *s);
bool switchover_removal_pending(struct step *s);
void switchover_removal_failed(struct step *s);
void switchover_remove_late(struct step *s);

/* other_site.c */
void site_remember(struct step *s);
bool site_superseded(const struct step *s); /* this member must not begin to write */
const char *site_superseded_how(const struct step *s);
bool site_awaited(struct step *s); /* directly before this member would begin to write */
bool rule_site_superseded(struct step *s);

/* schedule.c */
void iso_time(int64_t wall_us, char out[static 40]);
enum due schedule_due(struct step *s, const char *what, int64_t at_wall_us, bool bad);
