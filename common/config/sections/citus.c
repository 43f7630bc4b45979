/* See citus.h. */
#include "common/config/sections/citus.h"

#include <string.h>

#include "common/core/limits.h"
#include "common/ext/json.h"

int citus_group_of(const json_t *tree)
{
	const json_t *group = json_path(tree, "citus.group");
	json_int_t id = json_integer_value(group);
	return json_is_integer(group) && id >= 0 && id <= INT32_MAX ? (int)id : -1;
}

bool citus_differs(const json_t *tree, const json_t *other)
{
	const json_t *a = json_object_get(tree, "citus"), *b = json_object_get(other, "citus");
	return (json_truthy(a) || json_truthy(b)) && !json_equal(a, b);
}

void citus_fill_defaults(json_t *tree)
{
	if (citus_group_of(tree) < 0)
		return;
	json_t *dcs = json_map_at(json_map_at(tree, "bootstrap"), "dcs");
	if (json_object_get(dcs, "synchronous_mode") == NULL)
		json_object_set_new(dcs, "synchronous_mode", json_string("quorum"));
}

enum err_code citus_check(const json_t *tree, struct err *err)
{
	static const char *const excluded[] = { "pooler", "backup" };
	const char *database = json_path_text(tree, "citus.database");
	if (!json_truthy(json_object_get(tree, "citus")))
		return ERR_OK;
	/* Patroni ignores such a section, and then bootstraps a second cluster beside the groups.
	 */
	if (citus_group_of(tree) < 0)
		return err_set(err, ERR_INVAL, 0,
			"citus.group is missing or invalid: 0 for the coordinator, or the number of a worker group up to %d, is allowed",
			INT32_MAX);
	if (database == NULL || strlen(database) >= LIMIT_SLOT_NAME)
		return err_set(err, ERR_INVAL, 0,
			"citus.database is missing or too long: the name of a database with 1 to %d bytes is allowed",
			LIMIT_SLOT_NAME - 1);
	for (unsigned i = 0; i < sizeof(excluded) / sizeof(excluded[0]); i++) {
		if (json_is_object(json_object_get(tree, excluded[i])))
			return err_set(err, ERR_INVAL, 0,
				"the section %s is not supported in a Citus cluster", excluded[i]);
	}
	if (json_is_true(json_path(tree, "raft.managed")))
		return err_set(err, ERR_INVAL, 0,
			"a cluster of pgregent init (raft.managed) cannot be a Citus cluster");
	return ERR_OK;
}
