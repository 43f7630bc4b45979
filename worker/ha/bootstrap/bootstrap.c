/* Fills an empty data directory by a bootstrap or a clone (K1 to K4), and completes the bootstrap
 * or cleans up after its failure (L1 to L4). */
#include "worker/ha/base/upstream.h"
#include "worker/ha/bootstrap/bootstrap.h"

static const char *kind_word(const struct step *s)
{
	return s->standby ? "standby_" : "";
}

/* Chooses the source of a base backup: a random running member with the tag clonefrom, or else the
 * leader. The current time takes the place of a random number (K2). */
bool clone_source(const struct step *s, bool from_leader, char out[static LIMIT_NAME])
{
	const struct cluster *c = s->c;
	unsigned offers = 0, pick = 0;
	for (unsigned pass = 0; pass < 2 && !from_leader; pass++) {
		unsigned seen = 0;
		for (unsigned i = 0; i < c->member_count; i++) {
			const struct member *m = &c->members[i];
			if (!m->tags.clonefrom || m->conn_url[0] == '\0' ||
				str_eq(m->name, s->v->name) || str_eq(m->name, s->leader) ||
				!str_eq(m->state, "running") || upstream_is_broken(m))
				continue;
			if (pass == 1 && seen == pick)
				return str_copy(out, LIMIT_NAME, m->name);
			seen++;
		}
		offers = seen;
		if (offers == 0)
			break;
		pick = (unsigned)((uint64_t)s->v->now_ms % offers);
	}
	if (s->leader[0] == '\0' || s->leader_conn_url[0] == '\0' || str_eq(s->leader, s->v->name))
		return false;
	return str_copy(out, LIMIT_NAME, s->leader);
}

/* Whether a standby cluster must be cloned from its remote primary again. That is the case if every
 * member that may lead is without data, and none of them is being cloned. Returns false for one ttl
 * after the agent's start, so that the other members have time to write their member keys. */
static bool only_the_remote_has_data(const struct step *s)
{
	if (!s->standby || s->set->standby_host[0] == '\0' || !s->unlocked ||
		!cluster_init_valid(s->c) || is_nofailover(s) ||
		s->v->now_ms - s->m->started_ms < s->set->ttl_ms)
		return false;
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (!str_eq(m->name, s->v->name) && !m->tags.nofailover &&
			(!str_eq(m->role, pg_role_word(PG_ROLE_UNINITIALIZED)) ||
				str_eq(m->state, pg_state_word(PG_STATE_CREATING_REPLICA))))
			return false;
	}
	return true;
}

static bool clone_without_leader(struct step *s)
{
	bool unpublished = s->c->init_present && s->c->init[0] == '\0';
	if (s->set->no_leader_methods && !unpublished && s->unlocked) {
		/* Wait if /sync names this member, which tells the leader race that it has all
		 * acknowledged commits. Without a leader, the replica is created from a backup that
		 * may lack some, and its promotion would lose them (S4, X62). */
		if (s->sync_active && cluster_sync_matches(s->c, s->v->name))
			return plan_done(s, RULE_X62,
				"waiting for leader to bootstrap: /sync names this member, and a "
				"replica created without a leader may lack acknowledged commits");
		plan_task(s, TASK_CLONE);
		return plan_done(s, RULE_K3, "trying to bootstrap (without leader)");
	}
	if (!only_the_remote_has_data(s))
		return false;
	bool fits =
		str_copy(plan_task(s, TASK_CLONE)->task.clone.source, LIMIT_NAME, HA_TARGET_REMOTE);
	INVARIANT(fits);
	return plan_done(s, RULE_K3,
		"trying to bootstrap from the remote primary, because no member that can lead "
		"reports data");
}

bool bootstrap_empty(struct step *s)
{
	const struct cluster *c = s->c;
	if (s->unlocked && !c->init_present && !is_nofailover(s) && s->set->have_bootstrap) {
		if (all_pods_awaited(s))
			return true;
		plan_add(s, HA_RACE_INIT);
		return plan_await(s, STAGE_INIT_RACE, AWAIT_DCS, s->set->retry_timeout_ms, RULE_K1);
	}
	char source[LIMIT_NAME];
	int64_t again_ms = s->m->bootstrap.clone_failed_ms + s->set->loop_wait_ms;
	if (s->m->bootstrap.clone_failed_ms != 0 && s->v->now_ms < again_ms) {
		plan_wake(s, again_ms);
		return plan_done(s, RULE_K2, "bootstrap failed, trying again in %d seconds",
			(int)((again_ms - s->v->now_ms + 999) / 1000));
	}
	/* Do not clone before /initialize has a system identifier: the leader may still be
	 * bootstrapping and lack the replication role (X46). If the DCS has merely lost
	 * /initialize, the wait is short, because the leader rewrites the key at once (A6). */
	if (!s->unlocked && !cluster_init_valid(c))
		return plan_done(s, RULE_K2, "waiting for %sleader '%s' to finish its bootstrap",
			kind_word(s), s->leader);
	/* Clone the leader only after its promotion. Until then, the leader may turn out to lack
	 * acknowledged commits, and release the leader key. The new replica would lack them too,
	 * but could win the next leader race if its name is still in /sync (S4, X53). */
	const struct member *leader = s->unlocked ? NULL : cluster_leader_peek(c);
	if (leader != NULL && !s->injected && str_eq(leader->role, "replica"))
		return plan_done(s, RULE_K2, "waiting for %sleader '%s' to be promoted",
			kind_word(s), s->leader);
	if (!s->unlocked && clone_source(s, false, source)) {
		struct ha_action *a = plan_task(s, TASK_CLONE);
		bool fits = str_copy(a->task.clone.source, LIMIT_NAME, source);
		INVARIANT(fits);
		return plan_done(s, RULE_K2, "trying to bootstrap from %s '%s'",
			str_eq(source, s->leader) ? "leader" : "replica", source);
	}
	if (clone_without_leader(s))
		return true;
	return plan_stuck(s, RULE_K4,
		"waiting for %sleader to bootstrap: data directory %s is empty", kind_word(s),
		s->v->data_dir != NULL ? s->v->data_dir : "");
}

bool stage_init_race(struct step *s)
{
	switch (s->r->outcome) {
	case HA_OUT_OK: break;
	case HA_OUT_CONFLICT:
	case HA_OUT_DENIED: return plan_done(s, RULE_K1, "failed to acquire initialize lock");
	case HA_OUT_NONE:
	case HA_OUT_UNKNOWN:
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_J4, "DCS is not accessible");
	}
	s->m->bootstrap.running = true;
	s->m->bootstrap.init_cancelled = s->m->bootstrap.publish_tried = false;
	s->m->bootstrap.result = TASK_RESULT_NONE;
	if (s->v->request.shutdown)
		return cycle_again(s);
	/* initdb needs an empty directory, so an unfinished one is renamed first (A12). */
	struct ha_action *a =
		plan_task(s, s->standby ? TASK_BOOTSTRAP_STANDBY_LEADER : TASK_BOOTSTRAP);
	a->task.bootstrap.set_aside = data_dir_unfinished(s);
	return plan_done(s, RULE_K1, "trying to bootstrap a new %s",
		s->standby ? "standby leader" : "cluster");
}

static bool bootstrap_clean_up(struct step *s)
{
	s->plan->verdict = VERDICT_DROP;
	if (s->pg_there || s->v->proc == PG_PROC_FENCING) {
		if (s->pg_there)
			plan_stop_at_once(s);
		return plan_done(s, RULE_L1, "stopping PostgreSQL after a failed bootstrap");
	}
	plan_add(s, HA_RENAME_FAILED);
	plan_add(s, HA_EXIT)->exit.code = 1;
	s->m->bootstrap.running = false;
	s->plan->log_level = HA_LOG_CRITICAL;
	return plan_done(s, RULE_L1, "Failed to bootstrap cluster");
}

/* Whether another member leads, or /initialize holds a system identifier. The key is then kept. */
static bool init_is_foreign(const struct step *s)
{
	return (s->leader[0] != '\0' && !str_eq(s->leader, s->v->name)) || cluster_init_valid(s->c);
}

/* Deletes this member's empty /initialize before the agent exits, unless a marker file lets the
 * next agent resume the bootstrap (X40). Otherwise every member would wait for a bootstrap that
 * nobody runs. It tries only once, so that a DCS outage cannot hold up the exit. */
bool bootstrap_abandoned(struct step *s)
{
	struct ha_bootstrap_memory *b = &s->m->bootstrap;
	if (!b->running || b->publish_tried || b->init_cancelled || init_is_foreign(s) ||
		s->v->store == STORE_FAILING || s->pg_there || bootstrap_resumable(s))
		return false;
	b->running = false;
	plan_note(s, HA_LOG_INFO,
		"removing initialize key, because the agent exits before it has bootstrapped the "
		"cluster");
	plan_add(s, HA_CANCEL_INIT);
	return plan_await(s, STAGE_BOOT_CANCEL, AWAIT_DCS, s->set->retry_timeout_ms, RULE_1_15);
}

/* After a failed bootstrap, deletes /initialize and waits for the response before the agent exits.
 * If the empty /initialize remained, no member could bootstrap (L1). */
static bool bootstrap_failed(struct step *s)
{
	s->m->bootstrap.result = TASK_RESULT_FALSE;
	if (s->m->bootstrap.publish_tried)
		return plan_reread(s, STAGE_BOOT_PUBLISHED, RULE_X45);
	if (s->m->bootstrap.init_cancelled || init_is_foreign(s))
		return bootstrap_clean_up(s);
	plan_note(s, HA_LOG_INFO,
		"removing initialize key after failed attempt to bootstrap the cluster");
	s->plan->verdict = VERDICT_DROP;
	/* Mark the data directory as failed, in case a power loss keeps the cleanup from renaming
	 * it. Another member may later bootstrap from the same backup, and so get the same system
	 * identifier. Without the mark, this member could join that cluster with its failed data. A
	 * standby cluster needs no mark: all its data is a copy of the remote primary's. */
	if (!s->standby && s->v->files->valid && s->v->files->mark == PG_MARK_ROLES)
		plan_add(s, HA_MARK_FAILED);
	plan_add(s, HA_CANCEL_INIT);
	return plan_await(s, STAGE_BOOT_CANCEL, AWAIT_DCS, s->set->retry_timeout_ms, RULE_L1);
}

static bool bootstrap_over(struct step *s, const char *why)
{
	s->m->bootstrap.running = s->m->bootstrap.publish_tried = false;
	s->m->bootstrap.result = TASK_RESULT_NONE;
	plan_add(s, HA_CLEAR_MARK);
	return plan_done(s, RULE_X45, "%s", why);
}

/* Keeps the cluster of a failed bootstrap if /initialize holds its system identifier. The
 * bootstrap's write of that key got no response, and then PostgreSQL exited. If the DCS did apply
 * the write, clients and replicas may already have used the cluster (X45). */
bool stage_boot_published(struct step *s)
{
	if (!s->m->bootstrap.running)
		return cycle_again(s);
	s->plan->verdict = VERDICT_DROP;
	if (s->r->outcome != HA_OUT_OK) {
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_X45,
			"DCS is not accessible, it is not known whether the new cluster was "
			"registered in it");
	}
	s->m->bootstrap.publish_tried = false;
	/* The system identifier is unknown if the data directory was lost meanwhile. */
	bool lost = s->v->system_id[0] == '\0';
	if (!cluster_init_valid(s->c) || (!lost && !str_eq(s->c->init, s->v->system_id)))
		return bootstrap_failed(s);
	s->plan->verdict = s->key_must_expire ? VERDICT_DROP : VERDICT_NONE;
	return bootstrap_over(
		s, "the new cluster was registered in the DCS before PostgreSQL exited");
}

bool stage_boot_cancel(struct step *s)
{
	if (!s->m->bootstrap.running)
		return cycle_again(s);
	s->plan->verdict = VERDICT_DROP;
	if (s->r->outcome != HA_OUT_OK && s->r->outcome != HA_OUT_CONFLICT) {
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_L1,
			"DCS is not accessible, initialize key of the failed bootstrap is not "
			"removed yet");
	}
	s->m->bootstrap.init_cancelled = true;
	return bootstrap_clean_up(s);
}

/* Registers the new cluster: writes /initialize and /config, then takes the leader key (L4). */
static bool bootstrap_publish(struct step *s)
{
	s->m->bootstrap.publish_tried = true;
	struct ha_action *a = plan_add(s, HA_WRITE_INIT);
	a->write_init.create = !s->c->init_present;
	/* Use compare-and-swap: a delayed write must not recreate a deleted /initialize (X49). */
	a->write_init.version = s->c->init_present ? s->c->init_version : 0;
	a->write_init.leader_only = s->has_lock && s->v->lock == LOCK_HELD;
	plan_add(s, HA_WRITE_CONFIG);
	plan_add(s, HA_TAKE_LEADER);
	return plan_await(s, STAGE_BOOT_LEADER, AWAIT_DCS, s->set->retry_timeout_ms, RULE_L4);
}

bool rule_bootstrapping(struct step *s)
{
	if (!s->m->bootstrap.running)
		return false;
	if (!s->pg_there || s->m->bootstrap.result == TASK_RESULT_FALSE)
		return bootstrap_failed(s);
	if (s->m->bootstrap.result == TASK_RESULT_NONE) {
		if (!s->primary)
			return plan_done(s, RULE_L2, "waiting for end of recovery after bootstrap");
		plan_set_role(s, PG_ROLE_PRIMARY);
		plan_task(s, TASK_POST_BOOTSTRAP);
		return plan_done(s, RULE_L3, "running post_bootstrap");
	}
	/* This member bootstrapped the standby cluster, but another took the leader key (X45). */
	if (s->m->bootstrap.publish_tried && cluster_init_valid(s->c) &&
		str_eq(s->c->init, s->v->system_id) && s->leader[0] != '\0' &&
		!str_eq(s->leader, s->v->name))
		return bootstrap_over(
			s, "the new cluster is registered in the DCS, and has another leader");
	if (s->set->watchdog_mode == WATCHDOG_OFF || s->v->watchdog_armed)
		return bootstrap_publish(s);
	plan_add(s, HA_WATCHDOG_ARM);
	return plan_await(s, STAGE_BOOT_WATCHDOG, AWAIT_WATCHDOG, 2000, RULE_L4);
}

bool stage_boot_watchdog(struct step *s)
{
	if (!s->m->bootstrap.running)
		return cycle_again(s);
	if (s->r->outcome == HA_OUT_OK || s->set->watchdog_mode == WATCHDOG_AUTOMATIC)
		return bootstrap_publish(s);
	plan_note(s, HA_LOG_ERROR, "Cancelling bootstrap because watchdog activation failed");
	return bootstrap_failed(s);
}

bool stage_boot_leader(struct step *s)
{
	if (!s->m->bootstrap.running)
		return cycle_again(s);
	if (s->r->outcome != HA_OUT_OK) {
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_L4,
			"DCS is not accessible, the new cluster is not registered in it yet");
	}
	s->m->bootstrap.running = false;
	s->m->bootstrap.result = TASK_RESULT_NONE;
	plan_add(s, HA_CLEAR_MARK);
	/* An earlier, failed bootstrap may have left a /sync that names another leader. That would
	 * bar this member, the only one with data, from leader races. So run the next HA cycle at
	 * once, which rewrites /sync (V1). */
	if (s->c->sync_leader[0] != '\0' && !str_eq(s->c->sync_leader, s->v->name))
		plan_wake(s, s->v->now_ms + 1);
	if (s->sync != SYNC_OFF && !s->standby)
		plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){ .managed = true,
			.quorum = s->sync == SYNC_QUORUM,
			.n = s->set->sync_strict ? 1 : 0,
			.placeholder = s->set->sync_strict };
	if (!s->v->callbacks_called) {
		struct ha_action *a = plan_add(s, HA_CALLBACK);
		a->callback.which = CB_ON_START;
		a->callback.role = s->standby ? PG_ROLE_STANDBY_LEADER : PG_ROLE_PRIMARY;
	}
	return plan_done(s, RULE_L4, "initialized a new cluster");
}

void bootstrap_clone_ended(struct step *s, bool succeeded)
{
	s->m->bootstrap.clone_failed_ms = succeeded ? 0 : s->v->now_ms;
}

void bootstrap_task_ended(struct step *s, enum ha_task_result result)
{
	struct ha_bootstrap_memory *b = &s->m->bootstrap;
	/* A demotion during a bootstrap fails the bootstrap. Otherwise the server would start as a
	 * standby without an upstream, and wait for ever to be promoted (X30, L2). */
	if (s->v->task_ended == TASK_DEMOTE && !b->running)
		return;
	if (s->v->task_ended == TASK_DEMOTE || result != TASK_RESULT_TRUE)
		b->result = TASK_RESULT_FALSE;
	else /* TASK_RESULT_NONE makes post_bootstrap run next; a standby leader needs none. */
		b->result =
			s->v->task_ended == TASK_BOOTSTRAP ? TASK_RESULT_NONE : TASK_RESULT_TRUE;
}
