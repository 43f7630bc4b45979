/* See task_events.h. Worker process. */
#include "worker/server/task/task_events.h"

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "worker/postgres/operations/rewind/divergence_check.h"

const char *task_label(enum ha_task task)
{
	static const char *const labels[TASK_COUNT] = { [TASK_NONE] = "nothing",
		[TASK_BOOTSTRAP] = "bootstrap",
		[TASK_BOOTSTRAP_STANDBY_LEADER] = "base backup of the remote primary",
		[TASK_CLONE] = "base backup",
		[TASK_POST_BOOTSTRAP] = "post_bootstrap",
		[TASK_CRASH_RECOVERY] = "crash recovery",
		[TASK_REWIND] = "pg_rewind",
		[TASK_REINIT] = "reinit",
		[TASK_START_PRIMARY] = "start as primary",
		[TASK_RESTART_AFTER_FAILURE] = "start as standby",
		[TASK_CHANGE_CONNINFO] = "restart for a new upstream",
		[TASK_PROMOTE] = "promotion",
		[TASK_DEMOTE] = "shutdown of PostgreSQL",
		[TASK_FOLLOW_AFTER_DEMOTION] = "start after demotion",
		[TASK_RESTART] = "restart",
		[TASK_COPY_SLOTS] = "copy of logical slots",
		[TASK_REWIND_CHECK] = "check for a diverged timeline",
		[TASK_TRIAL_START] = "trial start",
		[TASK_PG_UPGRADE] = "step of the major upgrade",
		[TASK_RESTORE] = "step of the restore" };
	return labels[task];
}

/* These tasks record no events, because they only gather facts and may run in every HA cycle. */
static bool is_check(enum ha_task task)
{
	return task == TASK_REWIND_CHECK || task == TASK_TRIAL_START;
}

void task_record_start(struct server *srv, const struct task_order *order)
{
	enum ha_task task = order->args.kind;
	if (task == TASK_DEMOTE && srv->pg.role == PG_ROLE_PRIMARY)
		event(srv->g, EVENT_DEMOTING, .reason = order->cause);
	else if (!is_check(task))
		event(srv->g, EVENT_OPERATION_STARTED, .operation = task_label(task),
			.rule = order->rule);
}

void task_note_diverged_wal(struct server *srv, const struct seq_divergence_check *check)
{
	if (check->verdict == DIVERGENCE_UNKNOWN)
		return;
	srv->diverged_wal.lsn = check->fork;
	srv->diverged_wal.commits = check->verdict == DIVERGENCE_NONE ? 0 : check->commits;
}

/* A failed pg_rewind may be followed by a base backup, which then discards the same WAL. */
static void record_discarded_commits(struct server *srv)
{
	enum ha_task task = srv->task;
	int64_t commits = srv->diverged_wal.commits;
	char lsn[20] = "?";
	if (commits == 0 || (task != TASK_REWIND && task != TASK_REINIT && task != TASK_CLONE))
		return;
	if (srv->diverged_wal.lsn != 0)
		str_from_lsn(srv->diverged_wal.lsn, lsn);
	event(srv->g, EVENT_COMMITS_DISCARDED, .operation = task_label(task), .lsn = lsn,
		.count = commits > 0 ? commits : 0,
		.reason = commits > 0 ? "" : "they could not be counted");
	srv->diverged_wal.commits = 0;
}

void task_record_end(struct server *srv, const struct co *co)
{
	utf8_copy(srv->failure.of_rewind_check, sizeof(srv->failure.of_rewind_check),
		srv->task == TASK_REWIND_CHECK && !co->result_ok ? co->result_text : "");
	/* A former leader may learn its upstream while it starts (X77, X282). That ends only the
	 * wait for the start, so it is no failure. */
	if (is_check(srv->task) || (co->cancelled && srv->task == TASK_FOLLOW_AFTER_DEMOTION))
		return;
	event(srv->g, co->result_ok ? EVENT_OPERATION_FINISHED : EVENT_OPERATION_FAILED,
		.operation = task_label(srv->task), .reason = co->result_text,
		.duration_ms = clock_boot_ms() - srv->task_since_ms);
	if (co->result_ok)
		record_discarded_commits(srv);
	if (co->cancelled)
		return;
	/* A rewind that waits for disk space has not failed. The HA cycle reports that wait
	 * (X112). */
	bool postponed = srv->task == TASK_REWIND &&
			 (srv->rewind_need.wal_bytes != 0 || srv->rewind_need.data_bytes != 0);
	/* Do not store a failure for a restart that was refused and left PostgreSQL running. The
	 * failure would be kept until a task succeeds, and be shown as the cause of a later
	 * outage. */
	bool refused = srv->task == TASK_RESTART && srv->pg.state == PG_STATE_RUNNING;
	srv->failure.task = co->result_ok || postponed || refused ? TASK_NONE : srv->task;
	utf8_copy(srv->failure.reason, sizeof(srv->failure.reason), co->result_text);
}
