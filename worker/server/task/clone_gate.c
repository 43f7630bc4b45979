/* See clone_gate.h. Worker process. */
#include "worker/server/task/clone_gate.h"

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/server/rebuild.h"

#define LOOK_AGAIN_MS 200
#define PROBE_MS      30000

static enum irreversible_step step_of(const struct ha_task_args *a)
{
	if (a->kind != TASK_REINIT)
		return IRREVERSIBLE_CLONE;
	return a->clone.cause == REINIT_ORDERED || a->clone.cause == REINIT_REBUILD
		       ? IRREVERSIBLE_REMOVE_ORDERED
	       : a->clone.cause == REINIT_BROKEN ? IRREVERSIBLE_REMOVE_BROKEN
						 : IRREVERSIBLE_REMOVE_DIVERGED;
}

void clone_gate_init(struct clone_gate *g, struct server *srv, const struct task_order *o,
	struct seq_clone *clone)
{
	*g = (struct clone_gate){ .srv = srv, .clone = clone, .step = step_of(&o->args) };
	g->rebuilds = o->args.kind == TASK_REINIT && o->args.clone.cause == REINIT_REBUILD;
	if (g->step == IRREVERSIBLE_REMOVE_ORDERED)
		evidence_add(&g->evidence, EVIDENCE_ORDERED, clock_boot_ms(), "%s", o->cause);
	if (g->step == IRREVERSIBLE_REMOVE_BROKEN)
		evidence_add(&g->evidence, EVIDENCE_BROKEN, o->args.clone.seen_ms, "%s", o->cause);
}

static void add_setting(struct clone_gate *g)
{
	const struct settings *set = &g->srv->g->set;
	bool broken = g->step == IRREVERSIBLE_REMOVE_BROKEN;
	const char *name = broken && set->reinit_broken ? "reinit_broken_replica"
			   : set->remove_on_diverged ? "remove_data_directory_on_diverged_timelines"
			   : broken && set->remove_on_rewind_failure
				   ? "remove_data_directory_on_rewind_failure"
				   : NULL;
	if (name != NULL)
		evidence_add(&g->evidence, EVIDENCE_SETTING, clock_boot_ms(), "%s", name);
}

static void add_no_data(struct clone_gate *g)
{
	const struct pg_files *f = &g->control.files;
	bool published = f->mark == PG_MARK_ROLES && cluster_init_valid(g->srv->store->c);
	const char *what = NULL;
	if (!f->dir_exists)
		what = "no directory";
	else if (f->dir_readable && f->dir_empty)
		what = "empty directory";
	else if (f->mark != PG_MARK_NONE && f->mark != PG_MARK_REWIND && !published)
		what = "unfinished copy";
	if (what != NULL)
		evidence_add(&g->evidence, EVIDENCE_NO_DATA, clock_boot_ms(), "%s", what);
}

/* The divergence that the HA rules know of may be one from an earlier leader. */
static bool check_divergence(struct clone_gate *g)
{
	struct server *srv = g->srv;
	g->check = (struct seq_divergence_check){
		.p = &srv->pg, .was_twin = srv->g->mem->rewind.twin, .evidence = &g->evidence
	};
	if (!task_target_of(srv, srv->store->c->leader, &g->check.leader) ||
		g->check.leader.kind == TARGET_NONE)
		return false;
	co_call(&g->co, &g->check.co, seq_divergence_check_step);
	return true;
}

void clone_gate_step(struct co *co)
{
	struct clone_gate *g = (struct clone_gate *)co;
	struct pgctx *p = &g->srv->pg;
	struct err err = ERR_INIT;
	CO_BEGIN(co);
	g->clone->dir_token = FILES_DIR_DISPOSABLE;
	/* The evidence is about this directory, and not about one that takes its path later. */
	if (g->step != IRREVERSIBLE_CLONE) {
		co_files(co, FILES_PROBE, 0, 0, 0, NULL, 0, PROBE_MS);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "the data is kept: %s", co->note);
		g->clone->dir_token = co->value;
	}
	if (g->rebuilds) {
		rebuild_ask_source(g->srv, co, &g->identify, &g->clone->source);
		CO_WAIT(co);
		if (rebuild_source_refused(g->srv, co, &g->identify) != NULL)
			CO_RETURN(co, false, "the data is kept: %s", g->srv->rebuild_refusal);
	}
	if (g->step == IRREVERSIBLE_REMOVE_DIVERGED) {
		if (!check_divergence(g))
			CO_RETURN(co, false, "the data is kept: the leader has no address");
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "the data is kept: %s", co->note);
	}
	/* A server whose directory has disappeared is being stopped at this moment. */
	g->until_ms = clock_boot_ms() + p->set->retry_timeout_ms;
	while (g->step == IRREVERSIBLE_CLONE && !co->cancelled) {
		g->control.p = p;
		co_call(co, &g->control.co, seq_control_read_step);
		CO_WAIT(co);
		if (co->ok && control_gone(p)) {
			add_no_data(g);
			break;
		}
		if (clock_boot_ms() >= g->until_ms)
			break;
		co_wait_pg(co, clock_boot_ms() + LOOK_AGAIN_MS);
		CO_WAIT(co);
	}
	if (co->cancelled)
		CO_RETURN(co, false, "cancelled");
	add_setting(g);
	control_add_stopped(p, &g->evidence);
	if (!evidence_permits(&g->evidence, g->step, clock_boot_ms(), &err))
		CO_RETURN(co, false, "the data is kept: %s", err.text);
	co_call(co, &g->clone->co, seq_clone_step);
	CO_WAIT(co);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}
