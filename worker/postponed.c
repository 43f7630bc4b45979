/* Holds back the member key and the HA cycle during a switchover, as
 * worker/ha/switchover/postpone.h decides, and catches up afterwards. Worker process. */
#include "common/core/clock.h"
#include "worker/worker.h"

static void update(struct worker *w)
{
	const struct server *srv = &w->server;
	const struct pg_sql *sql = &srv->probe.facts;
	enum pg_role role = srv->pg.role;
	int64_t now_ms = clock_boot_ms();
	if (!w->store.fresh)
		return;
	struct postpone_facts facts = { .c = w->store.c,
		.name = w->g.welcome.name,
		.now_ms = now_ms,
		.wall_us = clock_wall_us(),
		.state_asked_ms = sql->asked_at_ms,
		.standby_lsn = sql->valid && sql->in_recovery ? pg_sql_position(sql) : 0,
		.demoting = srv->task == TASK_DEMOTE,
		.promoting = srv->task == TASK_PROMOTE,
		.awaits_leader_key = ha_awaits_leader_key(&w->mem),
		.stopping = srv->pg.state == PG_STATE_STOPPING,
		.idle_standby = srv->task == TASK_NONE &&
				(role == PG_ROLE_REPLICA || role == PG_ROLE_DEMOTED),
		.serves = role == PG_ROLE_PRIMARY || role == PG_ROLE_STANDBY_LEADER,
		.synchronous = settings_sync_mode(&w->g.set) != SYNC_OFF,
		.urgent = w->shutdown_asked || keeper_lock(&w->store.keeper, now_ms) == LOCK_LOST };
	postpone_update(&w->postponed.state, &facts);
}

bool postponed_member_key(struct worker *w)
{
	update(w);
	w->postponed.member_key_due = w->postponed.state.member_key;
	return w->postponed.member_key_due;
}

bool postponed_cycle(struct worker *w)
{
	update(w);
	w->postponed.cycle_due = w->postponed.state.cycle;
	return w->postponed.cycle_due;
}

bool postponed_state_query(struct worker *w)
{
	update(w);
	return w->postponed.state.state_query;
}

static void on_limit(struct loop *l, void *arg)
{
	(void)l;
	postponed_follow(arg);
}

void postponed_follow(struct worker *w)
{
	struct postponed *p = &w->postponed;
	update(w);
	if (p->member_key_due && !p->state.member_key)
		stale_member(&w->g);
	if (p->cycle_due && !p->state.cycle)
		turn_want(&w->g, "postponed");
	p->cycle_due = p->cycle_due && p->state.cycle;
	if (p->state.until_ms != 0)
		loop_timer_set(&w->g.loop, &p->timer, p->state.until_ms, on_limit, w);
	else
		loop_timer_stop(&w->g.loop, &p->timer);
}
