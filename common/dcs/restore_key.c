/* See restore_key.h. Worker, pgregentctl and pgregent-backup. */
#include "common/dcs/restore_key.h"

#include "common/core/str.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "common/model/restore_steps.h"

void restore_decode(const json_t *value, struct restore *out)
{
	const char *replay_to = json_path_str(value, RESTORE_FIELD_REPLAY_TO);
	struct restore_target target;
	struct restore r = { .id = key_number(value, RESTORE_FIELD_ID, INT64_MAX),
		.timeline = key_number(value, RESTORE_FIELD_TIMELINE, UINT32_MAX),
		.timeline_fixed =
			json_is_true(json_object_get(value, RESTORE_FIELD_TIMELINE_FIXED)),
		.data_id = key_number(value, RESTORE_FIELD_DATA_ID, INT64_MAX),
		.data_timeline = key_number(value, RESTORE_FIELD_DATA_TIMELINE, UINT32_MAX),
		.data_replaced = key_number(value, RESTORE_FIELD_DATA_REPLACED, UINT32_MAX) };
	for (enum restore_phase phase = RESTORE_NONE; phase < RESTORE_PHASE_COUNT; phase++) {
		if (str_eq(json_path_str(value, RESTORE_FIELD_PHASE), restore_phase_word(phase)))
			r.phase = phase;
	}
	bool ok =
		key_text(value, RESTORE_FIELD_SYSTEM_ID, r.system_id, sizeof(r.system_id)) &&
		key_text(value, RESTORE_FIELD_MEMBER, r.member, sizeof(r.member)) &&
		key_text(value, RESTORE_FIELD_TARGET, r.target, sizeof(r.target)) &&
		key_text(value, RESTORE_FIELD_BACKUP, r.backup, sizeof(r.backup)) &&
		key_text(value, RESTORE_FIELD_REASON, r.reason, sizeof(r.reason)) &&
		key_text(value, RESTORE_FIELD_DATA_MEMBER, r.data_member, sizeof(r.data_member)) &&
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
	return json_pack("{s:I,s:s,s:s,s:s,s:s,s:s,s:I,s:b,s:s,s:s,s:I,s:I,s:I,s:s}",
		RESTORE_FIELD_ID, (json_int_t)r->id, RESTORE_FIELD_PHASE,
		restore_phase_word(r->phase), RESTORE_FIELD_SYSTEM_ID, r->system_id,
		RESTORE_FIELD_MEMBER, r->member, RESTORE_FIELD_TARGET, r->target,
		RESTORE_FIELD_BACKUP, r->backup, RESTORE_FIELD_TIMELINE, (json_int_t)r->timeline,
		RESTORE_FIELD_TIMELINE_FIXED, r->timeline_fixed, RESTORE_FIELD_REPLAY_TO, replay_to,
		RESTORE_FIELD_REASON, r->reason, RESTORE_FIELD_DATA_ID, (json_int_t)r->data_id,
		RESTORE_FIELD_DATA_TIMELINE, (json_int_t)r->data_timeline,
		RESTORE_FIELD_DATA_REPLACED, (json_int_t)r->data_replaced,
		RESTORE_FIELD_DATA_MEMBER, r->data_member);
}

void restore_decode_member(const json_t *value, struct member *out)
{
	const json_t *field = json_object_get(value, RESTORE_FIELD_RESTORE);
	out->restore_id = key_number(field, RESTORE_FIELD_ID, INT64_MAX);
	for (enum restore_part part = RESTORE_PART_NONE; part < RESTORE_PART_COUNT; part++) {
		if (str_eq(json_path_str(field, RESTORE_FIELD_STATE), restore_part_word(part)))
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
	return json_pack("{s:I,s:s}", RESTORE_FIELD_ID, (json_int_t)id, RESTORE_FIELD_STATE,
		restore_part_word(part));
}
