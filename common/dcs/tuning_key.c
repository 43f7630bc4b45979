/* Reads and writes {"patient", "observed_s", "stalls": [{"lease_ms", "ms", "member", "fenced",
 * "at", "observed_s"}]}, the value of /fast_failover. A stall's lease_ms is the length that it
 * needs, and 0 if none is long enough. */
#include "common/dcs/tuning_key.h"

#include "common/core/minmax.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"

#define SECONDS_MAX 100000000000 /* over 3,000 years, and far from an overflow as microseconds */

/* Another release may have other lengths. */
static unsigned level_of(int64_t lease_ms)
{
	unsigned level = 0;
	if (lease_ms == 0)
		return LEVEL_OFF;
	while (level < TUNED_LEASES - 1 && tuned_leases_ms[level] < lease_ms)
		level++;
	return level;
}

void lease_tuning_decode(const json_t *value, struct lease_tuning *out)
{
	const json_t *list = json_object_get(value, "stalls");
	*out = (struct lease_tuning){ .patient = json_is_true(json_object_get(value, "patient")),
		.observed_s = key_number(value, "observed_s", SECONDS_MAX) };
	for (size_t i = 0; i < json_array_size(list); i++) {
		const json_t *entry = json_array_get(list, i);
		struct lease_stall stall = { .ms = key_number(entry, "ms", STALL_MAX_MS),
			.fenced = json_is_true(json_object_get(entry, "fenced")),
			.wall_s = key_number(entry, "at", SECONDS_MAX),
			.observed_s = min64(
				key_number(entry, "observed_s", SECONDS_MAX), out->observed_s) };
		if (stall.ms != 0 && json_is_integer(json_object_get(entry, "lease_ms")) &&
			key_text(entry, "member", stall.member, sizeof(stall.member)))
			out->stalls[level_of(key_number(entry, "lease_ms", INT64_MAX))] = stall;
	}
}

json_t *lease_tuning_encode(const struct lease_tuning *t)
{
	json_t *list = json_array();
	for (unsigned level = 0; level <= LEVEL_OFF; level++) {
		const struct lease_stall *stall = &t->stalls[level];
		if (!lease_tuning_remembers(t, level))
			continue;
		json_t *entry = json_pack("{s:I,s:I,s:s,s:b,s:I,s:I}", "lease_ms",
			(json_int_t)lease_level_ms(level), "ms", (json_int_t)stall->ms, "member",
			stall->member, "fenced", stall->fenced, "at", (json_int_t)stall->wall_s,
			"observed_s", (json_int_t)stall->observed_s);
		if (json_array_append_new(list, entry) < 0) {
			json_decref(list);
			return NULL;
		}
	}
	return json_pack("{s:b,s:I,s:o}", "patient", t->patient, "observed_s",
		(json_int_t)t->observed_s, "stalls", list);
}
