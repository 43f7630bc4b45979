/* User scripts on a change of role, start, stop and reload: one at a time, not waited for, a new
 * one ends the running one. Worker process. */
#include <string.h>

#include "common/core/log.h"
#include "common/core/ipc/supervisor_contract.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/base/supervisor_client.h"

static bool any_runs(const struct pgctx *p)
{
	return p->scripts.job != 0 || p->scripts.reload_job != 0;
}

bool control_callbacks_await(struct pgctx *p, void (*fn)(void *arg), void *arg)
{
	if (!any_runs(p))
		return false;
	p->scripts.ended = fn;
	p->scripts.ended_arg = arg;
	return true;
}

static void lane_free(struct pgctx *p, uint64_t *lane, const struct host_reply *r)
{
	void (*fn)(void *) = p->scripts.ended;
	*lane = 0;
	if (r->code != ANSWER_OK && !r->cancelled)
		log_warning("callback exited exit_code=%d %s", r->exit_code, r->text);
	if (fn != NULL && !any_runs(p)) {
		p->scripts.ended = NULL;
		fn(p->scripts.ended_arg);
	}
}

static void on_end(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgctx *p = arg;
	(void)h;
	lane_free(p, &p->scripts.job, r);
}

static void on_reload_end(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgctx *p = arg;
	(void)h;
	lane_free(p, &p->scripts.reload_job, r);
}

void control_callback(struct pgctx *p, const char *event, enum pg_role role)
{
	bool reload = strcmp(event, "on_reload") == 0;
	if (p->bootstrapping)
		return;
	if (!reload) {
		p->callbacks_called = true;
		p->on_stop_called = strcmp(event, "on_stop") == 0;
	}
	const char *text =
		json_string_value(json_object_get(json_object_get(p->pg, "callbacks"), event));
	if (text == NULL || text[0] == '\0')
		return;
	uint64_t *lane = reload ? &p->scripts.reload_job : &p->scripts.job;
	if (*lane != 0) {
		/* Its end must not be taken for that of its successor. */
		host_job_cancel(p->h, *lane);
		host_forget(p->h, *lane);
		*lane = 0;
	}
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	if (!control_split(&cmd, text)) {
		log_error("postgresql.callbacks.%s: cannot be split into words: %s", event, text);
	} else {
		host_cmd_arg(&cmd, event);
		host_cmd_arg(&cmd, pg_role_word(role == PG_ROLE_PROMOTED ? PG_ROLE_PRIMARY : role));
		host_cmd_arg(&cmd, p->scope);
		/* The server still refuses applications just after a start or a promotion. */
		if (p->set->protect_commits)
			host_cmd_env(&cmd, "PGAPPNAME", "pgregent callback");
		*lane = host_job(p->h, event, &cmd, NULL, JOB_LOG_OUTPUT, 0, 0,
			reload ? on_reload_end : on_end, p);
	}
}

void control_defer_promotion_callback(struct pgctx *p)
{
	p->promoting_generation = p->h->pg.generation;
	p->callbacks_called = true; /* on_role_change takes the place of on_start */
}

void control_writable(struct pgctx *p)
{
	if (p->promoting_generation == 0 || p->promoting_generation != p->h->pg.generation)
		return;
	p->promoting_generation = 0;
	control_callback(p, "on_role_change", PG_ROLE_PRIMARY);
}
