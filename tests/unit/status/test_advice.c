/* What the catalogue advises in a pod of the Helm chart. */
#include <regex.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/advice.h"
#include "common/status/checks.h"

/* These need pgregent init, the embedded etcd, a virtual IP or another layout of the volume. */
static const char *const not_in_a_pod[] = { "address_changed", "embedded_etcd_unavailable",
	"embedded_etcd_unreachable", "etcd_node_down", "site_link_broken", "site_not_following",
	"shared_setting_overridden", "server_certificate_unused", "no_single_address",
	"certificate_not_strict", NULL };

static void assert_fits_a_pod(const struct entry *e, const char *text)
{
	static const char of_machines[] =
		"modprobe|systemctl|sysctl|journalctl|timedatectl|fstab|dmesg|chmod|pgregent "
		"(set|move|leave)|"
		"pgregentctl upgrade|(member's|leader's|node's|configuration) file|(in|from) the "
		"file|"
		"postgresql\\.(pg_hba|authentication|bin_dir)|[Ss]tart (the|an) agent|Install ";
	regex_t pattern;
	assert_int_equal(regcomp(&pattern, of_machines, REG_EXTENDED | REG_NOSUB), 0);
	bool found = regexec(&pattern, text, 0, NULL, 0) == 0;
	regfree(&pattern);
	if (found && !str_among(e->name, not_in_a_pod) && !str_starts(e->name, "vip_"))
		fail_msg("%s needs a row in advice_chart.def: %s", e->name, text);
}

static void no_advice_needs_a_machine(void **state)
{
	(void)state;
	advice_set_for_chart(true);
	for (enum entry_id id = ENTRY_NONE + 1; id < ENTRY_COUNT; id++) {
		assert_fits_a_pod(entry_of(id), advice_hint(entry_of(id)));
		if (entry_check_of(id) != NULL)
			assert_fits_a_pod(entry_of(id), advice_fix(id));
	}
}

/* A member stores only the fields that the entry's own texts name. */
static void a_hint_names_only_stored_fields(void **state)
{
	(void)state;
	advice_set_for_chart(true);
	for (enum entry_id id = ENTRY_NONE + 1; id < ENTRY_COUNT; id++) {
		const struct entry *e = entry_of(id);
		for (const char *p = advice_hint(e); (p = strchr(p, '{')) != NULL; p++) {
			const char *name = p + 1 + (p[1] == '?');
			char field[32];
			assert_true(str_copy_n(field, sizeof(field), name, strcspn(name, "|}")));
			if (!str_in_list(field, "name,scope,:,.", ',') &&
				!entry_has_field(e, field))
				fail_msg("%s has no field %s", e->name, field);
		}
	}
}

static void status_and_doctor_follow_the_choice(void **state)
{
	(void)state;
	json_auto_t *stored = json_pack("{s:s}", "name", "hba_invalid");
	for (int in_pod = 0; in_pod <= 1; in_pod++) {
		advice_set_for_chart(in_pod);
		json_auto_t *doc = checks_document_new(), *row = entry_describe(stored, "a", "s");
		checks_found(doc, CONDITION_HBA_INVALID, "a", "found");
		const json_t *finding = json_array_get(json_object_get(doc, "findings"), 0);
		assert_int_equal(strstr(json_path_str(row, "hint"), "pgHba") != NULL, in_pod);
		assert_int_equal(strstr(json_path_str(finding, "fix"), "pgHba") != NULL, in_pod);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(no_advice_needs_a_machine),
		cmocka_unit_test(a_hint_names_only_stored_fields),
		cmocka_unit_test(status_and_doctor_follow_the_choice),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
