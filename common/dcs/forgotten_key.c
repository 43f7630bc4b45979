/* See forgotten_key.h. */
#include "common/dcs/forgotten_key.h"

#include "common/core/str.h"
#include "common/ext/json.h"

void forgotten_encode(const struct forgotten *f, json_t *member)
{
	if (f->timeline != 0)
		json_object_set_new(member, "forgotten_timeline", json_integer(f->timeline));
	if (f->sync != FORGOTTEN_NONE)
		json_object_set_new(member, "forgotten_sync",
			json_string(f->sync == FORGOTTEN_LEADER ? "leader" : "standby"));
}

struct forgotten forgotten_decode(const json_t *member)
{
	const char *part = json_path_str(member, "forgotten_sync");
	return (struct forgotten){ .timeline = json_path_int(member, "forgotten_timeline"),
		.sync = str_eq(part, "leader")	  ? FORGOTTEN_LEADER
			: str_eq(part, "standby") ? FORGOTTEN_STANDBY
						  : FORGOTTEN_NONE };
}
