/* Reads the fields of a member in the document of GET /cluster. Part of pgregentctl. */
#include <string.h>

#include "common/config/value.h"
#include "common/ext/json.h"
#include "ctl/access/view.h"

const char *member_str(const json_t *m, const char *key)
{
	const char *s = json_string_value(json_object_get(m, key));
	return s != NULL ? s : "";
}

bool member_is_leader(const json_t *m)
{
	const char *role = member_str(m, "role");
	return strcmp(role, "leader") == 0 || strcmp(role, "standby_leader") == 0;
}

/* The tag nofailover decides where it is set, also to false; only without it the priority does. */
bool member_may_lead(const json_t *m)
{
	const json_t *nofailover = json_path(m, "tags.nofailover");
	char text[40];
	int64_t priority;
	if (nofailover != NULL && !json_is_null(nofailover))
		return !json_truthy(nofailover);
	return !json_text(json_path(m, "tags.failover_priority"), text, sizeof(text)) ||
	       !value_parse_int(text, NULL, &priority) || priority > 0;
}

bool member_has_role(const json_t *m, const char *role)
{
	if (strcmp(role, "any") == 0)
		return true;
	if (strcmp(role, "primary") == 0)
		return strcmp(member_str(m, "role"), "leader") == 0;
	if (strcmp(role, "standby-leader") == 0)
		return strcmp(member_str(m, "role"), "standby_leader") == 0;
	return (strcmp(role, "leader") == 0) == member_is_leader(m);
}

const json_t *member_find(const struct view *v, const char *name)
{
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v->doc, "members"), index,
		m) if (strcmp(member_str(m, "name"), name) == 0) return m;
	return NULL;
}
