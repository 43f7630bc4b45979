/* Reads and writes {"holders": [{"kind", "name", "id", "renewed"}]}, the value of /operation. */
#include "common/dcs/operation_key.h"

#include "common/core/str.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"

void operation_lock_decode(const json_t *value, struct operation_lock *out)
{
	const json_t *list = json_object_get(value, "holders");
	out->count = 0;
	for (size_t i = 0; i < json_array_size(list) && out->count < OPERATION_HOLDERS_MAX; i++) {
		const json_t *entry = json_array_get(list, i);
		struct lock_holder h = { .id = key_number(entry, "id", INT64_MAX),
			.renewed_wall_ms = key_number(entry, "renewed", INT64_MAX / 2) };
		while (h.kind < HOLDER_KIND_COUNT &&
			!str_eq(json_path_str(entry, "kind"), holder_kind_word(h.kind)))
			h.kind++;
		if (h.kind < HOLDER_KIND_COUNT && key_text(entry, "name", h.name, sizeof(h.name)) &&
			operation_lock_find(out, &h) == NULL)
			out->holders[out->count++] = h;
	}
}

json_t *operation_lock_encode(const struct operation_lock *l)
{
	json_t *list = json_array();
	for (unsigned i = 0; i < l->count; i++) {
		const struct lock_holder *h = &l->holders[i];
		if (json_array_append_new(
			    list, json_pack("{s:s,s:s,s:I,s:I}", "kind", holder_kind_word(h->kind),
					  "name", h->name, "id", (json_int_t)h->id, "renewed",
					  (json_int_t)h->renewed_wall_ms)) < 0) {
			json_decref(list);
			return NULL;
		}
	}
	return json_pack("{s:o}", "holders", list);
}
