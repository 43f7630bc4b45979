/* The conditions of the verification of backups. Worker process. */
#include <stdio.h>

#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"
#include "worker/server/backup/verification.h"

/* After a restart only the repository knows of the failure. If its member is gone, the leader
 * reports it. */
static void detect_recorded_failure(struct explain *ex, const struct verification *v)
{
	const char *member = json_path_str(v->record.doc, VERIFIED_FIELD_FAILED_ON);
	char at[40], reason[LIMIT_NAME + 120];
	if (member == NULL || (cluster_member_peek(ex->store->c, member) != NULL
					      ? !str_eq(member, ex->server->pg.name)
					      : !backup_is_primary(ex->server)))
		return;
	clock_iso8601(verification_recorded(v, VERIFIED_FIELD_FAILED_MS) * 1000, at, sizeof(at));
	snprintf(reason, sizeof(reason), "the log of %s has the cause, at %s", member, at);
	condition_holds(&ex->conditions, CONDITION_BACKUP_VERIFY_FAILED, .reason = reason);
}

void detect_verification(struct explain *ex)
{
	const struct verification *v = ex->server->backup->verification;
	if (!backup_configured(ex->server))
		return;
	/* A later success on any member ends what this member has found. */
	bool is_newest =
		verification_recorded(v, VERIFIED_FIELD_SUCCEEDED_MS) <= v->last.ended_wall_ms;
	if (is_newest && v->last.verdict == RUN_IMPOSSIBLE)
		condition_holds(&ex->conditions, CONDITION_BACKUP_VERIFY_IMPOSSIBLE,
			.reason = v->last.error);
	if (is_newest && v->last.verdict == RUN_FAILED)
		condition_holds(
			&ex->conditions, CONDITION_BACKUP_VERIFY_FAILED, .reason = v->last.error);
	else if (v->last.verdict != RUN_GOOD ||
		 verification_recorded(v, VERIFIED_FIELD_FAILED_MS) > v->last.ended_wall_ms)
		detect_recorded_failure(ex, v);
	if (backup_is_primary(ex->server) && verification_overdue_ms(v) != 0)
		condition_holds(&ex->conditions, CONDITION_BACKUP_VERIFY_OVERDUE,
			.duration_ms = verification_overdue_ms(v),
			.limit_ms = ex->server->backup->set.verify_interval_s * 1000);
}
