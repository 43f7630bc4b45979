/* Conditions from the service checks, and from the nodes of the embedded etcd. Worker process. */
#include <sys/statvfs.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/model/commit_module.h"
#include "worker/explain/explain.h"
#include "worker/server/health/database_check.h"
#include "worker/server/health/service_checks.h"

#define INODES_MIN	   10000
#define INODES_MIN_PERCENT 5
#define RUNTIME_BYTES_MIN  (256 * 1024)
#define RUNTIME_INODES_MIN 16
#define STALLED_MS	   10000
#define UNCONFIRMED_MS	   2000

static void detect_address(struct explain *ex)
{
	const struct service_checks *sc = ex->server->service;
	if (ex->g->mem->unfit.cause == UNFIT_ADDRESS || sc->facts.own_address_fails)
		condition_holds(&ex->conditions, CONDITION_LEADER_UNREACHABLE,
			.reason = sc->facts.own_address_fails ? sc->address.reason
							      : "no standby can connect to it",
			.limit_ms = ex->g->set.primary_outage_timeout_ms);
	else if (sc->address.outcome == CHECK_FAILED)
		condition_holds(&ex->conditions, CONDITION_CANNOT_REACH_LEADER,
			.member = sc->address_of, .reason = sc->address.reason);
	else if (login_check_fails(&sc->login))
		condition_holds(&ex->conditions, CONDITION_CANNOT_LOG_IN_TO_LEADER,
			.member = sc->login.leader.name, .reason = sc->login.reason);
}

static void detect_inodes(struct explain *ex)
{
	const struct files_write_test *t = &ex->server->service->write_test;
	if (t->inodes_free < INODES_MIN &&
		t->inodes_free * 100 < t->inodes_total * INODES_MIN_PERCENT)
		condition_holds(&ex->conditions, CONDITION_INODES_LOW, .setting = t->inodes_path,
			.count = (int64_t)t->inodes_free, .limit = (int64_t)t->inodes_total);
}

/* The worker writes there itself, so this call adds no place at which it could block. A file system
 * without a limit reports a total of 0. */
static void detect_runtime_space(struct explain *ex)
{
	const char *dir = ex->g->welcome.runtime_dir;
	struct statvfs vfs;
	if (statvfs(dir, &vfs) < 0)
		return;
	bool no_space = vfs.f_blocks > 0 && vfs.f_bavail * vfs.f_frsize < RUNTIME_BYTES_MIN;
	if (no_space || (vfs.f_files > 0 && vfs.f_favail < RUNTIME_INODES_MIN))
		condition_holds(&ex->conditions, CONDITION_RUNTIME_DIRECTORY_FULL, .setting = dir,
			.reason = no_space ? "almost no space" : "almost no inodes");
}

/* A commit whose wait was cancelled is visible, although no standby may have it. */
static void detect_unconfirmed_wal(struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	const struct ha_sync_memory *m = &ex->g->mem->sync;
	uint64_t best_lsn = 0;
	if (!f->valid || f->in_recovery || settings_sync_mode(&ex->g->set) == SYNC_OFF ||
		ex->store->c->sync_voter_count == 0 || m->behind_count == 0)
		return;
	for (unsigned i = 0; i < m->behind_count; i++) {
		const struct ha_standby_behind *b = &m->behind[i];
		if (b->flush_since_ms == 0 || ex->view->now_ms - b->flush_since_ms < UNCONFIRMED_MS)
			return;
		best_lsn = b->flush_lsn > best_lsn ? b->flush_lsn : best_lsn;
	}
	if (f->flush_lsn > best_lsn)
		condition_holds(&ex->conditions, CONDITION_WAL_UNCONFIRMED,
			.bytes = (int64_t)(f->flush_lsn - best_lsn));
}

static void detect_stalled_standby(struct explain *ex)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	const struct ha_sync_memory *m = &ex->g->mem->sync;
	if (!f->valid || f->in_recovery || settings_sync_mode(&ex->g->set) == SYNC_OFF)
		return;
	for (unsigned i = 0; i < m->behind_count; i++) {
		const struct ha_standby_behind *b = &m->behind[i];
		int64_t stalled_ms =
			b->flush_since_ms != 0 ? ex->view->now_ms - b->flush_since_ms : 0;
		for (unsigned k = 0; stalled_ms >= STALLED_MS && k < f->walsender_count; k++) {
			const struct pg_walsender *w = &f->walsenders[k];
			if (w->pid == b->walsender_pid && w->flush_lsn == b->flush_lsn) {
				condition_holds(&ex->conditions, CONDITION_STANDBY_STALLED,
					.member = w->application_name, .duration_ms = stalled_ms,
					.bytes = (int64_t)(f->flush_lsn - w->flush_lsn));
				return;
			}
		}
	}
}

static void detect_commit_protection(struct explain *ex, bool leads)
{
	const struct pg_sql *f = &ex->server->probe.facts;
	if (f->valid && f->refuses_clients && !f->in_recovery)
		condition_holds(&ex->conditions, CONDITION_LEADER_AWAITS_STANDBYS,
			.setting = f->synchronous_standby_names);
	else if (f->valid && f->refuses_clients && (!leads || ex->g->set.standby_cluster))
		condition_holds(
			&ex->conditions, CONDITION_FORMER_PRIMARY_AWAITS_LEADER, .count = 0);
	if (f->valid && ex->g->set.protect_commits && ex->vitals.sample != NULL &&
		!ex->vitals.has_commit_module)
		condition_holds(&ex->conditions, CONDITION_COMMIT_MODULE_MISSING, .count = 0);
	if (f->valid && ex->g->set.protect_commits &&
		f->commit_module_revision < COMMIT_MODULE_REVISION_MIN)
		condition_holds(&ex->conditions, CONDITION_COMMITS_NOT_PROTECTED,
			.reason = f->commit_module_revision == 0
					  ? "has not loaded the module"
					  : "has loaded an outdated version of the module");
}

/* A standby that is compared with the leader leaves the catalog's versions to the leader's report.
 */
static void detect_collations(struct explain *ex, bool leads)
{
	const struct collations *cs = &ex->server->database_check->collations;
	if (collations_fitness(ex->server) == COLLATION_DIFFERS)
		condition_holds(&ex->conditions, CONDITION_COLLATION_DIFFERS, .member = cs->leader,
			.reason = cs->difference);
	else if (cs->mismatch.database[0] != '\0' &&
		 (leads || !collations_mismatch_is_compared(cs)))
		condition_holds(&ex->conditions, CONDITION_COLLATION_VERSION_MISMATCH,
			.database = cs->mismatch.database, .reason = cs->mismatch.reason,
			.state = ex->server->probe.facts.in_recovery ? "standby" : NULL);
}

static void detect_wrong_ignore(struct explain *ex)
{
	const json_t *names = json_object_get(ex->g->dynamic, "ignore_conditions");
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		enum entry_id id = entry_named(name);
		if (id == ENTRY_NONE || (entry_of(id)->flags & IGNORABLE) == 0)
			condition_holds(&ex->conditions, CONDITION_CONDITION_NOT_IGNORABLE,
				.setting = name);
	}
}

void detect_service(struct explain *ex)
{
	const struct service_checks *sc = ex->server->service;
	const struct database_check *dc = ex->server->database_check;
	bool leads = str_eq(ex->store->c->leader, ex->g->welcome.name) &&
		     !cluster_unlocked(ex->store->c);
	int64_t limit_ms = ex->g->set.primary_outage_timeout_ms;
	if (sc->volumes.outcome >= CHECK_FAILED)
		condition_holds(&ex->conditions,
			leads ? CONDITION_LEADER_CANNOT_WRITE : CONDITION_STANDBY_CANNOT_WRITE,
			.reason = sc->volumes.reason, .limit_ms = limit_ms);
	if (sc->session.outcome >= CHECK_FAILED)
		condition_holds(&ex->conditions,
			leads ? CONDITION_LEADER_SESSIONS_FAIL : CONDITION_STANDBY_SESSIONS_FAIL,
			.reason = sc->session.reason, .limit_ms = limit_ms);
	if (dc->database[0] != '\0')
		condition_holds(&ex->conditions, CONDITION_DATABASE_LACKS_SOFTWARE,
			.database = dc->database, .reason = dc->reason);
	if (ex->server->checksums.count > 0)
		condition_holds(&ex->conditions, CONDITION_CHECKSUM_FAILURES,
			.database = ex->server->checksums.database,
			.count = ex->server->checksums.count, .setting = ex->server->pg.database);
	if (dc->tls_fault[0] != '\0')
		condition_holds(
			&ex->conditions, CONDITION_TLS_FILE_UNUSABLE, .reason = dc->tls_fault);
	if (leads && dc->unlogged.count > 0)
		condition_holds(&ex->conditions, CONDITION_UNLOGGED_TABLES,
			.database = dc->unlogged.database, .count = dc->unlogged.count);
	if (leads && dc->emptied.count > 0 &&
		!entry_is_ignored(CONDITION_UNLOGGED_TABLES, ex->g->dynamic))
		condition_holds(&ex->conditions, CONDITION_UNLOGGED_TABLES_EMPTIED,
			.database = dc->emptied.database, .count = dc->emptied.count);
	if (pooler_check_fails(&sc->pooler))
		condition_holds(&ex->conditions, CONDITION_CANNOT_REACH_POOLER,
			.member = sc->pooler.member, .reason = sc->pooler.reason);
	if (standby_check_fails(&sc->standbys))
		condition_holds(&ex->conditions, CONDITION_CANNOT_REACH_STANDBY,
			.member = sc->standbys.failing, .reason = sc->standbys.failure);
	detect_collations(ex, leads);
	detect_address(ex);
	detect_inodes(ex);
	detect_runtime_space(ex);
	if (ex->server->files.mark_is_volatile)
		condition_holds(&ex->conditions, CONDITION_MARKER_NOT_DURABLE,
			.setting = ex->server->pg.data_dir);
	detect_unconfirmed_wal(ex);
	detect_stalled_standby(ex);
	detect_commit_protection(ex, leads);
	detect_wrong_ignore(ex);
}

void detect_etcd_nodes(struct explain *ex)
{
	const struct etcd_nodes *en = ex->etcd_nodes;
	AUTO(buf)
	down = BUF_INIT(ARRAY_LEN(en->rows) * (LIMIT_NAME + sizeof(en->rows[0].place.text) + 8));
	int64_t voters = 0, running = 0;
	for (unsigned i = 0; i < en->count; i++) {
		const struct etcd_node *n = &en->rows[i];
		voters += n->votes;
		running += n->votes && n->state != NODE_DOWN;
		/* A node that is joining is registered before its etcd starts. */
		if (n->state == NODE_DOWN && (n->votes || n->has_responded))
			buf_addf(&down, n->name[0] != '\0' ? "%s%s (%s)" : "%s%s%s",
				down.len > 0 ? ", " : "", n->name, n->place.text);
	}
	if (down.len > 0)
		condition_holds(&ex->conditions, CONDITION_ETCD_NODE_DOWN, .member = buf_str(&down),
			.count = running, .limit = voters);
}
