/* The ordered table of HA rules, and ha_step(), which runs it. docs/reference/rules.md describes
 * each rule, and the header of each subfolder its subject. Nothing in worker/ha does I/O or reads
 * a clock. */
#include "worker/ha/bootstrap/bootstrap.h"
#include "worker/ha/cluster_ops/driver.h"
#include "worker/ha/cycle_end.h"
#include "worker/ha/election/election.h"
#include "worker/ha/eligibility/eligibility.h"
#include "worker/ha/failsafe/failsafe.h"
#include "worker/ha/leader/leader.h"
#include "worker/ha/lease/lease.h"
#include "worker/ha/outage/outage.h"
#include "worker/ha/postgres/postgres.h"
#include "worker/ha/repair/repair.h"
#include "worker/ha/replica/replica.h"
#include "worker/ha/requests/requests.h"
#include "worker/ha/space/space.h"
#include "worker/ha/stop/stop.h"
#include "worker/ha/sync/sync.h"

/* Turns the watchdog off in maintenance mode. When the mode ends, resets the rewind state, because
 * a user may have changed PostgreSQL in any way (A4). */
static void pause_changed(struct step *s)
{
	if (s->paused) {
		if (s->v->watchdog_armed)
			plan_add(s, HA_WATCHDOG_OFF);
		s->m->cycle.was_paused = true;
		return;
	}
	if (!s->m->cycle.was_paused)
		return;
	s->m->cycle.was_paused = false;
	/* If a check for divergence or a rewind was pending, request the check again after the
	 * reset. On a standby leader nothing else would request it. */
	bool open = s->m->rewind.state == REWIND_CHECK || s->m->rewind.state == REWIND_NEED;
	rewind_forget(s);
	if (open && !s->primary)
		rewind_trigger(s);
}

/* The rules run in this order until one decides. docs/reference/rules.md explains the rule numbers.
 *
 * - rule_site_superseded must precede every rule that can wait while a primary runs.
 * - rule_outage and rule_failover_interrupts interrupt a waiting leader. They must precede every
 *   rule that can wait while this member holds the leader key.
 * - rule_pg_upgrade, rule_restore and rule_stop must precede the rules that start PostgreSQL.
 * - rule_stop must also precede the rules that take the leader key.
 * - rule_resume and rule_manual_upgrade must precede rule_keys and rule_system_id, which write
 *   /initialize.
 * - rule_hung must precede rule_starting, because a new worker sees a hung server as one that is
 *   starting. */
static bool (*const cycle_rules[])(struct step *) = {
	rule_dcs_not_read,	  /* X0 */
	rule_site_superseded,	  /* X262 */
	rule_endless_shutdown,	  /* X185, X186 */
	rule_outage,		  /* X98 */
	rule_failover_interrupts, /* E-M */
	rule_shutdown,		  /* 1.15 */
	rule_adopt_key,		  /* X2 */
	rule_pg_upgrade,	  /* X130 to X133 */
	rule_restore,		  /* X150 to X153 */
	rule_lock_lost,		  /* X1, E5 */
	rule_dcs_unreachable,	  /* J */
	rule_foreign_key,	  /* X3 */
	rule_stop,		  /* X200, X201 */
	rule_resume,		  /* X40 */
	rule_manual_upgrade,	  /* X94 */
	rule_keys,		  /* A6, A7 */
	plan_requested_reinit,	  /* O */
	rule_repair,		  /* X107, X108 */
	rule_task_running,	  /* H */
	rule_rebuild,		  /* X271, X272 */
	rule_hung,		  /* X90 */
	rule_unfit_leader,	  /* X196 */
	rule_starting,		  /* I */
	rule_bootstrapping,	  /* L */
	rule_recovered,		  /* A11 */
	rule_fencing,		  /* X4 */
	rule_interrupted,	  /* X40 */
	rule_orphan_job,	  /* X41 */
	rule_data_dir,		  /* A12, K */
	rule_system_id,		  /* A13 to A15 */
	rule_resume_leader,	  /* X203 */
	rule_not_running,	  /* A16, B */
	rule_facts_unknown,	  /* X8 */
	rule_restart,		  /* N */
	rule_all_pods,		  /* X370 */
	rule_no_leader,		  /* C, D */
	rule_leader_exists,	  /* E, F, G */
};

static bool cycle_run(struct step *s)
{
	if (s->m->cycle.stage_count >= LIMIT_HA_STAGES) {
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_X9,
			"could not reach a decision in this HA cycle, trying again in the next");
	}
	s->m->cycle.stage = STAGE_START;
	s->m->cycle.restart_seen = s->v->request.restart;
	s->m->cycle.reinit_seen = s->v->request.reinit;
	for (unsigned i = 0; i < sizeof(cycle_rules) / sizeof(cycle_rules[0]); i++) {
		if (cycle_rules[i](s))
			return true;
	}
	/* Not reached: rule_leader_exists() always decides. */
	return plan_done(s, RULE_A17, "nothing to do");
}

static bool stage_poll(struct step *s)
{
	enum poll_use use = (enum poll_use)s->m->poll.use;
	s->peer_count = s->v->peer_count;
	switch (use) {
	case POLL_RACE: return race_polled(s, use);
	case POLL_MANUAL_TARGET:
	case POLL_MANUAL_LEADER:
	case POLL_MANUAL_RACE: return manual_race_polled(s, use);
	case POLL_SWITCHOVER: return leader_switchover_polled(s, successor_exists(s, false));
	case POLL_SWITCHOVER_START:
	case POLL_START_TIMEOUT: return starting_polled(s, use, successor_exists(s, false));
	case POLL_CRASH_TASK: return task_crash_polled(s, successor_exists(s, false));
	case POLL_CRASHED: return crashed_polled(s, successor_exists(s, false));
	case POLL_OUTAGE: return outage_polled(s);
	case POLL_OUTAGE_FAILOVER: return outage_failover_polled(s, successor_exists(s, false));
	case POLL_BUSY_FAILOVER: return failover_interrupt_polled(s, successor_exists(s, false));
	case POLL_UNFIT: return unfit_polled(s, successor_exists(s, false));
	case POLL_LAPSED: return leader_lapse_polled(s);
	case POLL_HUNG: return hung_polled(s, successor_exists(s, false));
	}
	return cycle_again(s);
}

static bool (*const stage_rules[STAGE_COUNT])(struct step *) = {
	[STAGE_ADOPT] = stage_adopt,
	[STAGE_CONFIRM_LOST] = stage_confirm_lost,
	[STAGE_POLL] = stage_poll,
	[STAGE_ACQUIRE] = stage_acquire,
	[STAGE_FOLLOW] = stage_follow,
	[STAGE_RECOVER] = recover_as_standby,
	[STAGE_WATCHDOG] = stage_watchdog,
	[STAGE_SYNC] = stage_sync,
	[STAGE_PREPROMOTE] = stage_prepromote,
	[STAGE_FAILSAFE] = stage_failsafe,
	[STAGE_INIT_RACE] = stage_init_race,
	[STAGE_BOOT_WATCHDOG] = stage_boot_watchdog,
	[STAGE_BOOT_LEADER] = stage_boot_leader,
	[STAGE_BOOT_CANCEL] = stage_boot_cancel,
	[STAGE_BOOT_PUBLISHED] = stage_boot_published,
	[STAGE_REINIT] = stage_reinit,
	[STAGE_GIVE_WAY] = stage_give_way,
	[STAGE_ADOPTED] = stage_adopted,
	[STAGE_MANUAL_UPGRADE] = stage_manual_upgrade,
	[STAGE_OP_ACQUIRE] = stage_op_acquire,
	[STAGE_RESUME_ACQUIRE] = stage_resume_acquire,
	[STAGE_RESUME_READ] = stage_resume_read,
	[STAGE_RESTART_READ] = stage_restart_read,
	[STAGE_REBUILD_ACQUIRE] = stage_rebuild_acquire,
};

static bool stage_is_stale(const struct step *s)
{
	const struct ha_memory *m = s->m;
	if (m->cycle.stage >= STAGE_COUNT || m->cycle.stage_count >= LIMIT_HA_STAGES)
		return true;
	/* An empty /initialize names no owner, so only this response shows who created it (K1). */
	if (m->cycle.stage == STAGE_INIT_RACE && s->r->outcome == HA_OUT_OK)
		return false;
	if (m->cycle.began.pg_there != s->pg_there ||
		(s->pg_there && m->cycle.began.generation != s->v->generation))
		return true;
	if ((s->v->lock == LOCK_LOST && !m->cycle.began.lock_lost) ||
		(s->v->request.shutdown && !m->request.shutdown_seen))
		return true;
	/* Do not start PostgreSQL if maintenance mode began while the DCS was being read (A16). */
	if (m->cycle.stage == STAGE_RECOVER && s->paused && !m->cycle.began.paused)
		return true;
	if (s->stopped && !m->cycle.began.stopped)
		return true;
	return s->v->store == STORE_FAILING && !m->cycle.began.store_failing;
}

/* Only the leader notices that this standby's port is closed, and its member key may be gone when
 * the leader race begins (X204). */
static void remember_closed_port(struct step *s, const struct member *leader)
{
	if (leader == NULL)
		return;
	bool closed = !str_eq(leader->name, s->v->name) && str_eq(leader->cannot_reach, s->v->name);
	if (closed && !s->m->seen.leader_cannot_reach_me)
		plan_note(s, HA_LOG_WARNING,
			"the leader cannot connect to this member, which will let other standbys lead first rule=X204");
	s->m->seen.leader_cannot_reach_me = closed;
}

/* Remembers the member list while the cluster has a leader. The leader race polls these members
 * even after their member keys have expired (A2). */
static void cluster_remember(struct step *s)
{
	struct ha_memory *m = s->m;
	const struct cluster *c = s->c;
	if (s->has_lock)
		m->leader.held_ms = s->v->now_ms;
	/* A member may promote only if lock_won is set, normally by winning the leader race (X18).
	 * Set it also for a primary or standby leader that holds the leader key without a race, for
	 * example after a bootstrap (L4). */
	if (s->v->lock == LOCK_NONE || s->v->lock == LOCK_LOST)
		m->leader.lock_won = false;
	else if (s->has_lock &&
		 (s->primary || (s->standby && s->v->role == PG_ROLE_STANDBY_LEADER)))
		m->leader.lock_won = true;
	const struct member *leader = cluster_leader_peek(c);
	m->seen.leader_timeline = leader != NULL ? leader->timeline : 0;
	remember_closed_port(s, leader);
	if (s->paused || leader != NULL)
		m->seen.leader_fence = s->paused || leader->pause ? LEADER_UNFENCED : LEADER_FENCED;
	if (!s->v->c_fresh || leader_key_just_won(s) ||
		(cluster_unlocked(c) && (m->seen.leader[0] != '\0' || m->seen.member_count > 0)))
		return;
	memcpy(m->seen.leader, c->leader_present ? c->leader : "",
		c->leader_present ? LIMIT_NAME : 1);
	m->seen.member_count = 0;
	for (unsigned i = 0; i < c->member_count && i < LIMIT_MEMBERS; i++) {
		const struct member *from = &c->members[i];
		memcpy(m->seen.members[i].name, from->name, LIMIT_NAME);
		memcpy(m->seen.members[i].api_url, from->api_url, LIMIT_URL);
		m->seen.members[i].nofailover = from->tags.nofailover;
		m->seen.members[i].failover_priority = from->tags.failover_priority;
		m->seen.member_count++;
	}
}

/* The version of /sync falls only if the DCS was restored from a backup. The key then counts as
 * current again once a live leader has written or kept it. The backup may also have a leader key,
 * which some kinds of DCS keep for up to twice its ttl. */
static bool sync_key_went_back(struct step *s)
{
	struct ha_seen_memory *seen = &s->m->seen;
	int64_t stored = s->c->sync_revision != 0 ? s->c->sync_revision : s->c->sync_version;
	int64_t version = s->sync_active ? stored : 0;
	int64_t renewed_ms = 2 * settings_dcs_lease_ms(s->set) + s->set->loop_wait_ms;
	if (version != seen->sync.version)
		seen->sync.went_back_ms =
			s->sync_active && version < seen->sync.version ? s->v->now_ms : 0;
	seen->sync.version = version;
	if ((s->has_lock && s->primary) ||
		(!s->unlocked && s->v->store_failing_since_ms == 0 &&
			s->v->now_ms - seen->sync.went_back_ms > renewed_ms))
		seen->sync.went_back_ms = 0;
	return seen->sync.went_back_ms != 0;
}

/* Keeps a copy of /sync, which stays if the key vanishes or goes back while synchronous mode is on
 * (D10). */
static void sync_key_remember(struct step *s)
{
	const struct cluster *c = s->c;
	struct ha_seen_memory *seen = &s->m->seen;
	if (s->sync == SYNC_OFF)
		seen->sync.leader[0] = '\0';
	if (sync_key_went_back(s) || !s->sync_active)
		return;
	memcpy(seen->sync.leader, c->sync_leader, LIMIT_NAME);
	seen->sync.quorum = c->sync_quorum;
	seen->sync.voter_count = 0;
	for (unsigned i = 0; i < c->sync_voter_count && i < LIMIT_SYNC_NAMES; i++)
		memcpy(seen->sync.voters[seen->sync.voter_count++], c->sync_voters[i], LIMIT_NAME);
}

/* Samples this member's LSN, so that the leader race can tell whether WAL still arrives (C1). It
 * samples once per loop_wait at most, because HA cycles may be milliseconds apart (A1). */
static void lsn_remember(struct step *s)
{
	struct ha_memory *m = s->m;
	if (s->v->sql->valid && s->v->sql->in_recovery && s->v->sql->timeline > 0)
		m->wal.timeline = s->v->sql->timeline;
	if (!s->v->sql->valid ||
		(m->wal.sampled_ms != 0 && s->v->now_ms - m->wal.sampled_ms < s->set->loop_wait_ms))
		return;
	m->wal.prev_lsn = m->wal.lsn;
	m->wal.lsn = my_position(s);
	m->wal.sampled_ms = s->v->now_ms;
}

/* Remembers when this worker first decided, and the longest ttl since then. */
static void worker_life_remember(struct step *s)
{
	if (s->m->started_ms == 0)
		s->m->started_ms = s->v->now_ms;
	if (s->set->ttl_ms > s->m->ttl_most_ms)
		s->m->ttl_most_ms = s->set->ttl_ms;
}

/* Each call of ha_step() updates the memory in this order, before any rule runs. The comment above
 * a row says why it must follow or precede another row. The plan also lists their actions and log
 * lines in this order. Add a row at the end, unless another row needs its result. */
static void (*const memory_updates[])(struct step *) = {
	race_remember,
	cluster_remember,
	lsn_remember,
	/* After cluster_remember, because it needs the last leader once the key has expired. */
	divergence_remember,
	/* Before stop_remember, which clears stop.done when pgregentctl start has been given. This
	 * row must still see that the member was stopped. */
	returning_remember,
	last_leader_remember,
	sync_key_remember,
	/* After cluster_remember, for the last leader, and after divergence_remember, which clears
	 * rewind.recovered_unchecked. Before worker_life_remember, because started_ms == 0 tells it
	 * to read the previous worker's state from the member key. */
	stray_timeline_remember,
	/* After divergence_remember and stray_timeline_remember, which also write the rewind state,
	 * so that the result of a finished task takes precedence. */
	task_ended,
	/* After task_ended, because the end of maintenance mode must also discard the result of a
	 * check for divergence that has just finished. */
	pause_changed,
	fencing_remember,
	/* After pause_changed: it forgets pg_rewind's need for space once no rewind is due. */
	space_remember,
	on_stop_callback_remember,
	promotion_remember,
	commit_wait_remember,
	/* After promotion_remember, because a promotion that replays WAL counts as recovery. */
	outage_remember,
	/* After lsn_remember, because it compares the standbys with the previous sample. */
	unfit_remember,
	follow_remember,
	/* After task_ended and pause_changed, because it judges whether the WAL has
	 * diverged. */
	upstream_hold_remember,
	/* After task_ended and pause_changed, because it judges by their rewind state. */
	repair_remember,
	op_remember,
	stop_remember,
	/* After lsn_remember, because new WAL is its evidence that this site serves. */
	site_remember,
	worker_life_remember,
	/* After worker_life_remember, because its wait is a multiple of the longest ttl. */
	failsafe_remember,
	/* After sync_key_remember and task_ended, for the lost /sync and for divergence. */
	forgotten_remember,
	/* After cluster_remember, which knows whether the leader key was won. */
	lapse_remember,
	all_pods_remember,
};

static void set_verdict(struct step *s)
{
	if (s->plan->verdict != VERDICT_NONE)
		return;
	if (s->has_lock)
		s->plan->verdict = VERDICT_HOLD;
	else if (s->v->lock == LOCK_HELD || s->v->lock == LOCK_UNCERTAIN)
		s->plan->verdict = VERDICT_DROP;
}

void ha_step(const struct ha_view *view, struct ha_memory *memory, const struct ha_result *result,
	struct ha_plan *plan)
{
	static const struct ha_result none;
	struct step s;
	memset(plan, 0, offsetof(struct ha_plan, actions));
	step_init(&s, view, memory, result != NULL ? result : &none, plan);
	for (unsigned i = 0; i < sizeof(memory_updates) / sizeof(memory_updates[0]); i++)
		memory_updates[i](&s);
	s.key_must_expire =
		outage_lets_key_expire(&s) || (fence_overdue(&s) && str_eq(s.leader, view->name));
	if (s.key_must_expire)
		plan->verdict = VERDICT_DROP;
	bool resumes = s.r->present && memory->cycle.stage != STAGE_START && !stage_is_stale(&s);
	bool decided = resumes && stage_rules[memory->cycle.stage](&s);
	if (!resumes || s.again)
		decided = cycle_run(&s);
	INVARIANT(decided);
	if (plan->await == AWAIT_NONE) {
		refuse_unreached(&s);
		failsafe_wake(&s);
		finish_cycle(&s);
	}
	set_verdict(&s);
}
