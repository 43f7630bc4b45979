/* See managed.h. */
#include "common/config/managed.h"

#include "common/config/quantity.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"

void managed_fill_raft(json_t *tree)
{
	json_t *raft = json_object_get(tree, "raft");
	const char *dir = json_path_text(raft, "data_dir");
	const char *lifetime = json_path_text(raft, "certificate_lifetime");
	char path[LIMIT_PATH];
	int64_t seconds;
	if (!json_is_true(json_object_get(raft, "managed")))
		return;
	if (lifetime != NULL && quantity_parse(lifetime, "s", &seconds))
		json_object_set_new(raft, "certificate_lifetime", json_integer(seconds));
	if (dir == NULL || !str_format(path, sizeof(path), "%s/" RAFT_PARTNERS_FILE, dir))
		return;
	json_auto_t *known = json_load_file(path, 0, NULL);
	if (json_is_array(json_object_get(known, "partner_addrs")) &&
		json_is_integer(json_object_get(known, "voters"))) {
		json_object_set(raft, "partner_addrs", json_object_get(known, "partner_addrs"));
		json_object_set(raft, "voters", json_object_get(known, "voters"));
		if (json_is_object(json_object_get(known, "nodes")))
			json_object_set(raft, "nodes", json_object_get(known, "nodes"));
		if (json_is_true(json_object_get(known, "learner")))
			json_object_set_new(raft, "learner", json_true());
	}
}
