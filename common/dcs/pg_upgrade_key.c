/* See pg_upgrade_key.h. Worker, pgregentctl and pgregent-pgupgrade. */
#include "common/dcs/pg_upgrade_key.h"

#include "common/core/str.h"
#include "common/ext/json.h"

#define MAJOR_MAX   999
#define TIME_MAX_MS (INT64_C(1) << 40)

bool key_text(const json_t *value, const char *key, char *out, size_t len)
{
	return str_copy(out, len, json_path_or_empty(value, key));
}

int64_t key_number(const json_t *value, const char *key, int64_t max)
{
	int64_t n = json_integer_value(json_object_get(value, key));
	return n > 0 && n <= max ? n : 0;
}

void pgu_decode(const json_t *value, struct pg_upgrade *out)
{
	const char *checkpoint = json_path_str(value, "checkpoint");
	struct pg_upgrade u = { .id = key_number(value, "id", INT64_MAX),
		.from = (int32_t)key_number(value, "from", MAJOR_MAX),
		.to = (int32_t)key_number(value, "to", MAJOR_MAX),
		.timeline = key_number(value, "timeline", UINT32_MAX),
		.timeout_ms = key_number(value, "timeout_ms", TIME_MAX_MS),
		.upgrade_ms = key_number(value, "upgrade_ms", TIME_MAX_MS),
		.keep_extensions = json_is_true(json_object_get(value, "keep_extensions")),
		.terminate_transactions =
			json_is_true(json_object_get(value, "terminate_transactions")),
		.no_subscriptions = json_is_true(json_object_get(value, "no_subscriptions")),
		.analyzed = json_is_true(json_object_get(value, "analyzed")) };
	for (enum pgu_phase phase = PGU_NONE; phase < PGU_PHASE_COUNT; phase++) {
		if (str_eq(json_path_str(value, "phase"), pgu_phase_word(phase)))
			u.phase = phase;
	}
	bool ok = key_text(value, "leader", u.leader, sizeof(u.leader)) &&
		  key_text(value, "keep", u.keep, sizeof(u.keep)) &&
		  key_text(value, "old_bin_dir", u.old_bin_dir, sizeof(u.old_bin_dir)) &&
		  key_text(value, "new_bin_dir", u.new_bin_dir, sizeof(u.new_bin_dir)) &&
		  key_text(value, "old_system_id", u.old_system_id, sizeof(u.old_system_id)) &&
		  key_text(value, "new_system_id", u.new_system_id, sizeof(u.new_system_id)) &&
		  key_text(value, "reason", u.reason, sizeof(u.reason)) &&
		  (checkpoint == NULL || str_to_lsn(checkpoint, &u.checkpoint));
	for (unsigned i = 0; ok && i < PGU_EARLIER_MAX; i++) {
		const char *id = json_string_value(
			json_array_get(json_object_get(value, "earlier_system_ids"), i));
		ok = str_copy(u.earlier_ids[i], sizeof(u.earlier_ids[i]), id != NULL ? id : "");
	}
	bool switched = pgu_is_new(&u) || u.phase == PGU_REVERTED;
	ok = ok && u.id != 0 && u.from != 0 && u.to > u.from && u.old_system_id[0] != '\0' &&
	     !str_eq(u.old_system_id, u.new_system_id) && switched == (u.new_system_id[0] != '\0');
	*out = ok ? u : (struct pg_upgrade){ .phase = PGU_NONE };
}

json_t *pgu_encode(const struct pg_upgrade *u)
{
	char checkpoint[20];
	json_t *earlier = json_array();
	str_from_lsn(u->checkpoint, checkpoint);
	for (unsigned i = 0; i < PGU_EARLIER_MAX && u->earlier_ids[i][0] != '\0'; i++)
		json_array_append_new(earlier, json_string(u->earlier_ids[i]));
	return json_pack(
		"{s:I,s:s,s:i,s:i,s:s,s:s,s:s,s:s,s:s,s:s,s:s,s:I,s:I,s:I,s:b,s:b,s:b,s:s,s:o,s:b}",
		"id", (json_int_t)u->id, "phase", pgu_phase_word(u->phase), "from", u->from, "to",
		u->to, "leader", u->leader, "keep", u->keep, "old_bin_dir", u->old_bin_dir,
		"new_bin_dir", u->new_bin_dir, "old_system_id", u->old_system_id, "new_system_id",
		u->new_system_id, "checkpoint", checkpoint, "timeline", (json_int_t)u->timeline,
		"timeout_ms", (json_int_t)u->timeout_ms, "upgrade_ms", (json_int_t)u->upgrade_ms,
		"terminate_transactions", u->terminate_transactions, "keep_extensions",
		u->keep_extensions, "analyzed", u->analyzed, "reason", u->reason,
		"earlier_system_ids", earlier, "no_subscriptions", u->no_subscriptions);
}

void pgu_decode_part(const json_t *field, struct member *out)
{
	out->pg_upgrade_id = key_number(field, "id", INT64_MAX);
	for (enum pgu_part part = PGU_PART_NONE; part < PGU_PART_COUNT; part++) {
		if (str_eq(json_path_str(field, "state"), pgu_part_word(part)))
			out->pg_upgrade_part = part;
	}
}

json_t *pgu_encode_part(int64_t id, enum pgu_part part)
{
	return json_pack("{s:I,s:s}", "id", (json_int_t)id, "state", pgu_part_word(part));
}
