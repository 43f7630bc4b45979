/* Initializes all parts of struct server. Worker process. */
#include "worker/server/server.h"

#include "worker/server/backup/archive_check.h"
#include "worker/server/backup/backup.h"
#include "worker/server/errand.h"
#include "worker/server/health/commit_test.h"
#include "worker/server/health/hang.h"
#include "worker/server/installed.h"
#include "worker/server/observe.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/task/progress.h"
#include "worker/server/slots/reader_slots.h"
#include "worker/server/slots/slot_retention.h"
#include "worker/server/slots/slot_placeholders.h"
#include "worker/server/slots/slot_records.h"
#include "worker/server/slots/slot_report.h"
#include "worker/server/health/receiver_check.h"
#include "worker/server/health/repair.h"
#include "worker/server/health/database_check.h"
#include "worker/server/remote_primary.h"
#include "worker/server/replay_conflicts.h"
#include "worker/server/health/service_checks.h"
#include "worker/server/slots/slot_resume.h"
#include "worker/server/slots/slots.h"
#include "worker/server/slots/standby_slots_apply.h"
#include "worker/server/task/task.h"
#include "worker/server/task/task_demote.h"
#include "worker/server/upkeep.h"

enum err_code server_init(struct server *srv, struct err *err)
{
	host_init(&srv->host, &srv->g->loop);
	pgctx_init(&srv->pg, &srv->host, &srv->g->loop);
	if (srv->g->http != NULL)
		srv->pg.names = http_dns(srv->g->http);
	observe_init(srv);
	hang_init(srv);
	errand_init(srv);
	srv->tasks = tasks_new(srv);
	srv->demotion = demotion_new(srv);
	srv->upkeep = upkeep_new();
	srv->archive_check = archive_check_new(srv);
	srv->installed = installed_new(srv);
	srv->retention = slot_retention_new(srv);
	srv->repair = repair_new(srv);
	srv->slots = slots_new(srv);
	srv->logical = slots_logical_new(srv);
	srv->slot_records = slot_records_new();
	srv->reader_slots = reader_slots_new();
	srv->placeholders = slot_placeholders_new(srv);
	srv->resume = slot_resume_new(srv);
	srv->slot_reporter = slot_reporter_new(srv);
	srv->standby_slots = standby_slots_new();
	srv->progress = progress_new(srv);
	srv->pg_upgrade = pgu_new(srv);
	srv->backup = backup_new(srv);
	srv->service = service_checks_new(srv);
	srv->replay_conflicts = replay_conflicts_new(srv);
	srv->remote_primary = remote_primary_new(srv);
	srv->database_check = database_check_new(srv);
	srv->receiver_check = receiver_check_new(srv);
	srv->commit_tester = commit_tester_new(srv);
	if (srv->receiver_check == NULL || srv->service == NULL || srv->database_check == NULL ||
		srv->replay_conflicts == NULL || srv->remote_primary == NULL ||
		srv->commit_tester == NULL)
		return err_set(err, ERR_NOMEM, 0, "server");
	if (srv->pg_upgrade == NULL || srv->backup == NULL || srv->slot_records == NULL ||
		srv->placeholders == NULL || srv->reader_slots == NULL || srv->resume == NULL)
		return err_set(err, ERR_NOMEM, 0, "server");
	if (srv->slot_reporter == NULL || srv->standby_slots == NULL || srv->progress == NULL)
		return err_set(err, ERR_NOMEM, 0, "server");
	if (srv->tasks == NULL || srv->demotion == NULL || srv->upkeep == NULL ||
		srv->slots == NULL || srv->logical == NULL || srv->archive_check == NULL ||
		srv->retention == NULL || srv->repair == NULL || srv->installed == NULL)
		return err_set(err, ERR_NOMEM, 0, "server");
	return ERR_OK;
}
