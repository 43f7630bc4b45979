/* The events and conditions of a major upgrade. Worker process. */
#include <stdio.h>

#include "worker/explain/explain.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"

static const char *versions(const struct pg_upgrade *u, char out[static 32])
{
	snprintf(out, 32, "%d to %d", (int)u->from, (int)u->to);
	return out;
}

void pg_upgrade_changes(struct explain *ex, const struct cluster *c, bool first)
{
	const struct pg_upgrade *u = &c->pg_upgrade;
	char text[32];
	bool same = u->id == ex->seen.pg_upgrade_id && u->phase == ex->seen.pg_upgrade_phase;
	ex->seen.pg_upgrade_id = u->id;
	ex->seen.pg_upgrade_phase = u->phase;
	if (first || same || u->phase == PGU_NONE)
		return;
	if (u->phase == PGU_ABORTED)
		event(ex->g, EVENT_PG_UPGRADE_ABORTED, .setting = versions(u, text),
			.reason = u->reason);
	else
		event(ex->g, EVENT_PG_UPGRADE_PHASE, .setting = versions(u, text),
			.state = pgu_phase_word(u->phase));
}

static const char *way_back(const struct explain *ex, const struct pg_upgrade *u)
{
	if (u->keep[0] == '\0')
		return "Only a backup leads back to the old version.";
	if (pgu_way_back_lost(ex->store->c) != NULL)
		return "There is no way back while that replica does not run with its old data.";
	return "Until then --back returns to the kept replica, and loses all writes since the upgrade.";
}

bool detect_pg_upgrade(struct explain *ex)
{
	const struct pg_upgrade *u = pgu_peek(ex->store->c);
	char text[32];
	if (u == NULL)
		return false;
	if (u->phase == PGU_UPGRADED)
		condition_holds(&ex->conditions, CONDITION_PG_UPGRADE_UNFINISHED,
			.setting = versions(u, text),
			.member = u->keep[0] != '\0' ? u->keep : "none", .action = way_back(ex, u));
	else if (u->phase == PGU_UPGRADING || u->phase == PGU_REVERTING)
		condition_holds(&ex->conditions, CONDITION_PG_UPGRADE_STOPS_WRITES,
			.setting = versions(u, text), .state = pgu_phase_word(u->phase));
	else if (!pgu_ended(u))
		condition_holds(&ex->conditions, CONDITION_PG_UPGRADE_RUNS,
			.setting = versions(u, text), .state = pgu_phase_word(u->phase));
	return pgu_holds_back(ex->view) && ex->g->wake.problem[0] == '\0' &&
	       ex->server->failure.task == TASK_NONE;
}
