/* Conditions of the local PostgreSQL: a replica that is broken or behind, a leader that accepts no
 * commits, an operation that fails. Worker process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/status/eligibility.h"
#include "common/status/server_version.h"
#include "worker/explain/explain.h"
#include "worker/ha/outage/pulse.h"
#include "worker/postgres/port_owner.h"
#include "worker/server/health/receiver_check.h"
#include "worker/server/health/repair.h"
#include "worker/server/task/task_events.h"

#define PORT_LOOK_MS   1000
#define REPLAY_IDLE_MS 10000 /* a standby that replays from the archive is not stuck */
#define RETRY_WORKS_MS 15000 /* an attempt that runs this long has got past the last failure */

/* PostgreSQL does not translate the names of its files and settings, so they tell the causes apart
 * in any language. */
static enum entry_id entry_of_fault(const struct ha_repair *r)
{
	if (strstr(r->reason, FILES_NOT_MOUNTED) != NULL ||
		strstr(r->obstacle, FILES_NOT_MOUNTED) != NULL)
		return CONDITION_DISK_NOT_MOUNTED;
	switch (r->fault) {
	case FAULT_WAL_REMOVED: return CONDITION_WAL_REMOVED;
	case FAULT_START: return CONDITION_START_FAILS;
	case FAULT_RESTORE_HANGS: return CONDITION_RESTORE_COMMAND_HANGS;
	case FAULT_LOGIN_REFUSED:
		return strstr(r->reason, "pg_hba.conf") != NULL ? CONDITION_REPLICATION_HBA_MISSING
		       : strstr(r->reason, "max_wal_senders") != NULL
			       ? CONDITION_WAL_SENDERS_EXHAUSTED
			       : CONDITION_REPLICATION_LOGIN_FAILS;
	default: return CONDITION_DATA_DAMAGED;
	}
}

/* Returns whether a cause was found that explains any other symptom of a replica. */
static bool detect_broken_replica(struct explain *ex)
{
	const struct ha_memory *mem = ex->g->mem;
	char text[FIELD_TEXT_BYTES];
	if (ha_repair_problem(&ex->g->set, mem, text, sizeof(text)))
		condition_holds(&ex->conditions, entry_of_fault(&mem->repair), .reason = text,
			.member = ex->server->pg.following);
	else if (mem->timeline.diverged && mem->timeline.told)
		condition_holds(&ex->conditions, CONDITION_DIVERGED,
			.reason = task_rewind_cause(ex->server));
	else
		return false;
	return true;
}

/* A server's own error comes before what the agent has concluded. */
static void hold_not_streaming(struct explain *ex, const char *upstream, bool remote)
{
	const char *reason = receiver_check_error(ex->server);
	int32_t update = receiver_check_blocking_update(ex->server);
	char version[SERVER_VERSION_BYTES];
	if (reason == NULL)
		reason = remote ? "the WAL receiver is not connected to the remote primary"
				: repair_last_finding(ex->server);
	condition_holds(&ex->conditions, CONDITION_NOT_STREAMING, .member = upstream,
		.reason = reason, .state = remote && update == 0 ? "standby leader" : NULL,
		.setting = update != 0 ? server_version_text(update, version) : NULL);
}

/* While a delayed replica waits for the time of a commit, PostgreSQL does not connect again. */
static bool waits_for_its_delay(const struct server *srv)
{
	return !pg_sql_gets_wal(&srv->probe.facts) && receiver_check_error(srv) == NULL &&
	       !repair_found_wal_needed(srv) && explain_delays_replay(srv);
}

static void detect_replication(struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	const struct cluster *c = ex->store->c;
	const struct settings *set = &ex->g->set;
	const struct pg_target *upstream = &ex->server->pg.target;
	const char *following = ex->server->pg.following;
	int64_t now_ms = clock_boot_ms(), lag_bytes = eligibility_lag_bytes(c, pg_sql_position(f));
	bool restores = receiver_check_blocking_update(ex->server) == 0 && f->has_restore_command &&
			now_ms - ex->g->mem->repair.replayed_ms < REPLAY_IDLE_MS;
	bool remote = str_eq(following, HA_TARGET_REMOTE);
	if (f->replay_paused)
		condition_holds(&ex->conditions, CONDITION_REPLAY_PAUSED,
			.bytes = (int64_t)(pg_sql_position(f) - f->replay_lsn));
	if (cluster_unlocked(c) || store_failing(ex->store, now_ms) ||
		waits_for_its_delay(ex->server))
		return;
	bool idle = !pg_sql_gets_wal(f) && !set->tags.nostream && !restores && !f->replay_paused;
	if (idle && (remote ? set->standby_host[0] != '\0' : following[0] != '\0'))
		hold_not_streaming(ex, remote ? upstream->host : following, remote);
	/* A former primary gets no upstream until the check for divergence has succeeded. */
	else if (idle && ex->server->failure.of_rewind_check[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_NOT_STREAMING,
			.member = str_eq(c->leader, ex->g->welcome.name) ? set->standby_host
									 : c->leader,
			.reason = ex->server->failure.of_rewind_check);
	if (lag_bytes > set->maximum_lag_on_failover && !str_eq(c->leader, ex->g->welcome.name))
		condition_holds(&ex->conditions, CONDITION_REPLICA_LAGS, .bytes = lag_bytes,
			.limit_bytes = set->maximum_lag_on_failover);
}

static enum entry_id entry_of_shutdown(const struct pg_control *control)
{
	if (control->valid && control->state == PG_DB_SHUTDOWNING)
		return CONDITION_SHUTDOWN_WAITS_FOR_CHECKPOINT;
	return control->valid && control->state == PG_DB_SHUTDOWNED
		       ? CONDITION_SHUTDOWN_WAITS_FOR_WAL
		       : CONDITION_SHUTDOWN_WAITS_FOR_BACKENDS;
}

static void detect_outage(struct explain *ex)
{
	const struct settings *set = &ex->g->set;
	const struct pulse *pulse = &ex->server->hang.pulse;
	enum entry_id id = ENTRY_NONE;
	struct fields values = { .limit_ms = set->primary_outage_timeout_ms };
	switch (ex->g->mem->outage.cause) {
	case OUTAGE_RECOVERY:
		id = CONDITION_LEADER_RECOVERS;
		values.limit_ms = set->primary_start_timeout_ms;
		break;
	case OUTAGE_STOPPING: id = entry_of_shutdown(&ex->server->files.control); break;
	case OUTAGE_DOWN: id = CONDITION_LEADER_DOWN; break;
	case OUTAGE_UNPROMOTED: id = CONDITION_PROMOTION_UNFINISHED; break;
	case OUTAGE_NO_STANDBY: id = CONDITION_STRICT_WITHOUT_STANDBY; break;
	case OUTAGE_HUNG:
	case OUTAGE_RECONNECT:
	case OUTAGE_NONE: break;
	}
	/* A leader that was demoted for lack of the DCS still finds its name in the last snapshot.
	 */
	if (id != ENTRY_NONE && (id == CONDITION_STRICT_WITHOUT_STANDBY ||
					!store_failing(ex->store, clock_boot_ms())))
		conditions_hold(&ex->conditions, id, &values);
	if (pulse->lasting)
		condition_holds(&ex->conditions, CONDITION_LEADER_HANGS,
			.reason = pulse_word(pulse->why), .limit_ms = set->primary_hang_timeout_ms);
}

static void detect_synchronous(struct explain *ex)
{
	const struct settings *set = &ex->g->set;
	const struct ha_memory *mem = ex->g->mem;
	if (mem->switchover.stream_wait_version != 0 && ex->store->c->failover_present &&
		mem->switchover.stream_wait_version == ex->store->c->failover_version)
		condition_holds(&ex->conditions, CONDITION_SWITCHOVER_WAITS, .count = 0);
	if (settings_sync_mode(set) == SYNC_OFF)
		return;
	if (mem->sync.commit_level_warned)
		condition_holds(&ex->conditions, CONDITION_COMMITS_NOT_SYNCHRONOUS,
			.setting = ex->server->probe.facts.synchronous_commit);
	if (mem->sync.wait.reported)
		condition_holds(&ex->conditions, CONDITION_COMMITS_DO_NOT_WAIT,
			.reason =
				mem->sync.wait.setting_read
					? "a standby has reported an LSN that it does not have"
					: "the checkpointer has not read synchronous_standby_names yet, or a standby has reported an LSN that it does not have");
	if (!set->pause && !set->sync_strict && ex->store->c->sync_voter_count == 0)
		condition_holds(&ex->conditions, CONDITION_NO_SYNCHRONOUS_STANDBY, .count = 0);
}

static void detect_queries_fail(struct explain *ex)
{
	const struct probe *probe = &ex->server->probe;
	if (ex->server->host.pg.state != PG_PROC_RUNNING)
		return;
	/* The agent then queries through a walsender, so it has no trouble itself. */
	if (probe->facts.valid && probe->conn.full[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_CONNECTIONS_EXHAUSTED,
			.reason = probe->conn.full);
	if (probe->trouble[0] == '\0')
		return;
	enum entry_id id = str_eq(probe->said_state, "53300") ? CONDITION_CONNECTIONS_EXHAUSTED
			   : probe->facts.refused	      ? CONDITION_AGENT_LOGIN_FAILS
							      : CONDITION_POSTGRES_NOT_RESPONDING;
	condition_holds(&ex->conditions, id, .reason = probe->trouble);
}

/* Returns whether the agent's last operation or decision explains why PostgreSQL does not run. */
static bool detect_agent_waits(struct explain *ex)
{
	const struct server *srv = ex->server;
	char text[FIELD_TEXT_BYTES];
	struct fields values;
	if (ex->g->wake.problem[0] != '\0') {
		decision_fields(ex, ex->g->wake.problem, text, &values);
		conditions_hold(&ex->conditions, CONDITION_RULE_WAITS, &values);
		return true;
	}
	bool works =
		srv->task != TASK_NONE && clock_boot_ms() - srv->task_since_ms > RETRY_WORKS_MS;
	if (srv->failure.task == TASK_NONE || srv->probe.facts.valid || works)
		return false;
	bool unmounted = strstr(srv->failure.reason, FILES_NOT_MOUNTED) != NULL;
	condition_holds(&ex->conditions,
		unmounted ? CONDITION_DISK_NOT_MOUNTED : CONDITION_OPERATION_FAILS,
		.operation = task_label(srv->failure.task), .reason = srv->failure.reason);
	return true;
}

/* A server that shuts down also removes the file, but says "stopping" there first. */
static void detect_lost_lock_file(struct explain *ex)
{
	const struct msg_pg_event *pg = &ex->server->host.pg;
	const struct pg_files *files = &ex->server->files;
	struct last_seen *seen = &ex->seen;
	if (pg->state != PG_PROC_RUNNING || !files->valid || !files->dir_readable ||
		!files->control.valid)
		return;
	if (files->open_pid == pg->pid || files->stopping) {
		seen->lock_file_generation = files->stopping ? 0 : pg->generation;
		seen->lock_file_lost_generation = 0;
	} else if (seen->lock_file_generation == pg->generation && ex->server->probe.facts.valid &&
		   files->control.state != PG_DB_SHUTDOWNED &&
		   files->control.state != PG_DB_SHUTDOWNED_IN_RECOVERY) {
		seen->lock_file_lost_generation = pg->generation;
		condition_holds(&ex->conditions, CONDITION_LOCK_FILE_LOST, .count = 0);
	}
}

/* PostgreSQL also starts if it gets only some of its addresses, so each postmaster is checked once.
 * A postmaster that is younger than one look may still be opening its sockets, or fail to. */
static bool detect_port_in_use(struct explain *ex)
{
	const struct server *srv = ex->server;
	const struct msg_pg_event *pg = &srv->host.pg;
	int64_t now_ms = clock_boot_ms();
	bool runs = pg->state == PG_PROC_RUNNING && now_ms - pg->started_at_ms >= PORT_LOOK_MS;
	bool failed = pg->state == PG_PROC_NONE && !ex->g->mem->stop.done &&
		      (srv->failure.task != TASK_NONE ||
			      (pg->exit_class == EXIT_CLASS_CODE && pg->exit_code != 0));
	bool due =
		ex->port.taken || !srv->probe.facts.valid || ex->port.generation != pg->generation;
	if (pg->state == PG_PROC_NONE && !failed) {
		ex->port.taken = false;
	} else if ((runs || failed) && due && now_ms - ex->port.looked_ms >= PORT_LOOK_MS) {
		ex->port.taken = port_owner_find(
			&srv->pg.address, runs ? pg->pid : 0, failed, ex->port.where);
		ex->port.looked_ms = now_ms;
		ex->port.generation = pg->generation;
	}
	if (ex->port.taken)
		condition_holds(&ex->conditions, CONDITION_PORT_IN_USE,
			.setting = srv->pg.address.port, .reason = ex->port.where);
	return ex->port.taken;
}

void detect_postgres(struct explain *ex)
{
	const struct server *srv = ex->server;
	const struct pg_sql *f = &srv->probe.facts;
	bool broken =
		detect_port_in_use(ex) || detect_remote_replaced(ex) || detect_broken_replica(ex);
	bool explained = broken || ex->g->mem->stop.done || detect_agent_waits(ex);
	if (ex->g->mem->stray.blocks_race && !ex->g->mem->timeline.diverged)
		condition_holds(&ex->conditions, CONDITION_WAL_WRITTEN_BY_HAND, .count = 0);
	if (!broken && !srv->hang.pulse.lasting)
		detect_queries_fail(ex);
	detect_outage(ex);
	detect_lost_lock_file(ex);
	if (ex->view->watchdog_failed)
		condition_holds(&ex->conditions, CONDITION_WATCHDOG_UNUSABLE, .count = 0);
	if (f->valid && f->in_recovery && !broken)
		detect_replication(ex);
	if (f->valid && !f->in_recovery)
		detect_synchronous(ex);
	if (!explained && srv->host.pg.state == PG_PROC_NONE && srv->task == TASK_NONE &&
		ex->g->mem->outage.cause == OUTAGE_NONE) {
		char text[FIELD_TEXT_BYTES];
		struct fields values;
		decision_fields(ex, ex->g->wake.decision, text, &values);
		values.state = pg_state_word(srv->pg.state);
		conditions_hold(&ex->conditions, CONDITION_POSTGRES_DOWN, &values);
	}
}
