/* See rebuild.h. */
#include "common/config/sections/rebuild.h"

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"

/* An order with a missing or invalid field is no order, because it deletes data. */
void rebuild_settings(const json_t *doc, struct settings *s)
{
	const json_t *order = json_path(doc, "standby_cluster." REBUILD_KEY);
	struct rebuild_order *o = &s->rebuild;
	const char *system_id;
	json_t *value;
	unsigned n = 0;
	*o = (struct rebuild_order){ .timeline = json_path_int(order, "timeline") };
	o->at_s = json_path_int(order, "at");
	memset(s->majors, 0, sizeof(s->majors));
	if (o->timeline > 0 && o->at_s >= 0 &&
		str_to_lsn(json_path_or_empty(order, "lsn"), &o->lsn))
		str_copy_or_empty(
			o->system_id, sizeof(o->system_id), json_path_str(order, "system_id"));
	str_copy_or_empty(o->first, sizeof(o->first), json_path_str(order, "first"));
	for (unsigned i = 0; i < REBUILD_SYSTEMS_MAX; i++)
		str_copy_or_empty(o->replaces[i], sizeof(o->replaces[i]),
			json_string_value(json_array_get(json_object_get(order, "replaces"), i)));
	json_object_foreach(json_object_get(doc, MAJOR_VERSIONS_KEY), system_id, value)
	{
		json_int_t major = json_integer_value(value);
		if (n < REBUILD_SYSTEMS_MAX && major > 0 && major < 100 &&
			str_copy(s->majors[n].system_id, sizeof(s->majors[n].system_id), system_id))
			s->majors[n++].major = (int32_t)major;
	}
}
