/* Private to worker/ha: what the rules share while one call of ha_step runs. A rule returns true
 * when it decided: the plan is then complete, or ends with an awaited operation and
 * memory.cycle.stage names the rule that takes its answer. Every cycle starts from the facts again,
 * so a stage may be given up at any moment: nothing safe rests on its end. */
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
	/* facts that many rules ask for */
	char leader[LIMIT_NAME];     /* C's leader, or the injected one of failsafe mode; "" =
					unlocked */
	const char *leader_conn_url; /* never NULL */
	bool unlocked, injected;
	bool has_lock;	      /* by the keeper's proof; see step_init */
	bool paused, standby; /* standby: this is a standby cluster */
	bool pg_there;	      /* a postmaster exists */
	bool primary;	      /* PostgreSQL is, or must be taken for, a primary */
	bool starting;
	int64_t failsafe_void; /* X71: version of the map in /failsafe that nobody can stand on */
	bool history_is_older; /* than the data from the remote primary (X84) */
	enum sync_mode sync;
	bool sync_active, quorum_active;
	unsigned peer_count; /* answers in view.peers that this stage asked for; 0 elsewhere */
	/* The cluster operation whose rules run: see cluster_ops/driver.h. */
	const struct op_kind *op;
	const struct op_steps *op_steps;
};

/* What the stage that was awaited goes on with. */
enum ha_stage {
	STAGE_START = 0,
	STAGE_ADOPT,	    /* X2: leader key in my name moved to my lease */
	STAGE_CONFIRM_LOST, /* X3: C names another while the keeper holds the key: read again */
	STAGE_POLL,	    /* peers were asked; memory.poll.use says for which rule */
	STAGE_ACQUIRE,
	STAGE_FOLLOW,	  /* F1: C was read again; see memory.cycle.follow_why */
	STAGE_RECOVER,	  /* B5: C was read again */
	STAGE_WATCHDOG,	  /* G1; see memory.cycle.act_why */
	STAGE_SYNC,	  /* G3: /sync was written; see memory.cycle.act_why */
	STAGE_PREPROMOTE, /* G5 */
	STAGE_FAILSAFE,	  /* J1 */
	STAGE_INIT_RACE,  /* K1 */
	STAGE_BOOT_WATCHDOG,
	STAGE_BOOT_LEADER,    /* L4 */
	STAGE_BOOT_CANCEL,    /* L1: initialize was removed */
	STAGE_BOOT_PUBLISHED, /* X45: C was read again */
	STAGE_REINIT,	      /* O: C was read again */
	STAGE_ADOPTED,	      /* X195: the leader key was requested */
	STAGE_UPGRADE,	      /* X94: the leader key was requested */
	STAGE_GIVE_WAY,	      /* X95: /sync was written */
	STAGE_OP_ACQUIRE,     /* a cluster operation has requested the leader key */
	STAGE_COUNT,
};

enum poll_use {
	POLL_RACE = 1,	      /* D11 */
	POLL_MANUAL_TARGET,   /* D-M: the named candidate */
	POLL_MANUAL_LEADER,   /* D-M: I was the leader: is somebody else able? */
	POLL_MANUAL_RACE,     /* D-M: health check among the rest */
	POLL_HANDOVER,	      /* E-M from E4 */
	POLL_HANDOVER_START,  /* E-M from I5 */
	POLL_START_TIMEOUT,   /* I3 */
	POLL_CRASH_TASK,      /* H1 */
	POLL_CRASHED,	      /* B1 */
	POLL_HUNG,	      /* X90 */
	POLL_UNFIT,	      /* X196 */
	POLL_OUTAGE,	      /* X95, X98 */
	POLL_OUTAGE_FAILOVER, /* E-M while PostgreSQL cannot be stopped cleanly */
	POLL_BUSY_FAILOVER,   /* E-M during a task, while no outage is counted */
};

enum act_why { ACT_HAD_LOCK = 0, ACT_ACQUIRED };

enum follow_why {
	FOLLOW_NO_LOCK = 0, /* E6 */
	FOLLOW_LOST_RACE,   /* C3 */
	FOLLOW_NOT_ALLOWED, /* C4, nofailover */
	FOLLOW_NOT_HEALTHIEST,
	FOLLOW_STANDBY_LEADER,	 /* E4 in a standby cluster */
	FOLLOW_STANDBY_PROMOTED, /* C2 in a standby cluster */
};

/* step.c: facts, plan building */
void step_init(struct step *s, const struct ha_view *v, struct ha_memory *m,
	const struct ha_result *r, struct ha_plan *plan);
struct ha_action *plan_add(struct step *s, enum ha_action_kind kind);
bool plan_name(struct step *s, struct ha_action *a, const char *name);
void plan_note(struct step *s, int level, const char *fmt, ...) PRINTF(3, 4);
/* The cycle ends here, with this reason. Always true. */
bool plan_done(struct step *s, enum rule rule, const char *fmt, ...) PRINTF(3, 4);
/* The same; it goes on when people do what the reason says, so the member list shows it. */
bool plan_stuck(struct step *s, enum rule rule, const char *fmt, ...) PRINTF(3, 4);
/* The cycle goes on when the answer to the last action is there. Always true. */
bool plan_await(
	struct step *s, enum ha_stage stage, enum ha_await await, int64_t wait_ms, enum rule rule);
bool plan_reread(struct step *s, enum ha_stage stage, enum rule rule);
struct ha_action *plan_task(struct step *s, enum ha_task task);
/* A change of the upstream: a task if it needs a restart, otherwise a reload. */
struct ha_follow *plan_follow(struct step *s, bool restart);
/* Task DEMOTE with the verdict that its mode needs. */
struct ha_action *plan_demote(struct step *s, enum ha_demote_mode mode);
void plan_wake(struct step *s, int64_t at_ms); /* next_run at the latest then */
void plan_set_role(struct step *s, enum pg_role role);
/* Outside of a task. The supervisor turns harder by itself when the time is over: until then it is
 * told once. */
void plan_stop_at_once(struct step *s);
/* Runs on_stop once for a postmaster that has exited, unless a task has run it. */
void plan_on_stop(struct step *s);
bool stop_is_ordered(const struct step *s);
uint64_t my_position(const struct step *s);
int64_t my_timeline(const struct step *s); /* 0 = unknown */
bool is_nofailover(const struct step *s);
/* Is this walsender the member's? By application_name, as PostgreSQL shows it. */
bool sender_is(const struct step *s, const struct pg_walsender *w, const char *member);
/* Rewind or removal of a diverged directory is allowed. */
bool rewind_allowed(const struct step *s);
void rewind_trigger(struct step *s);

/* decide.c */
bool cycle_run(struct step *s);		  /* A, from the start */
bool fence_overdue(const struct step *s); /* X4 */

/* cycle_end.c */
bool finish_cycle(struct step *s); /* A18, A19 */

/* crash.c: B and 6.5 */
bool rule_after_demotion(struct step *s);
bool rule_crashed(struct step *s);
bool start_failed_lately(struct step *s);
bool stage_recover(struct step *s);
bool crashed_polled(struct step *s, bool possible);
bool rewind_step(struct step *s);
/* pg_rewind went through, and nothing says that it copied from another one than the leader of now.
 */
bool rewound_for_leader(const struct step *s);
bool rewind_check_comes_first(const struct step *s);

/* hung_primary.c */
bool rule_hung(struct step *s);
bool hung_polled(struct step *s, bool possible);
void hung_while_stopping(struct step *s);

/* unfit_leader.c: X196, X197 */
void unfit_remember(struct step *s);
bool rule_unfit_leader(struct step *s);
bool unfit_polled(struct step *s, bool possible);
bool unfit_holds_sync(struct step *s, bool has_voters, bool has_standbys);

/* wal_space.c: X110 to X112 */
void space_remember(struct step *s);
void space_request_switchover(struct step *s);
bool space_recovery_waits(struct step *s, enum rule rule); /* true = decided: not yet */
bool space_rewind_waits(struct step *s);

/* history_key.c */
void history_step(struct step *s);	  /* G3 */
void history_of_remote(struct step *s);	  /* X84, of a standby leader */
bool history_comes_first(struct step *s); /* X84, before a promotion */
void history_data_from_remote(struct step *s);
bool history_predates_data(const struct cluster *c, const struct ha_memory *m);
bool history_applies(const struct step *s);

/* adopted.c: X195 */
bool rule_adopted(struct step *s);
bool stage_adopted(struct step *s);

/* major_upgrade.c: X94 */
bool rule_major_upgrade(struct step *s);
bool stage_upgrade(struct step *s);

/* cluster_ops/ */
void op_remember(struct step *s);
bool stage_op_acquire(struct step *s);
bool rule_pg_upgrade(struct step *s); /* X130 to X133 */
bool rule_restore(struct step *s);    /* X150 to X153 */

/* race.c: C, D */
bool rule_no_leader(struct step *s);
bool stage_acquire(struct step *s);
bool race_polled(struct step *s, enum poll_use use);
bool race_answer(struct step *s, bool yes);	  /* C2 or C4, C5 */
bool race_self_ok(struct step *s, bool with_lag); /* lag, timeline, divergence */
uint64_t race_timeline_end(const struct step *s);
bool race_diverged(const struct step *s);
uint64_t race_last_position(const struct step *s); /* of the last leader */
bool race_lagging(
	const struct step *s, uint64_t position); /* behind it, by maximum_lag_on_failover */
/* Has this one a word in the race? */
bool race_wants(const struct step *s, const char *name, const char *api_url, bool nofailover);
/* Start a poll: names are added to *out. */
void poll_begin(struct step *s, enum poll_use use, struct ha_action **out);
bool poll_outdated(const struct step *s); /* X52 */

/* race_peers.c */
bool race_peer_barred(const struct step *s, const struct ha_peer *p); /* X26 */
bool race_health(struct step *s, const char *former); /* by what the others answered */
void race_tell_who_was_first(struct step *s);

/* handover.c: E-M, D-M, 3.6 */
bool handover_leader(struct step *s, enum poll_use use); /* E-M: true = decided */
bool handover_leader_polled(struct step *s, bool possible);
bool handover_step_down(struct step *s); /* a clean demotion; it cancels a running task */
enum may { MAY_NO = 0, MAY_YES, MAY_GO_ON, MAY_AWAIT };
enum may handover_no_leader(struct step *s); /* D-M */
bool handover_no_leader_polled(struct step *s, enum poll_use use);
/* 3.6; true = asked, false = nobody to ask (impossible). */
bool failover_ask(struct step *s, enum poll_use use, bool exclude_candidate);
bool failover_possible(struct step *s, bool exclude_candidate);
bool handover_open(const struct step *s);	 /* a request that counts now */
bool handover_is_failover(const struct step *s); /* a manual failover to another member */
void handover_refuse(struct step *s);		 /* no candidate can take over */
bool handover_void(struct step *s);		 /* X72 */
void handover_void_failed(struct step *s);
bool handover_remove(struct step *s); /* X72, not waited for; true = there was one */
void handover_late(struct step *s);   /* X72, while a demotion runs */
const char *handover_word(const struct step *s);
/* Names that may take over, for the early release of a clean stop; fills names and quorum. */
void failover_names(struct step *s, struct ha_action *a);

/* failover_interrupt.c: E-M */
bool rule_failover_interrupts(struct step *s);
bool failover_interrupt_polled(struct step *s, bool possible);

/* slot_ready.c: X115, X116. True = decided: the leader does not stop for the switchover now. */
bool slots_hold_switchover(struct step *s);
bool may_take_over(const struct step *s, const struct member *p, bool exclude_candidate);

/* candidate_ready.c: X50 */
int64_t candidate_begin_wait(struct step *s);
bool candidate_is_expected(const struct step *s);
const char *candidates_lack(struct step *s);
bool candidate_wait(struct step *s, const char *what); /* false = the time is over */

/* leader.c: E, G */
bool rule_lock_lost(struct step *s);
bool rule_leader_exists(struct step *s);
bool leader_after_handover(struct step *s); /* E4 after E-M said nothing */
bool act_primary(struct step *s, enum act_why why);
bool stage_watchdog(struct step *s);
bool act_primary_done(struct step *s, enum act_why why);
bool lock_usable(const struct step *s); /* Patroni's "lock update succeeded" */

/* endless_shutdown.c: X185, X186. It only adds actions, and decides no cycle. */
bool rule_endless_shutdown(struct step *s);

/* outage.c: X98 to X100 */
void outage_remember(struct step *s);
bool rule_outage(struct step *s);
bool still_in_recovery(const struct step *s);  /* by pg_control, while SQL fails */
bool outage_is_acted_on(const struct step *s); /* the rules of outage.c apply to its cause */
bool outage_lets_key_expire(struct step *s);
bool outage_polled(struct step *s);
bool outage_failover_polled(struct step *s, bool possible);
void outage_step_down(struct step *s); /* without waiting for PostgreSQL or for the task */
void outage_count_attempt(struct step *s, int64_t timeline);
int64_t outage_doubled_ms(const struct step *s, int64_t limit_ms);

/* promotion.c: G4, X95 */
void promotion_remember(struct step *s);
bool promotion_replays(const struct step *s); /* it was signalled, and WAL replay advances */
bool promotion_stalled(const struct step *s);
bool promotion_hand_over(struct step *s); /* by the responses of a poll; true = decided */
bool promotion_stopping(struct step *s);  /* true = decided */
bool promotion_left_to_others(struct step *s);
bool promotion_stopped(struct step *s);
bool stage_give_way(struct step *s);
bool promotion_report(struct step *s); /* true = decided */

/* timeline.c: X80 to X82 */
void timeline_remember(struct step *s);
bool timeline_waits(struct step *s); /* true = decided: not yet */
void timeline_won(struct step *s);
bool timeline_just_won(const struct step *s);
/* failure: why the rewind came to nothing, or NULL. True = nothing mends it. */
bool timeline_diverged(struct step *s, const char *failure);

/* repair.c: X105 to X109 */
void repair_remember(struct step *s);
bool rule_repair(struct step *s);
bool repair_start_is_futile(const struct step *s); /* the running task may be cancelled */
bool repair_before_start(struct step *s); /* true = decided: the standby is not started now */

/* replica.c: F */
bool follow(struct step *s, enum follow_why why);
bool stage_follow(struct step *s);
void follow_remember(struct step *s);

/* F2. False = none; out may be HA_TARGET_REMOTE. */
bool follow_target(const struct step *s, char out[static LIMIT_NAME]);
/* X77 with the lock: a standby leader that does not accept connections yet is told where the remote
 * primary is, like anybody else by F10. */
void follow_while_starting(struct step *s);
/* Can it be followed now? The remote primary always: its address is in the configuration. */
bool target_has_address(const struct step *s, const char *target);

/* task_rules.c: H, I */
bool rule_task_running(struct step *s);
bool lock_updated(struct step *s); /* the line of H2 */
bool task_crash_polled(struct step *s, bool possible);
bool rule_starting(struct step *s);
bool starting_polled(struct step *s, enum poll_use use, bool possible);
void task_ended(struct step *s);

/* failsafe.c: J */
bool rule_store_failing(struct step *s);
bool stage_failsafe(struct step *s);
void failsafe_wake(struct step *s);
void failsafe_map_step(struct step *s);				/* E3, X71 */
bool failsafe_excludes(const struct step *s, const char *name); /* D9 */
bool failsafe_names_only_me(const struct step *s);
bool failsafe_promise_forgotten(struct step *s); /* X13 */
bool failsafe_word_forbids(struct step *s);	 /* X17 */
void failsafe_inject(struct step *s);
void failsafe_looked(struct step *s);	 /* X71 */
bool failsafe_heir_acts(struct step *s); /* X74 */

/* bootstrap_plan.c: K, L */
bool bootstrap_empty(struct step *s);
bool stage_init_race(struct step *s);
bool rule_bootstrapping(struct step *s);
bool stage_boot_cancel(struct step *s);
bool stage_boot_published(struct step *s);
/* interrupted.c: what a death left half done */
bool bootstrap_open(const struct step *s); /* `initialize` is there and empty, nothing ever led */
bool bootstrap_lost_its_key(
	const struct step *s);			 /* `initialize` is gone, and the marker is there */
bool bootstrap_unfinished(const struct step *s); /* either, and this may be its directory */
bool data_dir_unfinished(const struct step *s);	 /* no server: to be made anew */
bool bootstrap_unclaimed(struct step *s);	 /* empty key, a whole directory, no mark */
bool bootstrap_awaited(struct step *s);		 /* ... while another member makes a cluster */
bool rule_resume(struct step *s);
bool rule_interrupted(struct step *s);
bool rule_orphan_job(struct step *s);
bool rule_rewind_interrupted(struct step *s);
bool stage_boot_watchdog(struct step *s);
bool stage_boot_leader(struct step *s);
/* Clone source of K2: true = found. */
bool clone_source(const struct step *s, bool from_leader, char out[static LIMIT_NAME]);

/* pause.c */
bool pause_changed(struct step *s);	     /* A4 */
bool pause_sysid_mismatch(struct step *s);   /* A14 */
bool pause_not_running(struct step *s);	     /* A16 */
bool pause_lock_not_primary(struct step *s); /* E1, E2 */
bool pause_follow(struct step *s, bool have_target, bool *out_decided);

/* standby.c */
bool standby_demote(struct step *s, const char *reason);
bool standby_demote_cut_off(struct step *s); /* the same while the DCS is unreachable */
bool standby_keeps_failsafe(const struct step *s);
void standby_drop_sync(struct step *s);	   /* X93 */
bool standby_target(const struct step *s); /* the remote member is the one to follow */

/* request_rules.c: N, O, shutdown */
bool rule_shutdown(struct step *s);
bool rule_reinit(struct step *s);
bool stage_reinit(struct step *s);
void refuse_unreached(struct step *s);	 /* N, O: a rule before them has ended the cycle */
bool restart_while_down(struct step *s); /* N1 in pause */
bool rule_restart(struct step *s);
void iso_time(int64_t wall_us, char out[static 40]);
enum due { DUE_NO = 0, DUE_NOW, DUE_STALE };
enum due schedule_due(struct step *s, const char *what, int64_t at_wall_us, bool bad);
/* while_not_sync: true = still waiting to be released from the voters. */
bool wait_not_sync(struct step *s);

/* sync.c: 5.5, 5.6 */
bool sync_step(struct step *s, enum act_why why); /* true = awaits */
void sync_keep_strict(struct step *s);		  /* X63 */
void sync_end_first_wait(struct step *s);	  /* X97 */
void sync_start_strict(struct step *s);		  /* before a start as primary */
bool stage_sync(struct step *s);
bool sync_prepromote(struct step *s); /* true = awaits or postponed */
bool stage_prepromote(struct step *s);
bool promote_now(struct step *s);    /* leader.c: the end of G5 */
bool leave_upstream(struct step *s); /* leader.c: X56; true = it is asked for */
