/* Checks of a change of the dynamic configuration. See change.h. */
#include "common/config/validate/change.h"

#include <stdint.h>
#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/config/sections/fast_failover.h"
#include "common/config/params.h"
#include "common/config/show.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/commit_module.h"

/* The worker renews the lease in the same loop. PostgreSQL has about 400 parameters. */
#define PARAMETERS_MAX 1000

size_t change_size(const json_t *config)
{
	json_auto_t *rest = json_copy((json_t *)config);
	if (json_is_boolean(json_object_get(rest, "pause")))
		json_object_del(rest, "pause");
	AUTO_FREE char *text = rest != NULL ? json_compact(rest) : NULL;
	return text != NULL ? strlen(text) : SIZE_MAX;
}

enum err_code change_check_size(const json_t *before, const json_t *after, struct err *err)
{
	size_t size = change_size(after);
	if (size <= LIMIT_DYNAMIC)
		return ERR_OK;
	size_t old_size = before != NULL ? change_size(before) : 0;
	if (size == SIZE_MAX || old_size == SIZE_MAX)
		return err_set(err, ERR_NOMEM, 0, "out of memory");
	if (size <= old_size)
		return ERR_OK;
	return err_set(err, ERR_LIMIT, 0,
		"the dynamic configuration would have %zu bytes as JSON, at most %d are allowed",
		size, LIMIT_DYNAMIC);
}

/* These settings cancel an application's work, and count milliseconds where most people expect
 * seconds. */
static void doubt_timeout(const char *name, const json_t *value, struct buf *out)
{
	static const char *const names[] = { "statement_timeout", "lock_timeout",
		"transaction_timeout", "idle_in_transaction_session_timeout",
		"idle_session_timeout" };
	char text[32];
	int64_t number = 0;
	if (!json_text(value, text, sizeof(text)) || !str_to_i64(text, &number) || number <= 0 ||
		number >= 1000)
		return;
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		if (str_eq_nocase(name, names[i]))
			buf_addf(out, "means %s ms, because it has no unit; for seconds, write %ss",
				text, text);
	}
}

void change_check_parameters(const json_t *before, const json_t *after, struct buf *out)
{
	static const char path[] = "postgresql.parameters";
	const json_t *old = json_path(before, path);
	unsigned checked = 0;
	const char *name;
	json_t *value;
	json_object_foreach(json_path(after, path), name, value)
	{
		AUTO(buf) objection = BUF_INIT(LIMIT_CONFIG_FILE);
		if (json_equal(value, json_object_get(old, name)))
			continue;
		if (out->failed || checked++ == PARAMETERS_MAX)
			return;
		params_objection(name, value, &objection);
		if (objection.len == 0)
			doubt_timeout(name, value, &objection);
		if (objection.len == 0)
			continue;
		buf_addf(out, "%s.", path);
		buf_add_shown(out, name);
		buf_adds(out, " ");
		show_value(name, value, out);
		buf_adds(out, " ");
		buf_add_shown(out, buf_str(&objection));
		buf_adds(out, "\n");
	}
}

enum err_code change_check_values(const json_t *before, const json_t *after, struct err *err)
{
	struct fast_failover_setting setting;
	const json_t *value = json_object_get(after, FAST_FAILOVER_SETTING);
	if (fast_failover_read(value, &setting) ||
		json_equal(value, json_object_get(before, FAST_FAILOVER_SETTING)))
		return ERR_OK;
	AUTO_FREE char *text = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY);
	return err_set(err, ERR_INVAL, 0,
		FAST_FAILOVER_SETTING " is %.60s; allowed are " FAST_FAILOVER_VALUES,
		text != NULL ? text : "");
}

enum err_code change_check_members(
	const json_t *before, const json_t *after, const struct cluster *c, struct err *err)
{
	AUTO(buf) names = BUF_INIT(LIMIT_MEMBERS * (LIMIT_NAME + 2));
	if (dynamic_bool(before, COMMIT_MODULE_SETTING, false) ||
		!dynamic_bool(after, COMMIT_MODULE_SETTING, false))
		return ERR_OK;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (!c->members[i].has_commit_module)
			buf_addf(&names, "%s%s", names.len > 0 ? ", " : "", c->members[i].name);
	}
	if (names.len == 0)
		return ERR_OK;
	return err_set(err, ERR_STATE, 0,
		COMMIT_MODULE_SETTING
		" needs PostgreSQL %d or later and the module " COMMIT_MODULE
		" on each member. Install it, run pgregentctl status, and try again. It is not reported by: %s",
		COMMIT_MODULE_MAJOR_MIN, buf_str(&names));
}
