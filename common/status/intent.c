/* Maps each request of the REST API to its row of operations.def. Pure. */
#include "common/status/intent.h"

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/stop_keys.h"

/* An action that is missing here is refused, so none can bypass the table of operations. */
static const struct {
	enum api_kind kind;
	const char *action;
	enum cluster_command command;
} actions[] = {
	{ API_BACKUP, "now", CMD_BACKUP },
	{ API_BACKUP, "list", CMD_NONE },
	{ API_BACKUP, "verify", CMD_VERIFY },
	{ API_BACKUP, "new-repository", CMD_NEW_REPOSITORY },
	{ API_BACKUP, "set-aside", CMD_SET_ASIDE },
	{ API_BACKUP, "show", CMD_NONE },
	{ API_RESTORE, "show", CMD_NONE },
	{ API_RESTORE, "check", CMD_RESTORE },
	{ API_RESTORE, "start", CMD_RESTORE },
	{ API_RESTORE, "switch", CMD_RESTORE_SWITCH },
	{ API_RESTORE, "cancel", CMD_RESTORE_CANCEL },
	{ API_RESTORE, "finish", CMD_RESTORE_FINISH },
	{ API_RESTORE, "flush", CMD_NONE }, /* it only archives WAL sooner */
	{ API_RESTORE, "copy", CMD_COPY },
	{ API_RESTORE, "remove-copy", CMD_REMOVE_COPY },
	{ API_PG_UPGRADE, "show", CMD_NONE },
	{ API_PG_UPGRADE, "check", CMD_PG_UPGRADE },
	{ API_PG_UPGRADE, "start", CMD_PG_UPGRADE },
	{ API_PG_UPGRADE, "commit", CMD_NONE }, /* its transaction leaves nothing behind */
	{ API_PG_UPGRADE, "back", CMD_PG_UPGRADE_BACK },
	{ API_PG_UPGRADE, "finish", CMD_PG_UPGRADE_FINISH },
};

bool intent_is_known(enum api_kind kind, const json_t *body, struct buf *out_why)
{
	const char *allowed[ARRAY_LEN(actions)];
	unsigned count = 0;
	for (unsigned i = 0; i < ARRAY_LEN(actions); i++) {
		if (actions[i].kind != kind)
			continue;
		if (str_eq(actions[i].action, json_path_str(body, "action")))
			return true;
		allowed[count++] = actions[i].action;
	}
	if (count == 0)
		return true;
	for (unsigned i = 0; i < count; i++)
		buf_addf(out_why, "%s%s",
			i == 0		? "action: "
			: i + 1 < count ? ", "
					: " or ",
			allowed[i]);
	buf_adds(out_why, " is allowed");
	return false;
}

static enum cluster_command command_of_action(
	enum api_kind kind, const char *action, const struct operations *ops)
{
	for (unsigned i = 0; i < ARRAY_LEN(actions); i++) {
		if (actions[i].kind != kind || !str_eq(actions[i].action, action))
			continue;
		bool aborts = actions[i].command == CMD_PG_UPGRADE_BACK &&
			      !operations_have(ops, PHASE_UPGRADE_UPGRADED);
		return aborts ? CMD_PG_UPGRADE_ABORT : actions[i].command;
	}
	return CMD_NONE;
}

static bool turns_on(const json_t *before, const json_t *change, const char *key)
{
	return json_truthy(json_object_get(change, key)) &&
	       !json_truthy(json_object_get(before, key));
}

static bool stops_a_member(const json_t *before, const json_t *change)
{
	const char *name;
	json_t *since;
	json_object_foreach(json_object_get(change, STOP_MEMBERS_KEY), name, since)
	{
		if (json_is_string(since) && !stop_names_member(before, name))
			return true;
	}
	return false;
}

/* A PUT repeats what is stopped already, and that is no new stop. */
static enum cluster_command command_of_config_request(
	const json_t *body, const struct operations *ops)
{
	json_auto_t *before = json_pack("{s:{}}", STOP_MEMBERS_KEY);
	for (unsigned i = 0; i < ops->count; i++) {
		if (ops->list[i].phase == PHASE_CLUSTER_STOPPED)
			json_object_set_new(before, STOP_CLUSTER_KEY, json_object());
		if (ops->list[i].phase == PHASE_MEMBER_STOPPED)
			json_object_set_new(json_object_get(before, STOP_MEMBERS_KEY),
				ops->list[i].subject, json_string(""));
	}
	return command_of_config(before, body);
}

enum cluster_command command_of_config(const json_t *before, const json_t *change)
{
	if (stop_of_cluster(change) != NULL && stop_of_cluster(before) == NULL)
		return CMD_STOP_CLUSTER;
	if (stops_a_member(before, change))
		return CMD_STOP_MEMBER;
	/* A whole configuration may still have an order that was carried out long ago. */
	if (json_is_object(json_path(change, "standby_cluster.rebuild")) &&
		json_object_size(json_object_get(change, "standby_cluster")) == 1)
		return CMD_REBUILD;
	return turns_on(before, change, "standby_cluster") ? CMD_DEMOTE_CLUSTER
	       : turns_on(before, change, "pause")	   ? CMD_PAUSE
							   : CMD_EDIT_CONFIG;
}

/* A new kind of request must name its row here, or this file does not compile. */
#pragma GCC diagnostic error "-Wswitch-enum"
static enum cluster_command command_of(
	enum api_kind kind, const json_t *body, const struct operations *ops)
{
	switch (kind) {
	case API_CONFIG_PATCH:
	case API_CONFIG_PUT: return command_of_config_request(body, ops);
	case API_SWITCHOVER: return CMD_SWITCHOVER;
	/* A failover from a named leader is carried out as a switchover. */
	case API_FAILOVER:
		return json_path_text(body, "leader") != NULL ? CMD_SWITCHOVER : CMD_FAILOVER;
	case API_SWITCHOVER_DELETE:
	case API_RESTART_DELETE: return CMD_FLUSH;
	case API_RESTART: return CMD_RESTART;
	case API_RELOAD: return CMD_RELOAD;
	case API_REINITIALIZE: return CMD_REINIT;
	case API_UPGRADE: return CMD_AGENT_UPGRADE;
	case API_PG_UPGRADE:
	case API_BACKUP:
	case API_RESTORE: return command_of_action(kind, json_path_str(body, "action"), ops);
	/* Most of these requests only renew the lock. The one that takes it asks for CMD_ROLLING.
	 */
	case API_ROLLING:
	case API_PG_FACTS:
	case API_FAILSAFE:
	case API_CITUS:
	case API_SIGTERM: /* it has no effect */
	case API_STATUS_LOCAL:
	case API_REPORT_STATUS:
	case API_REPORT_MEMBER:
	case API_REPORT_EVENTS:
	case API_TEST_NOTIFY:
	case API_VIP_CLIENTS:
	case API_CHECKS:
	case API_POOLER: break;
	}
	return CMD_NONE;
}

struct intent intent_of_request(
	enum api_kind kind, const json_t *body, const char *me, const struct operations *ops)
{
	bool moves_leader = kind == API_SWITCHOVER || kind == API_FAILOVER;
	return (struct intent){ .command = command_of(kind, body, ops),
		.member = moves_leader ? json_path_str(body, "candidate") : me };
}

json_t *operations_encode(const struct operations *ops)
{
	json_t *list = json_array();
	for (unsigned i = 0; i < ops->count; i++)
		json_array_append_new(list,
			json_pack("{s:s,s:s}", "phase", operation_phase_name(ops->list[i].phase),
				"subject", ops->list[i].subject));
	return list;
}

void operations_decode(const json_t *list, struct operations *out)
{
	out->count = 0;
	for (size_t i = 0; i < json_array_size(list); i++) {
		const json_t *entry = json_array_get(list, i);
		const char *subject = json_path_str(entry, "subject");
		for (enum operation_phase phase = 0; phase < PHASE_COUNT; phase++) {
			if (str_eq(json_path_str(entry, "phase"), operation_phase_name(phase)))
				operations_add(out, phase, subject != NULL ? subject : "", NULL);
		}
	}
}
