/* Writes and reads the field "forecast" of a member key. It has no LSN and no time, so it causes no
 * write while nothing changes. */
#include "common/dcs/forecast_key.h"

#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/model/may_lead.h"

static const struct {
	enum lead_obstacle bit;
	const char *word;
} words[] = {
	{ LEAD_SILENT, "down" },
	{ LEAD_NOFAILOVER, "nofailover" },
	{ LEAD_OUTSIDE_FAILSAFE, "outside_failsafe" },
	{ LEAD_NO_WATCHDOG, "watchdog" },
	{ LEAD_NOT_SYNCHRONOUS, "not_synchronous" },
	{ LEAD_NO_VOTERS, "no_voters" },
	{ LEAD_LAG, "lag" },
	{ LEAD_DIVERGED, "diverged" },
	{ LEAD_TIMELINE_UNKNOWN, "timeline_unknown" },
	{ LEAD_TIMELINE_OLD, "timeline" },
	{ LEAD_COLLATION, "collation" },
};

json_t *forecast_encode(const struct forecast *f)
{
	if (f->answer != FORECAST_YES && f->answer != FORECAST_NO)
		return json_object();
	json_t *out = json_pack("{s:b,s:o,s:I}", "ok", f->answer == FORECAST_YES, "leader",
		json_string_or_null(f->leader), "sync", (json_int_t)f->sync_hash);
	if (f->answer == FORECAST_YES) {
		if (f->spare_votes != FORECAST_NO_VOTES)
			json_object_set_new(out, "spare_votes", json_integer(f->spare_votes));
		return out;
	}
	json_t *obstacles = json_array();
	for (unsigned i = 0; i < ARRAY_LEN(words); i++) {
		if (f->obstacles & words[i].bit)
			json_array_append_new(obstacles, json_string(words[i].word));
	}
	json_object_set_new(out, "obstacles", obstacles);
	json_object_set_new(out, "reason", json_string_or_null(f->reason));
	json_object_set_new(out, "holds_back", json_boolean(f->holds_back));
	return out;
}

void forecast_decode(const json_t *value, struct forecast *out)
{
	const json_t *ok = json_object_get(value, "ok"),
		     *list = json_object_get(value, "obstacles");
	const json_t *spare = json_object_get(value, "spare_votes");
	json_int_t votes = json_integer_value(spare);
	*out = (struct forecast){ .answer = !json_is_object(value) ? FORECAST_NONE
					    : json_is_true(ok)	   ? FORECAST_YES
					    : json_is_false(ok)	   ? FORECAST_NO
								   : FORECAST_UNKNOWN,
		.sync_hash = (uint32_t)json_path_int(value, "sync"),
		.spare_votes = spare == NULL			     ? FORECAST_NO_VOTES
			       : votes > 0 && votes <= LIMIT_MEMBERS ? (int)votes
								     : 0,
		.holds_back = json_is_true(json_object_get(value, "holds_back")) };
	str_copy_or_empty(out->leader, sizeof(out->leader), json_path_str(value, "leader"));
	utf8_copy(out->reason, sizeof(out->reason), json_path_or_empty(value, "reason"));
	for (size_t i = 0; i < json_array_size(list); i++) {
		for (unsigned k = 0; k < ARRAY_LEN(words); k++) {
			if (str_eq(json_string_value(json_array_get(list, i)), words[k].word))
				out->obstacles |= words[k].bit;
		}
	}
}
