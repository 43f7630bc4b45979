/* Handles a bootstrap or a base backup that was interrupted because a process died (X40). */
#include "worker/ha/bootstrap/bootstrap.h"

static bool marked(const struct pg_files *f)
{
	return f->valid && (f->mark == PG_MARK_ROLES || f->mark == PG_MARK_BOOTSTRAP);
}

/* Whether the next agent would resume this member's bootstrap, or that is not known. */
bool bootstrap_resumable(const struct step *s)
{
	return !s->v->files->valid || marked(s->v->files);
}

bool bootstrap_open(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	/* A bootstrap keeps /initialize empty until it finishes, but a user may also have emptied
	 * the key. Assume the latter if /status shows that the cluster has run before, and this
	 * member has no bootstrap marker file (A6). */
	return s->c->init_present && s->c->init[0] == '\0' && (marked(f) || !s->c->status_present);
}

/* Whether /initialize was deleted during this member's bootstrap, for example by the delayed
 * cleanup of an earlier, failed bootstrap (L1). Callers then leave it to the bootstrap to rewrite
 * the key. A standby cluster is exempt: its bootstrap takes the leader key only after writing the
 * system identifier, so its leader has always finished bootstrapping. */
bool bootstrap_lost_its_key(const struct step *s)
{
	return !s->c->init_present && !s->standby && marked(s->v->files);
}

/* Whether a bootstrap is unfinished, so that the leader must not write /initialize yet. */
bool bootstrap_unfinished(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	/* If the DCS loses its keys, a member without data may begin a new bootstrap, which creates
	 * an empty /initialize. A running leader without a bootstrap marker file still has a
	 * complete cluster. So return false for that leader: it only has to write its system
	 * identifier to /initialize again (X61). */
	bool leads = s->primary || (s->standby && s->has_lock && s->pg_there);
	return bootstrap_lost_its_key(s) ||
	       (bootstrap_open(s) && (!f->valid || marked(f) || !leads));
}

bool data_dir_unfinished(const struct step *s)
{
	const struct pg_files *f = s->v->files;
	if (!f->valid || s->pg_there)
		return false;
	switch (f->mark) {
	case PG_MARK_REPLACING:
	case PG_MARK_BOOTSTRAP:
	/* An interrupted base backup may have a valid pg_control and still lack other files. */
	case PG_MARK_COPYING: return true;
	case PG_MARK_ROLES: return !cluster_init_valid(s->c);
	case PG_MARK_REWIND: /* The directory is kept, and pg_rewind runs again (X42). */
	case PG_MARK_NONE:
	case PG_MARK_COUNT: break;
	}
	return false;
}

/* Whether the bootstrap's primary was stopped and now runs as a standby, which fails the bootstrap
 * (X30). False if a custom bootstrap method started it as a standby on purpose. */
static bool started_again(const struct step *s)
{
	return !s->primary && s->v->files->standby_signal &&
	       (!s->set->custom_stands_by || s->v->follow_known);
}

/* Resumes a bootstrap whose worker died after starting PostgreSQL, but before writing the system
 * identifier to /initialize. Database roles may still be missing, so post_bootstrap runs again; it
 * is safe to repeat (X40). */
bool rule_resume(struct step *s)
{
	/* Normally the member that bootstraps holds the leader key. In a standby cluster it takes
	 * the key only at the end, so there the bootstrap's marker file identifies that member. */
	bool mine =
		s->standby ? s->unlocked && s->v->files->valid && s->v->files->mark == PG_MARK_ROLES
			   : s->has_lock && s->v->lock == LOCK_HELD;
	if (s->m->bootstrap.running || !mine || !s->pg_there || s->v->task != TASK_NONE ||
		!marked(s->v->files) || !(bootstrap_open(s) || bootstrap_lost_its_key(s)))
		return false;
	s->m->bootstrap.running = true;
	s->m->bootstrap.init_cancelled = s->m->bootstrap.publish_tried = false;
	bool failed = s->v->files->mark == PG_MARK_BOOTSTRAP || started_again(s);
	s->m->bootstrap.result = s->standby ? TASK_RESULT_TRUE
				 : failed   ? TASK_RESULT_FALSE
					    : TASK_RESULT_NONE;
	plan_note(s, HA_LOG_WARNING, "resuming an interrupted bootstrap rule=X40");
	return false; /* rule_bootstrapping() continues. */
}

static bool bootstrap_again(struct step *s, bool resume)
{
	s->m->bootstrap.running = true;
	s->m->bootstrap.init_cancelled = s->m->bootstrap.publish_tried = false;
	s->m->bootstrap.result = TASK_RESULT_NONE;
	demotion_forget(s);
	struct ha_action *a =
		plan_task(s, s->standby ? TASK_BOOTSTRAP_STANDBY_LEADER : TASK_BOOTSTRAP);
	a->task.bootstrap.resume = resume;
	a->task.bootstrap.set_aside = !resume && s->v->files->dir_exists && !s->v->files->dir_empty;
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, RULE_X40,
		resume ? "resuming an interrupted bootstrap after initdb"
		       : "restarting an interrupted bootstrap from the beginning");
}

/* Resumes or repeats an interrupted bootstrap while PostgreSQL is down. Keeps /initialize, so that
 * no other member bootstraps. A custom bootstrap method starts over, because its progress is
 * unknown (X40). */
bool rule_interrupted(struct step *s)
{
	const struct pg_files *f = s->v->files;
	/* Remove a leftover base backup marker: the backup is complete if PostgreSQL responds. */
	if (f->valid && s->pg_there && f->mark == PG_MARK_COPYING && s->v->sql->valid)
		plan_add(s, HA_CLEAR_MARK);
	if (!f->valid || s->pg_there || s->paused || !bootstrap_open(s) ||
		(f->dir_exists && !f->dir_readable) || !(s->unlocked || s->has_lock) ||
		s->v->store == STORE_FAILING)
		return false;
	bool empty = !f->dir_exists || f->dir_empty;
	if (f->mark == PG_MARK_BOOTSTRAP || (f->mark == PG_MARK_ROLES && empty))
		return bootstrap_again(s, false);
	if (f->mark == PG_MARK_ROLES)
		return bootstrap_again(s, !s->set->custom_bootstrap && !s->standby);
	return false;
}

bool bootstrap_unclaimed(struct step *s)
{
	s->plan->log_level = HA_LOG_ERROR;
	return plan_stuck(s, RULE_X40,
		"initialize key is empty: a bootstrap was interrupted, and this data directory may be incomplete; waiting for the member that began it. "
		"If there is none, remove the cluster's keys (pgregentctl remove) and, if this data directory is not wanted, remove it too");
}

/* Keeps PostgreSQL stopped if this member has data while another bootstraps, as after the DCS has
 * lost its keys. Otherwise this member could find that it has diverged from the new leader, and
 * delete its data for a clone. If the bootstrap then failed, no member would have data (X46). */
bool bootstrap_awaited(struct step *s)
{
	if (s->pg_there || s->paused || s->unlocked || s->has_lock ||
		str_eq(s->leader, s->v->name) || !bootstrap_open(s))
		return false;
	return plan_done(s, RULE_X46,
		"waiting for leader '%s' to finish its bootstrap, to check that this data directory belongs to the cluster",
		s->leader);
}
