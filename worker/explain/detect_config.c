/* Conditions of the agent's and PostgreSQL's configuration. Worker process. */
#include <string.h>

#include "common/ext/json.h"
#include "worker/explain/explain.h"

static void detect_pending_restart(struct explain *ex)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	const char *name;
	json_t *change;
	json_object_foreach(ex->server->pg.pending_restart, name, change)
	{
		const char *old = json_path_str(change, "old_value");
		const char *new = json_path_str(change, "new_value");
		buf_addf(&text, "%s%s from %s to %s", text.len > 0 ? ", " : "", name,
			old != NULL ? old : "?", new != NULL ? new : "?");
	}
	if (text.len > 0)
		condition_holds(
			&ex->conditions, CONDITION_RESTART_PENDING, .setting = buf_str(&text));
	if (ex->requests->scheduled.set)
		condition_holds(&ex->conditions, CONDITION_RESTART_SCHEDULED,
			.at = ex->requests->scheduled.schedule);
}

void detect_config(struct explain *ex)
{
	const struct config *cf = ex->config;
	void *refused = json_object_iter(ex->server->pg.refused);
	detect_pending_restart(ex);
	if (refused != NULL)
		condition_holds(&ex->conditions, CONDITION_SETTING_REJECTED,
			.setting = json_object_iter_key(refused),
			.reason = json_path_str(json_object_iter_value(refused), "note"));
	if (cf->file_error[0] != '\0')
		condition_holds(
			&ex->conditions, CONDITION_CONFIG_FILE_INVALID, .reason = cf->file_error);
	if (cf->told.keys != NULL && cf->told.keys[0] != '\0')
		condition_holds(
			&ex->conditions, CONDITION_DYNAMIC_CONFIG_IGNORED, .reason = cf->told.keys);
}
