/* When events and conditions are derived. See explain.h. Worker process. */
#include "worker/explain/explain.h"

#include <stdio.h>
#include <string.h>

#include "common/config/sections/logging.h"
#include "common/core/clock.h"
#include "common/core/utf8.h"
#include "common/model/rules.h"
#include "worker/server/installed.h"

#define INSTALLED_CYCLES 6

void explain_start(struct explain *ex)
{
	const struct msg_welcome *welcome = &ex->g->welcome;
	ex->conditions.g = ex->g;
	logging_set_tap(journal_take_log_line, ex->g);
	if (welcome->incarnation > 1)
		event(ex->g, EVENT_PROCESS_RESTARTED, .process = "pgregent-worker");
	else
		event(ex->g, EVENT_AGENT_STARTED, .setting = PGREGENT_VERSION);
}

void explain_update(struct explain *ex)
{
	int64_t now_ms = clock_boot_ms();
	changes_record(ex);
	if (ex->view->set == NULL)
		return; /* Before the first decision the facts are incomplete. */
	ex->conditions.incomplete = ex->view->request.shutdown || store_failing(ex->store, now_ms);
	conditions_begin(&ex->conditions, now_ms);
	detect_cluster(ex);
	detect_clock(ex);
	bool restoring = detect_restore(ex);
	if (!detect_pg_upgrade(ex) && !restoring)
		detect_postgres(ex);
	detect_service(ex);
	detect_site_follows(ex);
	detect_resources(ex);
	detect_limits(ex);
	detect_config(ex);
	detect_pooler(ex);
	detect_vip(ex);
	detect_fast_failover(ex);
	detect_citus(ex);
	detect_backup(ex);
	detect_verification(ex);
	detect_vitals(ex);
	subscriptions_publish(ex);
	detect_start_fault(ex);
	if (notify_failure(ex->notify) != NULL)
		condition_holds(&ex->conditions, CONDITION_NOTIFICATION_FAILS,
			.reason = notify_failure(ex->notify));
	conditions_end(&ex->conditions, now_ms);
	if (!ex->conditions.changed)
		return;
	ex->verdict.due = true;
	stale_page(ex->g);
	/* An agent that shuts down decides itself when its member key is written for the last time.
	 */
	if (!ex->view->request.shutdown)
		stale_member(ex->g);
}

/* The rules log the deciding facts as notes, and a cycle may consist of several decisions. */
static void collect_notes(struct explain *ex, const struct ha_plan *plan)
{
	for (unsigned i = 0; i < plan->note_count; i++) {
		char joined[sizeof(ex->notes) + sizeof(plan->notes[0]) + 2];
		if (plan->note_level[i] < HA_LOG_INFO || strstr(ex->notes, plan->notes[i]) != NULL)
			continue;
		snprintf(joined, sizeof(joined), "%s%s%s", ex->notes,
			ex->notes[0] != '\0' ? "; " : "", plan->notes[i]);
		utf8_copy(ex->notes, sizeof(ex->notes), joined);
	}
}

void explain_checked(void *explain)
{
	struct explain *ex = explain;
	explain_update(ex);
	report_facts_arrived(ex);
}

void explain_check_installed(struct explain *ex, int64_t max_age_ms)
{
	installed_check(ex->server, max_age_ms, explain_checked, ex);
}

void explain_decided(struct explain *ex, const struct ha_plan *plan)
{
	collect_notes(ex, plan);
	changes_record(ex);
	changes_decided(ex, plan);
	if (plan->await != AWAIT_NONE)
		return;
	memcpy(ex->last_notes, ex->notes, sizeof(ex->last_notes));
	memcpy(ex->rule, plan->rule, sizeof(ex->rule));
	ex->notes[0] = '\0';
	ex->verdict.due = true;
	explain_update(ex);
	vitals_follow(ex);
	start_check_follow(ex);
	explain_check_installed(ex, INSTALLED_CYCLES * ex->g->set.loop_wait_ms);
}

const char *state_without_facts(const struct explain *ex)
{
	enum pg_state state = ex->server->pg.state;
	return state == PG_STATE_RUNNING ? "not responding" : pg_state_word(state);
}

void decision_fields(const struct explain *ex, const char *decision,
	char text[static FIELD_TEXT_BYTES], struct fields *out)
{
	const struct rule_text *rule = rule_text_of(ex->rule);
	utf8_copy(text, FIELD_TEXT_BYTES, decision);
	char *suffix = strstr(text, " rule=");
	if (suffix != NULL)
		*suffix = '\0';
	*out = (struct fields){
		.reason = text, .rule = ex->rule, .action = rule != NULL ? rule->act : ""
	};
}
