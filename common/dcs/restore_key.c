/* See restore_key.h. Worker, pgregentctl and pgregent-backup. */
#include "common/dcs/restore_key.h"

#include "common/core/str.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"

void restore_decode(const json_t *value, struct restore *out)
{
	const char *replay_to = json_path_str(value, "replay_to");
	struct restore_target target;
	struct restore r = { .id = key_number(value, "id", INT64_MAX),
		.timeline = key_number(value, "timeline", UINT32_MAX),
		.timeline_fixed = json_is_true(json_object_get(value, "timeline_fixed")),
		.data_id = key_number(value, "data_id", INT64_MAX),
		.data_timeline = key_number(value, "data_timeline", UINT32_MAX),
		.data_replaced = key_number(value, "data_replaced", UINT32_MAX) };
	for (enum restore_phase phase = RESTORE_NONE; phase < RESTORE_PHASE_COUNT; phase++) {
		if (str_eq(json_path_str(value, "phase"), restore_phase_word(phase)))
			r.phase = phase;
	}
	bool ok = key_text(value, "system_id", r.system_id, sizeof(r.system_id)) &&
		  key_text(value, "member", r.member, sizeof(r.member)) &&
		  key_text(value, "target", r.target, sizeof(r.target)) &&
		  key_text(value, "backup", r.backup, sizeof(r.backup)) &&
		  key_text(value, "reason", r.reason, sizeof(r.reason)) &&
		  key_text(value, "data_member", r.data_member, sizeof(r.data_member)) &&
		  (replay_to == NULL || str_to_lsn(replay_to, &r.replay_to));
	ok = ok && r.id != 0 && r.system_id[0] != '\0' && r.member[0] != '\0' &&
	     (str_eq(r.target, RESTORE_UNDO) || restore_target_parse(r.target, &target)) &&
	     (r.data_id == 0) == (r.data_timeline == 0) &&
	     (r.phase == RESTORE_RESTORED) == (r.data_id == r.id);
	*out = ok ? r : (struct restore){ .phase = RESTORE_NONE };
}

json_t *restore_encode(const struct restore *r)
{
	char replay_to[20];
	str_from_lsn(r->replay_to, replay_to);
	return json_pack("{s:I,s:s,s:s,s:s,s:s,s:s,s:I,s:b,s:s,s:s,s:I,s:I,s:I,s:s}", "id",
		(json_int_t)r->id, "phase", restore_phase_word(r->phase), "system_id", r->system_id,
		"member", r->member, "target", r->target, "backup", r->backup, "timeline",
		(json_int_t)r->timeline, "timeline_fixed", r->timeline_fixed, "replay_to",
		replay_to, "reason", r->reason, "data_id", (json_int_t)r->data_id, "data_timeline",
		(json_int_t)r->data_timeline, "data_replaced", (json_int_t)r->data_replaced,
		"data_member", r->data_member);
}

void restore_decode_member(const json_t *value, struct member *out)
{
	const json_t *field = json_object_get(value, "restore");
	out->restore_id = key_number(field, "id", INT64_MAX);
	for (enum restore_part part = RESTORE_PART_NONE; part < RESTORE_PART_COUNT; part++) {
		if (str_eq(json_path_str(field, "state"), restore_part_word(part)))
			out->restore_part = part;
	}
	out->last_backup_s = key_number(json_object_get(value, "backup"), "last", INT64_MAX);
	out->backup_runs = json_truthy(json_path(value, "backup.running"));
	const json_t *conditions = json_object_get(value, "conditions");
	for (size_t i = 0; i < json_array_size(conditions); i++)
		out->keeps_old_data |= str_eq(json_path_str(json_array_get(conditions, i), "name"),
			"restore_keeps_old_data");
}

json_t *restore_encode_part(int64_t id, enum restore_part part)
{
	return json_pack("{s:I,s:s}", "id", (json_int_t)id, "state", restore_part_word(part));
}
