/* What the other modules call. See pooler.h. Worker process. */
#include <signal.h>

#include "worker/pooler/parts.h"

static void activate(struct pooler *pl)
{
	pl->active = true;
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		struct pool *pool = &pl->pools[kind];
		pool->pooler = pl;
		pool->kind = kind;
		route_init(pool);
		session_check_init(pool);
		stale_servers_init(pool);
		pool_start(pool);
	}
	lost_poolers_start(pl);
}

void pooler_configure(struct pooler *pl)
{
	struct pooler_settings set;
	struct err err = ERR_INIT;
	/* The agent has reported an invalid file already, and the last valid section stays. */
	if (pooler_settings_read(pl->g->tree, &set, &err) != ERR_OK && pl->active)
		return;
	bool changed = (set.section != NULL || pl->set.section != NULL) &&
		       !json_equal(set.section, pl->set.section);
	pooler_settings_done(&pl->set);
	pl->set = set;
	if (!pl->active && (set.section != NULL || (pl->g->welcome.poolers & WELCOME_POOLERS_RUN)))
		activate(pl);
	for (enum pool_kind kind = 0; pl->active && kind < POOL_COUNT; kind++) {
		if (changed)
			route_recheck(&pl->pools[kind]);
		pool_wake(&pl->pools[kind]);
	}
	if (changed)
		auth_role_forget(pl);
}

void pooler_reload(struct pooler *pl)
{
	for (enum pool_kind kind = 0; pl->active && kind < POOL_COUNT; kind++) {
		struct pool *pool = &pl->pools[kind];
		pool->reload_due |= pool_wanted(pool) && ini_names_files(pool);
		pool->retry_ms = 0;
		pool->stale.all_due = true;
		json_decref(pool->bad_parameters);
		pool->bad_parameters = NULL;
		pool_wake(pool);
	}
	auth_role_forget(pl);
}

void pooler_follow(struct pooler *pl)
{
	if (!pl->active || !pl->store->fresh)
		return;
	auth_role_follow(pl);
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++)
		session_check_follow(&pl->pools[kind]);
	if (pl->snapshot_serial == pl->store->serial)
		return;
	pl->snapshot_serial = pl->store->serial;
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		route_choose(&pl->pools[kind]);
		if (pl->store->c->restore.data_id > pl->pools[kind].data_id)
			pool_wake(&pl->pools[kind]);
	}
}

void pooler_shutdown(struct pooler *pl)
{
	pl->shutting_down = true;
}

/* The kernel resumes only a PgBouncer that is the supervisor's own child. */
void pooler_supervisor_lost(const struct pooler *pl)
{
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		const struct msg_pooler *process = &pl->pools[kind].process;
		if (process->pid > 0 && process->paused_until_ms != 0)
			kill(process->pid, POOLER_SIGNAL_RESUME);
	}
}

void pooler_take_state(struct pooler *pl, const struct ipc_msg *m)
{
	const struct msg_pooler *state = m->payload;
	if (pl->active && state->pool < POOL_COUNT)
		pool_take_state(&pl->pools[state->pool], m->id, state);
}

bool pooler_runs(const struct pooler *pl)
{
	return pl->pools[POOL_WRITE].process.pid != 0 || pl->pools[POOL_READ].process.pid != 0;
}

static json_t *describe_pool(const struct pool *pool)
{
	const char *state = pool->process.pid == 0 || pool->failure[0] != '\0' ? "down"
			    : pool->process.paused_until_ms != 0	       ? "paused"
									       : "running";
	return json_pack("{s:s,s:i,s:s?,s:o?,s:i,s:i,s:i,s:i}", "state", state, "port",
		pool->pooler->set.listen[pool->kind].port, "leads_to",
		pool->route.usable ? pool->route.server.member : NULL, "version",
		pool->version != 0 ? json_sprintf("%d.%d.%d", pool->version / 10000,
					     pool->version / 100 % 100, pool->version % 100)
				   : NULL,
		"clients", pool->clients, "waiting", pool->waiting, "servers", pool->servers,
		"longest_wait_s", pool->queue.longest_s);
}

json_t *pooler_describe(const struct pooler *pl)
{
	if (pl->set.section == NULL)
		return json_null();
	json_t *out = json_object();
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		if (pool_wanted(&pl->pools[kind]))
			json_object_set_new(out, pool_name(kind), describe_pool(&pl->pools[kind]));
	}
	return out;
}
