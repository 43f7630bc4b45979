/* The ordered table of one HA cycle (rules A) and its driver. Runs in the worker
 * and in the simulator; pure. First match wins. Rules of our own are X1, X2, ...; docs/rules.md
 * says what each decides and which promise it keeps. */
#include "worker/ha/step.h"

/* Adoption tries of one cycle: the key can hardly change under us more often. */
#define ADOPT_STAGES_MAX 6

/* Store errors of a stage end the cycle like J4; what the error means for the lease is the keeper's
 * to say. */
static bool store_error(struct step *s)
{
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_J4, "DCS is not accessible");
}

/* X0: nothing is known of the store yet. A postmaster found running stays under the supervisor's
 * deadline (1.15). */
static bool rule_store_unknown(struct step *s)
{
	if (s->v->c_fresh || s->v->store == STORE_FAILING || failsafe_heir_acts(s))
		return false;
	if (s->v->request.shutdown && !s->pg_there)
		return false; /* nothing runs, and no key is held */
	return plan_done(s, RULE_X0, "waiting for the first response from the DCS");
}

/* A server that ran before this agent did, under Patroni for instance, is what the key stands for.
 */
static bool led_before_the_agent(const struct step *s)
{
	bool leads = s->primary || (s->standby && s->paused && s->pg_there);
	return leads && s->v->first_lease && s->m->leader.held_ms == 0;
}

static bool rule_namesake(struct step *s)
{
	if (!s->primary || s->paused || s->v->task != TASK_NONE)
		return plan_done(s, RULE_X83,
			"waiting for the leader key to expire: another process with the name %s "
			"took it and may still write",
			s->v->name);
	plan_demote(s, DEMOTE_IMMEDIATE_NOLOCK);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_done(s, RULE_X83,
		"demoting self because another process with the name %s has the leader key",
		s->v->name);
}

/* X2: the leader key carries my name but an earlier incarnation's lease. It counts for nothing
 * until it was moved to mine by compare-and-swap, and until then nothing else is decided: demoting
 * here would turn each worker restart into an outage. One that another member's session holds is
 * that member's, whatever somebody has written into it: it puts its name back. */
static bool rule_adopt_key(struct step *s)
{
	if (s->v->lock != LOCK_NONE || s->v->store == STORE_FAILING ||
		!str_eq(s->c->leader, s->v->name) || !s->c->leader_present)
		return false;
	if (s->v->lock_busy) {
		/* The watch was faster than the answer to our own request, or than its
		 * acknowledgement. */
		s->plan->verdict = VERDICT_HOLD;
		plan_wake(s, s->v->now_ms + 200);
		return plan_done(
			s, RULE_X2, "waiting for the DCS to confirm who holds the leader key");
	}
	if (fence_overdue(s))
		return plan_done(s, RULE_X4,
			"waiting for the killed PostgreSQL processes to exit; letting the leader "
			"key expire");
	const char *owner = cluster_held_by_other(s->c, s->v->name);
	if (owner != NULL) {
		plan_wake(s, s->v->now_ms + 1000);
		return plan_done(s, RULE_X2,
			"waiting for %s, whose session holds the leader key with this member's "
			"name",
			owner);
	}
	if (s->v->namesake && !led_before_the_agent(s))
		return rule_namesake(s);
	if (s->m->leader.held_ms != 0 && s->v->now_ms - s->m->leader.held_ms < s->set->ttl_ms) {
		/* This incarnation held it a moment ago: the snapshot is older than the release, or
		 * the release is still on its way. Adopting now would undo it. */
		if (s->m->cycle.stage_count == 0)
			return plan_reread(s, STAGE_CONFIRM_LOST, RULE_X2);
		plan_wake(s, s->v->now_ms + 1000);
		return plan_done(s, RULE_X2, "waiting for the released leader key to disappear");
	}
	if (s->m->cycle.stage_count >= ADOPT_STAGES_MAX)
		return plan_done(
			s, RULE_X2, "could not take over the leader key with this member's name");
	struct ha_action *a = plan_add(s, HA_ACQUIRE);
	a->acquire.adopt = true;
	a->acquire.version = s->c->leader_version;
	return plan_await(s, STAGE_ADOPT, AWAIT_DCS, s->set->retry_timeout_ms, RULE_X2);
}

static bool stage_adopt(struct step *s)
{
	switch (s->r->outcome) {
	case HA_OUT_OK: return cycle_run(s);
	case HA_OUT_CONFLICT: return plan_reread(s, STAGE_CONFIRM_LOST, RULE_X2);
	case HA_OUT_DENIED:
		return plan_done(
			s, RULE_X2, "could not take over the leader key with this member's name");
	case HA_OUT_NONE:
	case HA_OUT_UNKNOWN: break;
	}
	return store_error(s);
}

/* X3: the snapshot names another while the keeper holds the key. One of the two is old; a fresh
 * read says which, before PostgreSQL is stopped for it. If the other name stays, has_lock is false
 * and F4 demotes. */
static bool rule_foreign_key(struct step *s)
{
	bool held = s->v->lock == LOCK_HELD || s->v->lock == LOCK_UNCERTAIN;
	if (!held || s->has_lock || s->m->cycle.stage_count > 0)
		return false;
	return plan_reread(s, STAGE_CONFIRM_LOST, RULE_X3);
}

static bool stage_confirm_lost(struct step *s)
{
	if (s->r->outcome != HA_OUT_OK)
		return store_error(s);
	return cycle_run(s);
}

/* A lagging watch still shows a key as missing after it was written, and HA cycles can be only
 * milliseconds apart. */
static bool key_write_due(struct step *s, bool missing, int64_t *written_ms)
{
	int64_t again_ms = *written_ms + s->set->loop_wait_ms / 4;
	if (missing && *written_ms != 0 && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return false;
	}
	*written_ms = missing ? s->v->now_ms : 0;
	return missing;
}

/* A5 to A7: keys that must exist. */
static bool rule_keys(struct step *s)
{
	if (!s->has_lock || s->v->lock != LOCK_HELD)
		return false;
	/* A cluster counts as initialised only with its roles: while the key is empty it is
	 * rule_resume's and L4's. */
	bool init_missing = !cluster_init_valid(s->c) && strlen(s->v->system_id) >= 10 &&
			    !s->m->bootstrap.running && !bootstrap_unfinished(s);
	if (key_write_due(s, init_missing, &s->m->leader.init_written_ms))
		plan_add(s, HA_WRITE_INIT)->write_init.create = !s->c->init_present;
	/* The data of a running primary of the cluster must never pass for a failed bootstrap. */
	enum pg_mark mark = s->v->files->valid ? s->v->files->mark : PG_MARK_NONE;
	bool outdated = mark == PG_MARK_ROLES ||
			(mark == PG_MARK_BOOTSTRAP && s->primary && !s->m->bootstrap.running);
	if (cluster_init_valid(s->c) && outdated && s->v->task == TASK_NONE)
		plan_add(s, HA_CLEAR_MARK);
	if (key_write_due(s, !s->c->config_present, &s->m->leader.config_written_ms))
		plan_add(s, HA_WRITE_CONFIG);
	return false;
}

/* A11: a start was attempted; did it succeed? */
static bool rule_recovered(struct step *s)
{
	if (!s->m->postgres.recovering)
		return false;
	bool rewinding =
		(s->m->rewind.state == REWIND_CHECK || s->m->rewind.state == REWIND_NEED) &&
		rewind_allowed(s);
	bool failed = !rewinding && !s->pg_there && s->v->proc != PG_PROC_FENCING;
	if (failed && s->has_lock && handover_void(s))
		return true;
	s->m->postgres.recovering = false;
	if (failed) {
		plan_add(s, HA_WATCHDOG_OFF);
		if (!s->has_lock)
			return plan_done(s, RULE_A11, "failed to start postgres");
		if (s->v->role == PG_ROLE_PRIMARY || s->v->role == PG_ROLE_STANDBY_LEADER) {
			plan_set_role(s, PG_ROLE_DEMOTED);
			struct ha_action *a = plan_add(s, HA_CALLBACK);
			a->callback.which = CB_ON_ROLE_CHANGE;
			a->callback.role = PG_ROLE_DEMOTED;
		}
		plan_add(s, HA_RELEASE);
		s->plan->verdict = VERDICT_DROP;
		return plan_done(s, RULE_A11,
			"removed leader key after trying and failing to start postgres");
	}
	s->m->postgres.crash_recovery_started_ms = 0;
	if (s->m->rewind.state == REWIND_SUCCESS)
		s->m->rewind.state = REWIND_INITIAL;
	return false;
}

/* A process that cannot die would keep the key, and the cluster without a primary, for ever (V2).
 * It is not released either, because nothing proves that all are dead (S2): it is left to run out,
 * and not taken up again. What sleeps in the kernel with its SIGKILL pending never comes back to
 * tell a client anything, so whoever leads next is alone (S1). */
bool fence_overdue(const struct step *s)
{
	return s->v->proc == PG_PROC_FENCING && s->m->postgres.fencing_ms != 0 &&
	       s->v->now_ms - s->m->postgres.fencing_ms >= s->set->ttl_ms;
}

static void remember_fence(struct step *s)
{
	if (s->v->proc != PG_PROC_FENCING) {
		s->m->postgres.fencing_ms = 0;
	} else if (s->m->postgres.fencing_ms == 0) {
		s->m->postgres.fencing_ms = s->v->now_ms;
		if (s->has_lock)
			plan_add(s, HA_RENEW); /* X67 */
	}
}

/* A task runs on_stop for the postmaster that it stops. Fencing and the immediate stop of a rule
 * need the callback too, because it may be what takes a virtual IP address off this node. */
static void remember_stop(struct step *s)
{
	const struct ha_view *v = s->v;
	struct ha_postgres_memory *p = &s->m->postgres;
	if (s->pg_there && v->role != PG_ROLE_UNINITIALIZED)
		p->ran_as = v->role;
	bool ordered = p->stop_ordered_ms != 0 && p->stop_generation == v->generation;
	bool fenced = v->proc == PG_PROC_NONE && v->exit_class == EXIT_CLASS_FENCED;
	if (v->task != TASK_NONE || s->m->bootstrap.running)
		return;
	/* A new worker cannot tell whether the callback has run. Twice is better than never. */
	if (fenced && !v->callbacks_called) {
		struct ha_action *a = plan_add(s, HA_CALLBACK);
		a->callback.which = CB_ON_STOP;
		a->callback.role = PG_ROLE_PRIMARY;
	} else if (fenced || ordered) {
		plan_on_stop(s);
	}
}

/* X4: while the fence works or waits for its proof, no postmaster may be started and none can be
 * talked to. */
static bool rule_fencing(struct step *s)
{
	if (s->v->proc != PG_PROC_FENCING)
		return false;
	return plan_done(s, RULE_X4, "waiting for the killed PostgreSQL processes to exit");
}

/* Without a data directory PostgreSQL is not started again, also if it has exited by itself. */
static void stopped_for_good(struct step *s)
{
	enum pg_state state = s->v->state;
	plan_on_stop(s);
	if (state == PG_STATE_RUNNING || state == PG_STATE_STARTING || state == PG_STATE_STOPPING ||
		state == PG_STATE_CRASHED)
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_STOPPED;
}

/* A12: the data directory went away or was never there. S2: the key goes only after PostgreSQL has.
 */
static bool rule_data_dir(struct step *s)
{
	const struct pg_files *f = s->v->files;
	if (!f->valid) {
		/* A slow or dead disk helper is no proof of anything; what runs goes on. */
		if (s->pg_there)
			return false;
		return plan_done(s, RULE_X5, "waiting for the state of the data directory");
	}
	bool readable = !f->dir_exists || f->dir_readable;
	if (readable && f->dir_exists && !f->dir_empty && !data_dir_unfinished(s))
		return false;
	plan_set_role(s, PG_ROLE_UNINITIALIZED);
	if (s->pg_there)
		plan_stop_at_once(s);
	else
		stopped_for_good(s);
	plan_add(s, HA_WATCHDOG_OFF);
	if (s->has_lock && s->pg_there)
		return plan_done(s, RULE_A12, "stopping PostgreSQL as data dir is %s",
			readable ? "empty" : "not accessible");
	if (s->has_lock && handover_void(s))
		return true;
	if (s->has_lock) {
		plan_add(s, HA_RELEASE);
		s->plan->verdict = VERDICT_DROP;
		return plan_done(s, RULE_A12,
			"released leader key voluntarily as data dir %s and currently leader",
			readable ? "empty" : "not accessible");
	}
	if (!readable)
		return plan_done(s, RULE_A12, "data directory is not accessible");
	if (s->paused)
		return plan_done(s, RULE_A12, "running with empty data directory");
	return bootstrap_empty(s);
}

static bool sysid_valid(const char *id)
{
	return strlen(id) >= 10 && strspn(id, "0123456789") == strlen(id);
}

/* A13 to A15: does this data directory belong to the cluster? (S11) */
static bool rule_system_id(struct step *s)
{
	if (!sysid_valid(s->v->system_id)) {
		if (s->pg_there && !s->v->files->valid)
			return false; /* not read yet */
		return plan_done(s, RULE_A13,
			"data dir for the cluster is not empty, but system ID is invalid; consider "
			"doing reinitialize");
	}
	if (cluster_init_valid(s->c)) {
		if (str_eq(s->c->init, s->v->system_id))
			return false;
		if (s->paused)
			return pause_sysid_mismatch(s);
		plan_add(s, HA_EXIT)->exit.code = 1;
		s->plan->verdict = VERDICT_DROP;
		s->plan->log_level = HA_LOG_CRITICAL;
		return plan_done(s, RULE_A14,
			"system ID mismatch, node %s belongs to a different cluster: %s != %s",
			s->v->name, s->c->init, s->v->system_id);
	}
	if (bootstrap_awaited(s))
		return true;
	if (!s->unlocked || s->paused || s->v->callbacks_called || s->v->store == STORE_FAILING)
		return false;
	if (!s->pg_there && bootstrap_open(s))
		return bootstrap_unclaimed(s);
	if (s->pg_there && !s->primary && !s->starting) {
		s->m->bootstrap.join_aborted = true;
		plan_note(s, HA_LOG_ERROR,
			"Please first start the agent on the node running as primary");
		struct ha_action *a = plan_add(s, HA_EXIT);
		a->exit.code = 1;
		a->exit.leave_postgres = true;
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_A15,
			"No initialize key in DCS and PostgreSQL is running as replica, aborting "
			"start");
	}
	if (!bootstrap_lost_its_key(s))
		plan_add(s, HA_WRITE_INIT)->write_init.create = !s->c->init_present;
	return false;
}

/* A16: no postmaster. */
static bool rule_not_running(struct step *s)
{
	if (s->pg_there)
		return false;
	if (promotion_stopped(s))
		return true;
	if (s->paused && pause_not_running(s))
		return true;
	if (s->v->state == PG_STATE_RUNNING || s->v->state == PG_STATE_STARTING)
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_CRASHED;
	return rule_rewind_interrupted(s) || rule_after_demotion(s) || rule_adopted(s) ||
	       rule_crashed(s);
}

/* X8: a postmaster that was never asked yet is neither primary nor standby. Once it was asked and
 * does not answer, its role stands for it: a
 * primary that cannot be asked is still one. */
static bool rule_facts_unknown(struct step *s)
{
	if (s->v->sql->valid || s->v->sql->failed_since_ms != 0)
		return false;
	return plan_done(s, RULE_X8, "waiting for the first response from PostgreSQL");
}

/* Ordered: the first rule that decides ends the cycle. */
static bool (*const cycle_rules[])(struct step *) = {
	rule_store_unknown,	  /* X0 */
	rule_endless_shutdown,	  /* X185, X186 */
	rule_outage,		  /* X98: before every rule that may wait with the key */
	rule_failover_interrupts, /* E-M: the same */
	rule_shutdown,		  /* 1.15 */
	rule_adopt_key,		  /* X2 */
	rule_pg_upgrade,	  /* X130 to X133: before every rule that starts PostgreSQL */
	rule_restore,		  /* X150 to X153: the same */
	rule_lock_lost,		  /* X1, E5 */
	rule_store_failing,	  /* J */
	rule_foreign_key,	  /* X3 */
	rule_resume,		  /* X40: before A6 says that the cluster is complete */
	rule_major_upgrade,	  /* X94: before A6 and A15 write /initialize */
	rule_keys,		  /* A6, A7 */
	rule_reinit,		  /* O */
	rule_repair,		  /* X107, X108 */
	rule_task_running,	  /* H */
	rule_hung, /* X90: before I, a new worker takes a server that is silent for starting */
	rule_unfit_leader,  /* X196 */
	rule_starting,	    /* I */
	rule_bootstrapping, /* L */
	rule_recovered,	    /* A11 */
	rule_fencing,	    /* X4 */
	rule_interrupted,   /* X40 */
	rule_orphan_job,    /* X41 */
	rule_data_dir,	    /* A12, K */
	rule_system_id,	    /* A13 to A15 */
	rule_not_running,   /* A16, B */
	rule_facts_unknown, /* X8 */
	rule_restart,	    /* N: a restart that was asked for, or is due */
	rule_no_leader,	    /* C, D */
	rule_leader_exists, /* E, F, G */
};

bool cycle_run(struct step *s)
{
	if (s->m->cycle.stage_count >= LIMIT_HA_STAGES) {
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_X9,
			"could not reach a decision in this HA cycle, trying again in the next");
	}
	s->m->cycle.stage = STAGE_START;
	s->m->request.restart_seen = s->v->request.restart;
	s->m->request.reinit_seen = s->v->request.reinit;
	for (unsigned i = 0; i < sizeof(cycle_rules) / sizeof(cycle_rules[0]); i++) {
		if (cycle_rules[i](s))
			return true;
	}
	return plan_done(
		s, RULE_A17, "nothing to do"); /* not reached: rule_leader_exists always decides */
}

static bool stage_poll(struct step *s)
{
	enum poll_use use = (enum poll_use)s->m->poll.use;
	s->peer_count = s->v->peer_count;
	switch (use) {
	case POLL_RACE: return race_polled(s, use);
	case POLL_MANUAL_TARGET:
	case POLL_MANUAL_LEADER:
	case POLL_MANUAL_RACE: return handover_no_leader_polled(s, use);
	case POLL_HANDOVER: return handover_leader_polled(s, failover_possible(s, false));
	case POLL_HANDOVER_START:
	case POLL_START_TIMEOUT: return starting_polled(s, use, failover_possible(s, false));
	case POLL_CRASH_TASK: return task_crash_polled(s, failover_possible(s, false));
	case POLL_CRASHED: return crashed_polled(s, failover_possible(s, false));
	case POLL_OUTAGE: return outage_polled(s);
	case POLL_OUTAGE_FAILOVER: return outage_failover_polled(s, failover_possible(s, false));
	case POLL_BUSY_FAILOVER: return failover_interrupt_polled(s, failover_possible(s, false));
	case POLL_UNFIT: return unfit_polled(s, failover_possible(s, false));
	case POLL_HUNG: return hung_polled(s, failover_possible(s, false));
	}
	return cycle_run(s);
}

static bool (*const stage_rules[STAGE_COUNT])(struct step *) = {
	[STAGE_START] = cycle_run,
	[STAGE_ADOPT] = stage_adopt,
	[STAGE_CONFIRM_LOST] = stage_confirm_lost,
	[STAGE_POLL] = stage_poll,
	[STAGE_ACQUIRE] = stage_acquire,
	[STAGE_FOLLOW] = stage_follow,
	[STAGE_RECOVER] = stage_recover,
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
	[STAGE_UPGRADE] = stage_upgrade,
	[STAGE_OP_ACQUIRE] = stage_op_acquire,
};

/* The world changed under the stage so much that its answer decides nothing any more: start the
 * cycle again. */
static bool stage_is_stale(const struct step *s)
{
	const struct ha_memory *m = s->m;
	if (m->cycle.stage >= STAGE_COUNT || m->cycle.stage_count >= LIMIT_HA_STAGES)
		return true;
	if (m->cycle.began.pg_there != s->pg_there ||
		(s->pg_there && m->cycle.began.generation != s->v->generation))
		return true;
	if ((s->v->lock == LOCK_LOST && !m->cycle.began.lock_lost) ||
		(s->v->request.shutdown && !m->request.shutdown_seen))
		return true;
	/* What would be started now stays down in pause: A16 decides. */
	if (m->cycle.stage == STAGE_RECOVER && s->paused && !m->cycle.began.paused)
		return true;
	return s->v->store == STORE_FAILING && !m->cycle.began.store_failing;
}

/* A2: the healthy time, for the race; and what a leader in sight ends. */
static void remember_cluster(struct step *s)
{
	struct ha_memory *m = s->m;
	const struct cluster *c = s->c;
	if (!s->unlocked) {
		m->race.backoff_ms = 0;
		m->race.wait_ms = 0;
		m->switchover.left_to_ms = 0;
	}
	if (s->has_lock)
		m->leader.held_ms = s->v->now_ms;
	if (s->v->lock == LOCK_NONE || s->v->lock == LOCK_LOST)
		m->leader.lock_won = false;
	else if (s->has_lock &&
		 (s->primary || (s->standby && s->v->role == PG_ROLE_STANDBY_LEADER)))
		m->leader.lock_won = true; /* a standby leader's first key is a bootstrap's (L4) */
	const struct member *leader = cluster_leader_peek(c);
	m->seen.leader_timeline = leader != NULL ? leader->timeline : 0;
	if (!s->v->c_fresh || timeline_just_won(s) ||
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

/* A1. Cycles are run by events too, so the two samples are kept a loop_wait apart: "moved since the
 * last heart beat loop" must not compare positions of the same moment. */
static void remember_position(struct step *s)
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
	remember_cluster(&s);
	remember_position(&s);
	timeline_remember(&s);
	task_ended(&s);
	s.history_is_older = history_predates_data(view->c, memory);
	pause_changed(&s);
	remember_fence(&s);
	space_remember(&s);
	remember_stop(&s);
	promotion_remember(&s);
	outage_remember(&s);
	unfit_remember(&s);
	follow_remember(&s);
	repair_remember(&s);
	op_remember(&s);
	if (memory->started_ms == 0)
		memory->started_ms = view->now_ms;
	if (view->set->ttl_ms > memory->ttl_most_ms)
		memory->ttl_most_ms = view->set->ttl_ms;
	failsafe_looked(&s);
	bool decided;
	if (s.r->present && memory->cycle.stage != STAGE_START && !stage_is_stale(&s))
		decided = stage_rules[memory->cycle.stage](&s);
	else
		decided = cycle_run(&s);
	INVARIANT(decided);
	if (fence_overdue(&s) && str_eq(s.leader, view->name))
		plan->verdict = VERDICT_DROP;
	if (outage_lets_key_expire(&s))
		plan->verdict = VERDICT_DROP;
	if (plan->await == AWAIT_NONE) {
		refuse_unreached(&s);
		failsafe_wake(&s);
		finish_cycle(&s);
	}
	set_verdict(&s);
}
