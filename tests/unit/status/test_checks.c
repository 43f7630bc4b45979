/* The findings of doctor in the catalogue: one name for a fault, and the words that released
 * programs and scripts read. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/checks.h"

/* Returns the findings after a check has found id on the member a, while the condition of that name
 * holds on `holds_on`. */
static json_t *found_while_holding(enum entry_id id, const char *holds_on)
{
	json_auto_t *doc = checks_document_new();
	json_auto_t *stored = json_pack("{s:s}", "name", entry_of(id)->name);
	json_auto_t *conditions = json_pack("[o]", entry_describe(stored, holds_on, "s"));
	checks_found(doc, id, (entry_of(id)->flags & CLUSTER_WIDE) != 0 ? NULL : "a", "found");
	checks_add_conditions(doc, conditions);
	checks_finish(doc);
	return json_incref(json_object_get(doc, "findings"));
}

static void a_fault_has_one_name_and_keeps_its_released_ones(void **state)
{
	(void)state;
	static const struct {
		const char *released, *name;
		bool listed_twice;
	} rows[] = { { "paused", "maintenance_mode", false }, { "hba_error", "hba_invalid", false },
		{ "not_crash_safe", "not_crash_safe", false },
		{ "watchdog_required_missing", "watchdog_unusable", true },
		{ "synchronous_commit_off", "commits_not_synchronous", true },
		{ "dcs_latency_high", "dcs_slow", true },
		{ "pools_exceed_max_connections", "pooler_can_exhaust_connections", true },
		{ "embedded_etcd_too_few_nodes", "no_automatic_failover", true } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		enum entry_id id = entry_named(rows[i].released);
		assert_string_equal(entry_of(id)->name, rows[i].name);
		json_auto_t *findings = found_while_holding(id, "a");
		const json_t *first = json_array_get(findings, 0),
			     *second = json_array_get(findings, 1);
		assert_int_equal(json_array_size(findings), 1 + rows[i].listed_twice);
		assert_string_equal(json_path_str(first, "name"), rows[i].released);
		assert_string_equal(json_path_str(first, "condition"), rows[i].name);
		assert_string_equal(json_path_str(first, "level"), "warning");
		assert_null(json_object_get(first, "repeats"));
		if (!rows[i].listed_twice)
			continue;
		assert_string_equal(json_path_str(second, "name"), rows[i].name);
		assert_true(json_is_true(json_object_get(second, "repeats")));
	}
	assert_int_equal(entry_of(CONDITION_MAINTENANCE_MODE)->level, LEVEL_INFO);
}

static void the_same_fault_on_another_member_is_no_repeat(void **state)
{
	(void)state;
	json_auto_t *findings = found_while_holding(CONDITION_HBA_INVALID, "b");
	assert_int_equal(json_array_size(findings), 2);
	assert_string_equal(json_path_str(json_array_get(findings, 1), "member"), "b");
	assert_null(json_object_get(json_array_get(findings, 1), "repeats"));
}

static void findings_of_any_release_get_one_scale(void **state)
{
	(void)state;
	static const char *const wanted[][3] = { { "certificate_expired", "critical", "critical" },
		{ "of_a_later_release", "urgent", "warning" }, { "rewind_off", "note", "info" },
		{ "restart_pending", "note", "info" } };
	json_auto_t *doc = checks_document_new();
	json_auto_t *conditions =
		json_pack("[{s:s,s:s}]", "name", "restart_pending", "level", "info");
	checks_found(doc, FINDING_REWIND_OFF, "a", "found");
	json_array_append_new(json_object_get(doc, "findings"),
		json_pack("{s:s,s:s}", "name", "of_a_later_release", "level", "urgent"));
	checks_found(doc, FINDING_CERTIFICATE_EXPIRED, "a", "found");
	checks_add_conditions(doc, conditions);
	checks_finish(doc);
	for (unsigned i = 0; i < ARRAY_LEN(wanted); i++) {
		const json_t *finding = json_array_get(json_object_get(doc, "findings"), i);
		assert_string_equal(json_path_str(finding, "condition"), wanted[i][0]);
		assert_string_equal(json_path_str(finding, "level"), wanted[i][1]);
		assert_string_equal(json_path_str(finding, "severity"), wanted[i][2]);
	}
}

static void no_name_or_alias_stands_for_two_entries(void **state)
{
	(void)state;
	for (enum entry_id id = ENTRY_NONE + 1; id < ENTRY_COUNT; id++) {
		const struct entry_check *check = entry_check_of(id);
		assert_int_equal(entry_named(entry_of(id)->name), id);
		if (check != NULL && check->alias != NULL)
			assert_int_equal(entry_named(check->alias), id);
	}
	assert_int_equal(entry_named(NULL), ENTRY_NONE);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_fault_has_one_name_and_keeps_its_released_ones),
		cmocka_unit_test(the_same_fault_on_another_member_is_no_repeat),
		cmocka_unit_test(findings_of_any_release_get_one_scale),
		cmocka_unit_test(no_name_or_alias_stands_for_two_entries),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
