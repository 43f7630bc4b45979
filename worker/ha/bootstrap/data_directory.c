/* Whether there is a data directory, and whether it belongs to this cluster (A12 to A15). */
#include "worker/ha/bootstrap/bootstrap.h"

/* Reports PostgreSQL as stopped, even after a crash: without data it will not be restarted. */
static void stopped_for_good(struct step *s)
{
	enum pg_state state = s->v->state;
	plan_on_stop(s);
	if (state == PG_STATE_RUNNING || state == PG_STATE_STARTING || state == PG_STATE_STOPPING ||
		state == PG_STATE_CRASHED)
		plan_add(s, HA_SET_STATE)->set_state.state = PG_STATE_STOPPED;
}

/* Handles an empty, unfinished or inaccessible data directory (A12): stops PostgreSQL, only then
 * releases the leader key (S2), and bootstraps or clones if possible. */
bool rule_data_dir(struct step *s)
{
	const struct pg_files *f = s->v->files;
	if (!f->valid) {
		/* The helper pgregent-files has not responded yet. Leave a running server alone. */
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
	if (s->has_lock && switchover_removal_pending(s))
		return true;
	if (s->has_lock) {
		plan_release(s);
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

/* Handles a system identifier that differs from /initialize in maintenance mode. PostgreSQL keeps
 * running, but the leader key is released, because the data is another cluster's (A14, S11). */
static bool pause_sysid_mismatch(struct step *s)
{
	plan_note(s, HA_LOG_WARNING,
		"system ID has changed while in paused mode. The agent will exit when resuming unless system ID is reset: %s != %s",
		s->c->init, s->v->system_id);
	if (!s->has_lock)
		return false;
	plan_release(s);
	return plan_done(
		s, RULE_A14, "released leader key voluntarily due to the system ID mismatch");
}

/* An empty DCS may be the wrong one, after a change of scope or of a DNS name. This standby would
 * win its leader race, although the cluster runs on elsewhere (X380). */
static bool former_upstream_runs(struct step *s)
{
	const struct ha_former_upstream *upstream = &s->v->former_upstream;
	int64_t *asked_ms = &s->m->bootstrap.upstream_asked_ms;
	uint64_t system_id = 0;
	if (s->pg_there || !s->v->files->standby_signal || s->standby || s->c->config_present ||
		s->m->seen.leader[0] != '\0')
		return false;
	bool runs = str_to_u64(s->v->system_id, &system_id) && upstream->system_id == system_id;
	bool held = runs || upstream->doubt[0] != '\0';
	bool pending = *asked_ms == 0 || upstream->ended_ms < *asked_ms;
	if (*asked_ms == 0 ||
		(held && !pending && s->v->now_ms >= *asked_ms + s->set->loop_wait_ms)) {
		*asked_ms = s->v->now_ms;
		plan_add(s, HA_ASK_UPSTREAM);
	}
	if (held)
		s->plan->log_level = HA_LOG_ERROR;
	if (runs)
		return plan_stuck(s, RULE_X380,
			"not starting PostgreSQL: the DCS has no cluster, but this standby's upstream on %s still runs; check scope and the address of the DCS",
			upstream->host);
	if (held)
		return plan_stuck(s, RULE_X380,
			"not starting PostgreSQL: the DCS has no cluster, and this standby's upstream may still run: %s",
			upstream->doubt);
	return pending &&
	       plan_done(s, RULE_X380,
		       "the DCS has no cluster: asking whether this standby's upstream still runs");
}

/* The data directory must have the system identifier that is in /initialize (A13 to A15, S11). */
bool rule_system_id(struct step *s)
{
	if (!sysid_valid(s->v->system_id)) {
		if (s->pg_there && !s->v->files->valid)
			return false; /* pg_control has not been read yet. */
		return plan_done(s, RULE_A13,
			"data dir for the cluster is not empty, but system ID is invalid; consider doing reinitialize");
	}
	if (cluster_init_valid(s->c)) {
		if (str_eq(s->c->init, s->v->system_id))
			return false;
		/* This copy of the remote primary must start before it can rewrite the key (X272).
		 */
		if (s->standby && !s->pg_there &&
			str_eq(s->v->system_id, s->set->rebuild.system_id) &&
			rebuild_replaces(&s->set->rebuild, s->c->init))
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
	if (former_upstream_runs(s))
		return true;
	if (s->pg_there && !s->primary && !s->starting) {
		s->m->bootstrap.join_aborted = true;
		plan_note(s, HA_LOG_ERROR,
			"Please first start the agent on the node running as primary");
		struct ha_action *a = plan_add(s, HA_EXIT);
		a->exit.code = 1;
		a->exit.leave_postgres = true;
		s->plan->log_level = HA_LOG_ERROR;
		return plan_done(s, RULE_A15,
			"No initialize key in DCS and PostgreSQL is running as replica, aborting start");
	}
	if (!bootstrap_lost_its_key(s))
		plan_add(s, HA_WRITE_INIT)->write_init.create = !s->c->init_present;
	return false;
}
